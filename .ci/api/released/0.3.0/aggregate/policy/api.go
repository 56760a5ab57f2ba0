package policy

import (
	events "github.com/effectd/effectd/events"
)

type Context struct {
	Target   string
	Task     events.TaskID
	Version  int64
	MaxCost  events.Amounts
	Auth     events.Auth
	Subject  string
	Payload  map[string]any
	Exposed  func() map[string]any
	Lacks    func(name string) bool
	Free     func(name string) bool
	Supports []events.Guarantee
}

func (*Context) Fields() map[string]any { panic(0) }

type Coverage int

type Decision struct {
	Allow       bool
	Determining []string
	Failed      []events.PolicyError
	Errors      []string
}

type Fault struct {
	Line int
	Says string
}

type Faults []Fault

func (Faults) Error() string        { panic(0) }
func (Faults) In(file string) error { panic(0) }

type Operation struct {
	Name    events.OperationName
	Exposes []string
	Units   []events.Unit
}

type Payload interface {
	Lacks(field string) bool
	Requires(field string) bool
	TypeOf(field string) string
}

type Policy struct {
	_ []int
}

func (*Policy) Misspellings() (faults Faults)                              { panic(0) }
func (*Policy) Decide(r Request) Decision                                  { panic(0) }
func (*Policy) DecideIn(format int, r Request) Decision                    { panic(0) }
func (*Policy) Failures(r Request) []events.PolicyError                    { panic(0) }
func (*Policy) DecideAsCedar(r Request) Decision                           { panic(0) }
func (*Policy) Coverage(r Request) Coverage                                { panic(0) }
func (*Policy) Line(id string) int                                         { panic(0) }
func (*Policy) ReadsGuarantees() bool                                      { panic(0) }
func (*Policy) Len() int                                                   { panic(0) }
func (*Policy) Possible(r Request) bool                                    { panic(0) }
func (*Policy) HasQuorums() bool                                           { panic(0) }
func (*Policy) CheckQuorums() error                                        { panic(0) }
func (*Policy) Quorums(commit Decision) (all []Quorum)                     { panic(0) }
func (*Policy) UnmetQuorums(users []events.User) (faults Faults)           { panic(0) }
func (*Policy) Reason(ids []string) string                                 { panic(0) }
func (*Policy) Refusal(r Request, approvable bool) *events.Refusal         { panic(0) }
func (*Policy) ShowsPayload(ids []string) bool                             { panic(0) }
func (*Policy) Steps(r Request) []Step                                     { panic(0) }
func (*Policy) Warnings(operations []Operation, payloads []Payload) Faults { panic(0) }

type Quorum struct {
	Policy string
	Count  int
	Group  string
}

func (Quorum) Includes(u events.User) bool { panic(0) }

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
