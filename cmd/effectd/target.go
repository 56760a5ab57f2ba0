package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
)

// defaultData is the data directory when none is named.
const defaultData = "effectd-data"

// data names the data directory of a command.
type data struct {
	Data string `group:"where" env:"EFFECTD_DATA" default:"${data}" placeholder:"DIR" type:"path" help:"Data directory (default: ./${default})."`
}

// target says which ledger to ask, and as whom.
type target struct {
	data
	As    string `group:"where" placeholder:"USER" help:"Act as this user: NAME or TENANT/NAME (default: the role that the command needs; with --nkey the file's name)."`
	NATS  string `group:"where" name:"nats" placeholder:"URL" help:"Ask the ledger on this NATS server instead; needs --nkey."`
	NKey  string `group:"where" name:"nkey" placeholder:"FILE" type:"existingfile" help:"File with the nkey seed to connect with."`
	TLSCA string `group:"where" name:"tls-ca" placeholder:"FILE" type:"existingfile" help:"PEM file to trust the server's certificate by (default: the running node's own, or what the system trusts)."`
}

func (t *target) resolver() connect.Target {
	return connect.Target{Data: t.Data, As: t.As, NATS: t.NATS, NKey: t.NKey, TLSCA: t.TLSCA}
}

func (t *target) tenant() events.Tenant { return t.resolver().Tenant() }

func (t *target) identity(role events.Role) (connect.Identity, error) {
	return t.resolver().Identity(role)
}

// call runs f with a connection to the ledger, as the user that the flags name
// or else as role.
func (t *target) call(e *env, role events.Role, f func(context.Context, *client.Client) error) error {
	return t.callAs(e, role, func(_ connect.Identity, l *client.Client) error { return f(e.ctx, l) })
}

// callAs is [target.call] for who also signs.
func (t *target) callAs(e *env, role events.Role, f func(connect.Identity, *client.Client) error) error {
	who, err := t.identity(role)
	if err != nil {
		return err
	}
	e.asks(role, who)
	c, err := who.Dial()
	if err != nil {
		return err
	}
	defer c.Close()
	e.ledger = c
	defer func() { e.ledger = nil }()
	return t.resolver().ExplainDenial(role, f(who, c))
}

// changed marks the missing answer to a request that changes something.
func changed(err error) error {
	if errors.Is(err, client.ErrNoAnswer) {
		return fmt.Errorf("%w: %w", errMayBeDone, err)
	}
	return err
}
