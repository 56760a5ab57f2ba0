package intake

import (
	context "context"
	aggregate "github.com/effectd/effectd/aggregate"
	events "github.com/effectd/effectd/events"
	archive "github.com/effectd/effectd/events/archive"
	wire "github.com/effectd/effectd/events/wire"
	endpoint "github.com/effectd/effectd/events/wire/endpoint"
	nats "github.com/nats-io/nats.go"
	jetstream "github.com/nats-io/nats.go/jetstream"
	slog "log/slog"
)

type Config struct {
	RequestBytes int64
	RecordBytes  int64
	DenialBytes  int64
	Replicas     int
	Listener     *nats.Conn
}

func (Config) RequestStream() jetstream.StreamConfig                     { panic(0) }
func (Config) DenialStream() jetstream.StreamConfig                      { panic(0) }
func Create(ctx context.Context, js jetstream.JetStream, c Config) error { panic(0) }

type Denials struct {
	_ []int
}

func (*Denials) Off() string                                { panic(0) }
func (*Denials) Dropped() uint64                            { panic(0) }
func (*Denials) Noting(serve endpoint.Serve) endpoint.Serve { panic(0) }
func (*Denials) Run(ctx context.Context)                    { panic(0) }
func (*Denials) Read(ctx context.Context, t events.Tenant, r wire.DenialListRequest) (wire.List[wire.Denial], error) {
	panic(0)
}
func DenyOutdated(ctx context.Context, js jetstream.JetStream, now events.Instant, requests []archive.Message) error {
	panic(0)
}

type Intake struct {
	_ int
}

func (*Intake) IndexDenials(ctx context.Context) { panic(0) }
func (*Intake) Serve([]events.User)              { panic(0) }
func (*Intake) Find(ctx context.Context, q Query) (isQueued bool, d *wire.Denial, err error) {
	panic(0)
}
func (*Intake) AwaitDecision(ctx context.Context, q Query)                              { panic(0) }
func (*Intake) Off() string                                                             { panic(0) }
func (*Intake) Waiting(ctx context.Context) (uint64, error)                             { panic(0) }
func (*Intake) Run(ctx context.Context)                                                 { panic(0) }
func (*Intake) FindNewest(ctx context.Context, q Query, withQueue bool) (Newest, error) { panic(0) }
func (*Intake) AddRestored(m archive.Message)                                           { panic(0) }
func (*Intake) ClearRestored()                                                          { panic(0) }
func (*Intake) Restore(ctx context.Context, subject string, header nats.Header, body []byte, at events.Instant, seq uint64) error {
	panic(0)
}
func New(ctx context.Context, js jetstream.JetStream, c Config, l acceptor, d *Denials, log *slog.Logger) *Intake {
	panic(0)
}
func NewDenials(ctx context.Context, js jetstream.JetStream, c Config, now func() events.Instant, log *slog.Logger) *Denials {
	panic(0)
}

type Newest struct {
	IsQueued bool
	Denial   *wire.Denial
}

type Query struct {
	aggregate.Caller
	RunID    events.RunID
	CausalID events.CausalID
	IsOwn    func(queued events.Instant) bool
}

type acceptor interface {
	Accept(ctx context.Context, c aggregate.Caller, r wire.SubmitRequest, since events.Instant) *wire.Error
	Protects(o events.OperationName) bool
}
