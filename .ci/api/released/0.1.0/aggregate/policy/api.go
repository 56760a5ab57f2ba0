package policy

import (
	events "github.com/effectd/effectd/events"
)

type Context struct {
	Target  string
	Task    events.TaskID
	Version int64
	MaxCost events.Amounts
	Auth    events.Auth
	Payload map[string]any
}

type Decision struct {
	Allow       bool
	Determining []string
	Errors      []string
}

type Policy struct {
	_ []int
}

func (*Policy) Decide(r Request) Decision  { panic(0) }
func (*Policy) Line(id string) int         { panic(0) }
func (*Policy) Len() int                   { panic(0) }
func (*Policy) Reason(ids []string) string { panic(0) }
func (*Policy) Steps(r Request) []Step     { panic(0) }

type Request struct {
	Action    string
	Tenant    events.Tenant
	Principal events.Principal
	Role      events.Role
	Operation events.OperationName
	Context   Context
}

func (Request) JSON() events.Raw { panic(0) }

type Step struct {
	Action string
	Decision
}
