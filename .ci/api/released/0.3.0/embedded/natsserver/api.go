package natsserver

import (
	events "github.com/effectd/effectd/events"
)

type Accounts struct {
	Ledger string
	Users  string
	Domain string
}

func (Accounts) Validate() error { panic(0) }

type Layout struct {
	Users        []events.User
	Services     map[Service]string
	NextServices map[Service]string
	StoreDir     string
	Certificate  string
	Key          string
	Accounts     Accounts
}

type Service string
