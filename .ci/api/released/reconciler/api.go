package reconciler

import (
	context "context"
	aggregate "github.com/effectd/effectd/aggregate"
	ledger "github.com/effectd/effectd/aggregate/ledger"
	operation "github.com/effectd/effectd/aggregate/operation"
	events "github.com/effectd/effectd/events"
	wire "github.com/effectd/effectd/events/wire"
	trace "go.opentelemetry.io/otel/trace"
	slog "log/slog"
	time "time"
)

type Config struct {
	WallClock     func() events.Instant
	Self          events.Dispatcher
	Now           func() time.Time
	Secret        func(name string) (string, bool)
	CredentialKey []byte
	Asker         serviceClient
	Pacer         pacer
	Payload       func(context.Context, *aggregate.Effect) (operation.Payload, error)
	ResultSealer  func(context.Context, *aggregate.Effect) (func(events.Raw) string, error)
	KeepResponse  func(e *aggregate.Effect, c *operation.Contract, outcome events.Outcome, size int, scrub func() operation.Response, truncated bool)
	Tracer        trace.Tracer
	Logger        *slog.Logger
}

func New(cfg Config, l ledgerClient, m anchorWriter) *Reconciler { panic(0) }

type Reconciler struct {
	_ []int
}

func (*Reconciler) Run(ctx context.Context, every time.Duration) { panic(0) }
func (*Reconciler) Preview(ctx context.Context, c *operation.Contract, p aggregate.Prepare) aggregate.Reading {
	panic(0)
}
func (*Reconciler) Fingerprint(c *operation.Contract) events.Digest      { panic(0) }
func (*Reconciler) QueryFingerprint(c *operation.Contract) events.Digest { panic(0) }
func (*Reconciler) Credential(id events.EffectID) events.Digest          { panic(0) }
func (*Reconciler) Attempt(ctx context.Context, id events.EffectID, attempt events.AttemptID) (*wire.Effect, error) {
	panic(0)
}

type anchorWriter interface {
	Mark(ctx context.Context, seq uint64, sha events.Digest) error
}

type ledgerClient interface {
	Do(ctx context.Context, who events.Actor, c aggregate.Command) (ledger.Outcome, error)
	Now() (events.Instant, bool)
	State() *aggregate.State
}

type pacer interface {
	AwaitSend(ctx context.Context, c *operation.Contract)
	AwaitTurn(ctx context.Context, c *operation.Contract, deadline time.Time) error
	Delay(c *operation.Contract, delay time.Duration)
}

type serviceClient interface {
	Again(ctx context.Context, e *aggregate.Effect, p operation.Payload, c *operation.Contract, secret func(name string) (string, bool), deadline time.Time) (operation.Response, error)
	Ask(ctx context.Context, call operation.Call, deadline time.Time) (operation.Response, error)
}
