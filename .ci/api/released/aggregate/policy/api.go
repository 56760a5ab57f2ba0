package policy

import (
	events "github.com/effectd/effectd/events"
	wire "github.com/effectd/effectd/events/wire"
)

const ActionAcknowledge = "acknowledge"
const ActionCommit = "commit"
const ActionCorrect = "correct"
const ActionObserve = "observe"
const ActionPreview = "preview"
const ActionReconcile = "reconcile"
const ActionRequestApproval = "request_approval"
const ActionResubmit = "resubmit"
const ActionSettle = "settle"

func Actions() []string { panic(0) }

type Batch struct {
	V          int             `json:"v"`
	LedgerID   events.LedgerID `json:"ledger_id"`
	Approver   events.Actor    `json:"approver"`
	Decision   string          `json:"decision"`
	IssuedAt   events.Instant  `json:"issued_at"`
	Nonce      string          `json:"nonce"`
	Statements []events.Digest `json:"statements"`
}

func (Batch) Text() string { panic(0) }

const BatchVersion = 2

func Challenge(text string) string            { panic(0) }
func CheckFields(fields map[string]any) error { panic(0) }
func CheckPasskey(p events.Passkey) error     { panic(0) }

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

type Correction struct {
	V              int             `json:"v"`
	LedgerID       events.LedgerID `json:"ledger_id"`
	EffectID       events.EffectID `json:"effect_id"`
	BindingDigest  events.Digest   `json:"binding_digest"`
	Cost           events.Amounts  `json:"cost"`
	EvidenceSHA256 events.Digest   `json:"evidence_sha256"`
	Number         int             `json:"number"`
	ReleaseKey     bool            `json:"release_key"`
	JobFinished    bool            `json:"job_finished,omitzero"`
	Operator       events.Actor    `json:"operator"`
	IssuedAt       events.Instant  `json:"issued_at"`
	Nonce          string          `json:"nonce,omitzero"`
}

func (Correction) Text() string                { panic(0) }
func (Correction) Check(want Correction) error { panic(0) }

type Coverage int

const CoversAll Coverage = 2
const CoversNone Coverage = 0
const CoversSome Coverage = 1

type Decision struct {
	Allow       bool
	Determining []string
	Failed      []events.PolicyError
	Errors      []string
}

const DecisionApprove = "approve"
const DecisionDeny = "deny"

var Default string
var ErrTooComplex error

type Fault struct {
	Line int
	Says string
}

type Faults []Fault

func (Faults) Error() string        { panic(0) }
func (Faults) In(file string) error { panic(0) }

type Keys struct {
	Public   string
	Passkeys []events.Passkey
}

func Legible(s string) string                                   { panic(0) }
func Loggable(errors []events.PolicyError) []events.PolicyError { panic(0) }

const MaxApprovals = 16
const MaxTextBeforeFormat3 = 49152

func NewCorrection(ledger events.LedgerID, operator events.Actor, at events.Instant, x *wire.Effect, r wire.CorrectRequest) Correction {
	panic(0)
}
func NewSettlement(ledger events.LedgerID, operator events.Actor, at events.Instant, x *wire.Effect, r wire.SettleRequest) Settlement {
	panic(0)
}

type Operation struct {
	Name    events.OperationName
	Exposes []string
	Units   []events.Unit
}

func Parse(text []byte, operations []Operation) (*Policy, error) { panic(0) }
func ParseBatch(text string) (Batch, error)                      { panic(0) }
func ParseCorrection(text string) (Correction, error)            { panic(0) }
func ParseSettlement(text string) (Settlement, error)            { panic(0) }
func ParseStatement(text string) (Statement, error)              { panic(0) }

type Payload interface {
	Lacks(field string) bool
	Requires(field string) bool
	TypeOf(field string) string
}

type Policy struct {
	_ []int
}

func (*Policy) Misspellings() (faults Faults)                              { panic(0) }
func (*Policy) DoubtfulAnnotations() (warnings Faults)                     { panic(0) }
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
func (*Policy) QuorumsFor(operation events.OperationName) (all []Quorum)   { panic(0) }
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
func Registered(text string, w events.WebAuthn, publicKey string, origin string) (events.Passkey, error) {
	panic(0)
}

type Request struct {
	Action    string
	Tenant    events.Tenant
	Principal events.Principal
	Role      events.Role
	Operation events.OperationName
	Context   Context
}

func (Request) JSON() events.Raw { panic(0) }

type Settlement struct {
	V              int             `json:"v"`
	LedgerID       events.LedgerID `json:"ledger_id"`
	EffectID       events.EffectID `json:"effect_id"`
	BindingDigest  events.Digest   `json:"binding_digest"`
	Outcome        events.Outcome  `json:"outcome"`
	EvidenceSHA256 events.Digest   `json:"evidence_sha256"`
	Operator       events.Actor    `json:"operator"`
	IssuedAt       events.Instant  `json:"issued_at"`
	Nonce          string          `json:"nonce,omitzero"`
	Cost           *events.Amounts `json:"cost,omitzero"`
	ProviderRef    string          `json:"provider_ref,omitzero"`
}

func (Settlement) Text() string                     { panic(0) }
func (Settlement) SHA256() events.Digest            { panic(0) }
func (Settlement) Check(want Settlement) error      { panic(0) }
func Sign(seed []byte, text string) (Signed, error) { panic(0) }

type Signed struct {
	Statement string
	Signature string
	PublicKey string
	WebAuthn  *events.WebAuthn `json:",omitzero"`
	Batch     string           `json:",omitzero"`
}

func (Signed) By(k Keys) Signed { panic(0) }
func (Signed) Named() Keys      { panic(0) }

type Statement struct {
	V             int                  `json:"v"`
	LedgerID      events.LedgerID      `json:"ledger_id"`
	EffectID      events.EffectID      `json:"effect_id"`
	BindingDigest events.Digest        `json:"binding_digest"`
	Operation     events.OperationName `json:"operation"`
	Resource      string               `json:"resource"`
	MaxCost       events.Amounts       `json:"max_cost"`
	ExpiresAt     events.Instant       `json:"expires_at"`
	Decision      string               `json:"decision"`
	Approver      events.Actor         `json:"approver"`
	IssuedAt      events.Instant       `json:"issued_at"`
	Lifts         *events.Lifts        `json:"lifts,omitzero"`
	Nonce         string               `json:"nonce,omitzero"`
}

func (Statement) Text() string                                     { panic(0) }
func (Statement) SHA256() events.Digest                            { panic(0) }
func (Statement) Check(want Statement, since events.Instant) error { panic(0) }

type Step struct {
	Action string
	Decision
}

func Verify(s Signed, keys Keys, want Statement, since events.Instant) (Statement, error) { panic(0) }
func VerifyCorrection(s Signed, keys Keys, want Correction) (Correction, error)           { panic(0) }
func VerifyPasskey(text string, w events.WebAuthn, p events.Passkey) error                { panic(0) }
func VerifySettlement(s Signed, keys Keys, want Settlement) (Settlement, error)           { panic(0) }
func WithoutPayload(logged events.Raw) events.Raw                                         { panic(0) }
