package feed

import (
	context "context"
	events "github.com/effectd/effectd/events"
	wire "github.com/effectd/effectd/events/wire"
	nats "github.com/nats-io/nats.go"
	jetstream "github.com/nats-io/nats.go/jetstream"
	io "io"
	slog "log/slog"
	time "time"
)

type Config struct {
	LedgerID   events.LedgerID
	Replicas   int
	MaxBytes   int64
	MaxAge     time.Duration
	Domain     string
	KeepLimits bool
	Bounded    bool
	End        func() End
	Await      func(ctx context.Context, seq uint64) error
	Frames     func() (io.WriteCloser, error)
	NewEpoch   func() string
	Traces     *Traces
	Opened     func(context.Context) error
	Wait       time.Duration
	Logger     *slog.Logger
}

func (Config) StreamConfig(epoch string) jetstream.StreamConfig { panic(0) }

type End struct {
	Seq      uint64
	Events   uint64
	SHA256   events.Digest
	Archived uint64
}

const Epoch = "effectd_epoch"

type Feed struct {
	_ []int
}

func (*Feed) Run(ctx context.Context)              { panic(0) }
func (*Feed) Status(ctx context.Context) wire.Feed { panic(0) }

const HeaderEntrySHA256 = "Effectd-Entry-Sha256"
const HeaderPosition = "Effectd-Position"
const MadeFor = "effectd_ledger_id"

func New(nc *nats.Conn, l logReader, c Config) (*Feed, error) { panic(0) }
func Newest(ctx context.Context, js jetstream.JetStream) (at events.Position, entry events.Digest, err error) {
	panic(0)
}

type Traces struct {
	Asked func(events.EffectID) string
	_     []int
}

func (*Traces) Note(tenant events.Tenant, run events.RunID, causal events.CausalID, parent string) {
	panic(0)
}

type logReader interface {
	Last(ctx context.Context) (uint64, error)
	Read(ctx context.Context, from uint64, limit int) ([]events.Stored, error)
	Recent(events.Digest) (events.Stored, bool)
}
