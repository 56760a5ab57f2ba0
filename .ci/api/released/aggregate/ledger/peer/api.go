package peer

import (
	context "context"
	aggregate "github.com/effectd/effectd/aggregate"
	ledger "github.com/effectd/effectd/aggregate/ledger"
	events "github.com/effectd/effectd/events"
	wire "github.com/effectd/effectd/events/wire"
	nats "github.com/nats-io/nats.go"
	slog "log/slog"
	time "time"
)

func Alive(ctx context.Context, conn *nats.Conn, of events.LedgerID, self wire.AliveReply) error {
	panic(0)
}

type Config struct {
	Timeout  time.Duration
	Snapshot func() aggregate.Snapshot
	Logger   *slog.Logger
}

var ErrNobody error

func NewRemote(cfg Config, conn requester, log tailer, state *aggregate.State) *Remote { panic(0) }

type Remote struct {
	_ []int
}

func (*Remote) Run(ctx context.Context) error { panic(0) }
func (*Remote) State() *aggregate.State       { panic(0) }
func (*Remote) Advanced() <-chan struct{}     { panic(0) }
func (*Remote) Distrust(reason string)        { panic(0) }
func (*Remote) Distrusted() string            { panic(0) }
func (*Remote) Do(ctx context.Context, who events.Actor, c aggregate.Command) (ledger.Outcome, error) {
	panic(0)
}
func Serve(ctx context.Context, conn *nats.Conn, l decider, log *slog.Logger) error { panic(0) }
func Writer(ctx context.Context, conn requester, of events.LedgerID) (wire.AliveReply, error) {
	panic(0)
}

type decider interface {
	Do(ctx context.Context, who events.Actor, c aggregate.Command) (ledger.Outcome, error)
	State() *aggregate.State
}

type requester interface {
	RequestWithContext(ctx context.Context, subject string, body []byte) (*nats.Msg, error)
}

type tailer interface {
	Last(ctx context.Context) (uint64, error)
	Tail(ctx context.Context, from uint64, prev events.Digest, fn func(events.Stored) error) error
}
