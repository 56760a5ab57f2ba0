package ledger

import (
	context "context"
	aggregate "github.com/effectd/effectd/aggregate"
	operation "github.com/effectd/effectd/aggregate/operation"
	events "github.com/effectd/effectd/events"
	wire "github.com/effectd/effectd/events/wire"
	endpoint "github.com/effectd/effectd/events/wire/endpoint"
	attribute "go.opentelemetry.io/otel/attribute"
	trace "go.opentelemetry.io/otel/trace"
	io "io"
	slog "log/slog"
	time "time"
)

const AttributeEffect attribute.Key = "effectd.effect_id"
const AttributeOperation attribute.Key = "effectd.operation"
const AttributeOutcome attribute.Key = "effectd.outcome"
const AttributeReason attribute.Key = "effectd.reason"

type Capacity struct {
	Free     int64
	Appended int64
}

func Concludes(s trace.Span, o events.Outcome, why events.Reason) { panic(0) }

type Config struct {
	Writer        events.Incarnation
	Read          func() Reading
	Entropy       io.Reader
	Shared        bool
	Full          func() string
	Capacity      func() Capacity
	Snapshot      func() aggregate.Snapshot
	MaxEvents     int
	MaxBytes      int
	CommitTimeout time.Duration
	AnswerTimeout time.Duration
	Logger        *slog.Logger
}

type Endpoints struct {
	_ []int
}

func (*Endpoints) Accept(ctx context.Context, c aggregate.Caller, r wire.SubmitRequest, since events.Instant) *wire.Error {
	panic(0)
}
func (*Endpoints) AcceptInOrder(ctx context.Context, c aggregate.Caller, requests []QueuedRequest) (accepted int, refusal *wire.Error) {
	panic(0)
}
func (*Endpoints) Serve() map[wire.Verb]endpoint.Serve  { panic(0) }
func (*Endpoints) Protects(o events.OperationName) bool { panic(0) }
func Kept(s *aggregate.State) int64                     { panic(0) }

type Ledger struct {
	_ []int
}

func (*Ledger) Appended() int64             { panic(0) }
func (*Ledger) Asking() int64               { panic(0) }
func (*Ledger) State() *aggregate.State     { panic(0) }
func (*Ledger) Adopted() <-chan struct{}    { panic(0) }
func (*Ledger) Now() (events.Instant, bool) { panic(0) }
func (*Ledger) ConfirmClock()               { panic(0) }
func (*Ledger) Full() string                { panic(0) }
func (*Ledger) Distrust(reason string)      { panic(0) }
func (*Ledger) Distrusted() string          { panic(0) }
func (*Ledger) Do(ctx context.Context, who events.Actor, c aggregate.Command) (Outcome, error) {
	panic(0)
}
func (*Ledger) Folded(sum events.Digest) *aggregate.State            { panic(0) }
func (*Ledger) Sweep(ctx context.Context, every time.Duration) error { panic(0) }
func (*Ledger) Run(ctx context.Context) error                        { panic(0) }
func (*Ledger) CatchUp(ctx context.Context) error                    { panic(0) }

const MaxClockStep time.Duration = 5000000000

func New(cfg Config, log appendLog, state *aggregate.State) *Ledger { panic(0) }
func NewEndpoints(l decider, w watcher, a reconciler, p payloadStore, d events.Dispatcher) *Endpoints {
	panic(0)
}

type Outcome struct {
	aggregate.Decision
	State *aggregate.State
	At    events.Instant
	_     []int
}

func (Outcome) EachDecision(c aggregate.Command, f func(aggregate.Command, Outcome)) { panic(0) }

type QueuedRequest struct {
	Request wire.SubmitRequest
	Since   events.Instant
	Header  map[string][]string
}

type Reading struct {
	Wall events.Instant
	Mono time.Duration
}

func StartSpan(ctx context.Context, t trace.Tracer, name string, e *aggregate.Effect, began time.Time, options ...trace.SpanStartOption) (context.Context, trace.Span) {
	panic(0)
}

type appendLog interface {
	Append(ctx context.Context, s events.Stored) error
	Last(ctx context.Context) (uint64, error)
	Read(ctx context.Context, from uint64, most int) ([]events.Stored, error)
}

type decider interface {
	ConfirmClock()
	Do(ctx context.Context, who events.Actor, c aggregate.Command) (Outcome, error)
	Full() string
	Now() (at events.Instant, trusted bool)
	State() *aggregate.State
}

type payloadStore interface {
	Seal(ctx context.Context, c aggregate.Prepare) (aggregate.Sealing, *wire.Error)
	Shred(ctx context.Context, e *aggregate.Effect, by events.Actor, reason string) (bool, error)
}

type reconciler interface {
	Attempt(ctx context.Context, id events.EffectID, attempt events.AttemptID) (*wire.Effect, error)
	Credential(id events.EffectID) events.Digest
	Fingerprint(c *operation.Contract) events.Digest
	Preview(ctx context.Context, c *operation.Contract, p aggregate.Prepare) aggregate.Reading
	QueryFingerprint(c *operation.Contract) events.Digest
}

type watcher interface {
	Await(ctx context.Context, seen *wire.Effect, done func(*wire.Effect) bool) (*wire.Effect, error)
}
