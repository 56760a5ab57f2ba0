package dispatcher

import (
	context "context"
	x509 "crypto/x509"
	aggregate "github.com/effectd/effectd/aggregate"
	ledger "github.com/effectd/effectd/aggregate/ledger"
	operation "github.com/effectd/effectd/aggregate/operation"
	mcpcall "github.com/effectd/effectd/dispatcher/mcpcall"
	spool "github.com/effectd/effectd/dispatcher/spool"
	events "github.com/effectd/effectd/events"
	eventlog "github.com/effectd/effectd/events/eventlog"
	wire "github.com/effectd/effectd/events/wire"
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
	ResultSealer   func(context.Context, *aggregate.Effect) (func(events.Raw) string, error)
	KeepResponse   func(e *aggregate.Effect, c *operation.Contract, outcome events.Outcome, size int, scrub func() operation.Response, truncated bool)
	Last           func() bool
	Held           func() string
	ShutdownBudget time.Duration
	Retry          time.Duration
	SpoolAfter     time.Duration
	Logger         *slog.Logger
	Tracer         trace.Tracer
}

type Dispatcher struct {
	_ []int
}

func (*Dispatcher) HeldBy(id events.EffectID) (wire.Held, bool)                   { panic(0) }
func (*Dispatcher) Backlog() []wire.Held                                          { panic(0) }
func (*Dispatcher) Active() bool                                                  { panic(0) }
func (*Dispatcher) Run(ctx context.Context, deliveries eventlog.Deliveries) error { panic(0) }
func (*Dispatcher) LookAfter(before events.Instant)                               { panic(0) }
func (*Dispatcher) Replay(ctx context.Context) error                              { panic(0) }
func (*Dispatcher) AwaitTurn(ctx context.Context, c *operation.Contract, deadline time.Time) error {
	panic(0)
}
func (*Dispatcher) AwaitSend(ctx context.Context, c *operation.Contract) { panic(0) }
func (*Dispatcher) Delay(c *operation.Contract, delay time.Duration)     { panic(0) }

var ErrShutdown error

type Exchange struct {
	Answer  *operation.Response
	Partial *operation.Response
	Result  aggregate.Result
	_       []int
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
	_       []int
}

func (HTTP) Render(s Send) (Shot, error) { panic(0) }
func (HTTP) Ask(ctx context.Context, call operation.Call, deadline time.Time) (operation.Response, error) {
	panic(0)
}
func Judge(v operation.Verdict, matched bool, evidence events.Evidence, reason events.Reason) aggregate.Result {
	panic(0)
}

type MCP struct {
	_ []int
}

func (MCP) Close()                                    { panic(0) }
func (MCP) Restart(operations []events.OperationName) { panic(0) }
func (MCP) Render(s Send) (Shot, error)               { panic(0) }
func (MCP) Tools(ctx context.Context, contract *operation.Contract, in operation.Input, deadline time.Time) ([]mcpcall.Tool, error) {
	panic(0)
}
func (MCP) Inspect(ctx context.Context, contract *operation.Contract, in operation.Input, deadline time.Time) (mcpcall.Listing, error) {
	panic(0)
}
func MaskedCall(call operation.Call, now time.Time) (operation.Call, error) { panic(0) }
func MaskedSecret(name string) (string, bool)                               { panic(0) }

type NATS struct {
	Now     func() time.Time
	Connect func(context.Context, ...nats.Option) (*nats.Conn, error)
}

func (NATS) Render(s Send) (Shot, error)                                               { panic(0) }
func New(cfg Config, l ledgerClient, anchor anchorWriter, sp *spool.Spool) *Dispatcher { panic(0) }
func NewHTTP(now func() time.Time) HTTP                                                { panic(0) }
func NewMCP(http HTTP) MCP                                                             { panic(0) }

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

type anchorWriter interface {
	Mark(ctx context.Context, seq uint64, sha events.Digest) error
}

type ledgerClient interface {
	Distrust(reason string)
	Do(ctx context.Context, who events.Actor, c aggregate.Command) (ledger.Outcome, error)
	State() *aggregate.State
}
