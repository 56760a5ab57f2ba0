package dispatcher

import (
	context "context"
	x509 "crypto/x509"
	aggregate "github.com/effectd/effectd/aggregate"
	ledger "github.com/effectd/effectd/aggregate/ledger"
	operation "github.com/effectd/effectd/aggregate/operation"
	spool "github.com/effectd/effectd/dispatcher/spool"
	events "github.com/effectd/effectd/events"
	eventlog "github.com/effectd/effectd/events/eventlog"
	nats "github.com/nats-io/nats.go"
	trace "go.opentelemetry.io/otel/trace"
	io "io"
	slog "log/slog"
	time "time"
)

type Adapter interface{ Render(s Send) (Shot, error) }

func Again(ctx context.Context, a Adapter, e *aggregate.Effect, p operation.Payload, c *operation.Contract, secret func(name string) (string, bool), deadline time.Time) (operation.Response, error) {
	panic(0)
}

type Config struct {
	Self           events.Dispatcher
	Now            func() time.Time
	Entropy        io.Reader
	Adapters       map[string]Adapter
	Secret         func(name string) (string, bool)
	CredentialKey  []byte
	Payload        func(context.Context, *aggregate.Effect) (operation.Payload, error)
	Last           func() bool
	Held           func() string
	ShutdownBudget time.Duration
	Retry          time.Duration
	Logger         *slog.Logger
	Tracer         trace.Tracer
}

type Dispatcher struct {
	_ []int
}

func (*Dispatcher) Active() bool                                                  { panic(0) }
func (*Dispatcher) Run(ctx context.Context, deliveries eventlog.Deliveries) error { panic(0) }
func (*Dispatcher) LookAfter(before events.Instant)                               { panic(0) }
func (*Dispatcher) Replay(ctx context.Context) error                              { panic(0) }

var ErrShutdown error

type Exchange struct {
	Answer *operation.Response
	Result aggregate.Result
}

type Exec struct {
	Now   func() time.Time
	Owner string
}

func (Exec) EndLeft()                    { panic(0) }
func (Exec) Render(s Send) (Shot, error) { panic(0) }

type File struct {
	Now func() time.Time
}

func (File) Render(s Send) (Shot, error) { panic(0) }

type HTTP struct {
	Now     func() time.Time
	RootCAs *x509.CertPool
}

func (HTTP) Render(s Send) (Shot, error) { panic(0) }
func (HTTP) Ask(ctx context.Context, call operation.Call, deadline time.Time) (operation.Response, error) {
	panic(0)
}
func Judge(v operation.Verdict, matched bool, evidence events.Evidence, reason events.Reason) aggregate.Result {
	panic(0)
}

type NATS struct {
	Now     func() time.Time
	Connect func(context.Context, ...nats.Option) (*nats.Conn, error)
}

func (NATS) Render(s Send) (Shot, error)                                    { panic(0) }
func New(cfg Config, l decider, anchor marker, sp *spool.Spool) *Dispatcher { panic(0) }

type Send struct {
	EffectID       events.EffectID
	IdempotencyKey events.IdempotencyKey
	Binding        events.Binding
	Context        events.Context
	Payload        operation.Payload
	Contract       *operation.Contract
	Claim          string
	Secret         func(name string) (string, bool)
}

type Shot interface {
	Fire(ctx context.Context, deadline time.Time) aggregate.Result
}

type decider interface {
	Distrust(reason string)
	Do(ctx context.Context, who events.Actor, c aggregate.Command) (ledger.Outcome, error)
	State() *aggregate.State
}

type marker interface {
	Mark(ctx context.Context, seq uint64, sha events.Digest) error
}
