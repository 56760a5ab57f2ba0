package projector

import (
	context "context"
	pebble "github.com/cockroachdb/pebble/v2"
	vfs "github.com/cockroachdb/pebble/v2/vfs"
	aggregate "github.com/effectd/effectd/aggregate"
	events "github.com/effectd/effectd/events"
	wire "github.com/effectd/effectd/events/wire"
	endpoint "github.com/effectd/effectd/events/wire/endpoint"
	slog "log/slog"
)

func CloneScratch(to string, from string) error { panic(0) }

type Directory interface {
	Dir() string
	Remove() error
}

type Entries func(use func(*events.Stored) (more bool, err error)) error

var ErrClosed error
var ErrInUse error
var ErrRebuild error
var ErrUnread error

type Name struct {
	Tenant   events.Tenant
	RunID    events.RunID
	CausalID events.CausalID
}

func NewQueries(p *Projection, l reader, n node) *Queries { panic(0) }
func NewScratch(in func() (Directory, error)) *Scratch    { panic(0) }
func ObservableOperations(s *aggregate.State, who events.User) map[events.OperationName]bool {
	panic(0)
}
func Open(dir string, opts Options) (*Projection, error)           { panic(0) }
func OpenRows(dir string, opts Options) (*Rows, error)             { panic(0) }
func OpenScratch(in Directory) (*Scratch, *aggregate.State, error) { panic(0) }

type Options struct {
	FS       vfs.FS
	Now      func() events.Instant
	Logger   *slog.Logger
	Folded   func(events.Digest) *aggregate.State
	Resident int
}

type Projection struct {
	_ []int
}

func (*Projection) Apply(ctx context.Context, e events.Stored) error                { panic(0) }
func (*Projection) ApplyMany(ctx context.Context, entries []events.Stored) error    { panic(0) }
func (*Projection) Contradicted(t events.Tenant) (ids []events.EffectID, err error) { panic(0) }
func (*Projection) Digest() (events.Digest, error)                                  { panic(0) }
func (*Projection) Dropped(ctx context.Context, c *aggregate.Caller) ([]aggregate.DroppedSteps, error) {
	panic(0)
}
func (*Projection) CatchUp(ctx context.Context, l log, progress func(done uint64, total uint64)) error {
	panic(0)
}
func (*Projection) Run(ctx context.Context, l log) error                    { panic(0) }
func (*Projection) EffectOfName(n Name) (events.EffectID, error)            { panic(0) }
func (*Projection) EffectOfIntent(d events.Digest) (events.EffectID, error) { panic(0) }
func (*Projection) EffectOfIdempotencyKey(k events.IdempotencyKey) (found events.EffectID, err error) {
	panic(0)
}
func (*Projection) NameOf(id events.EffectID) (Name, error) { panic(0) }
func (*Projection) Positions(id events.EffectID, after events.Position) ([]events.Position, error) {
	panic(0)
}
func (*Projection) State() *aggregate.State      { panic(0) }
func (*Projection) Snapshot() aggregate.Snapshot { panic(0) }
func (*Projection) Fault() error                 { panic(0) }
func (*Projection) Sync() error                  { panic(0) }
func (*Projection) Close() (err error)           { panic(0) }
func (*Projection) Await(ctx context.Context, seen *wire.Effect, done func(*wire.Effect) bool) (*wire.Effect, error) {
	panic(0)
}
func (*Projection) Applied() <-chan struct{}                                    { panic(0) }
func (*Projection) AwaitPosition(ctx context.Context, at events.Position) error { panic(0) }

type Queries struct {
	_ int
}

func (*Queries) KeyOwner(key events.IdempotencyKey) (events.EffectID, error) { panic(0) }
func (*Queries) Collected(id events.EffectID) (*aggregate.Causal, error)     { panic(0) }
func (*Queries) Included(ctx context.Context, c aggregate.Caller, r wire.InclusionRequest) (*wire.Inclusion, *wire.Error) {
	panic(0)
}
func (*Queries) Serve() map[wire.Verb]endpoint.Serve   { panic(0) }
func (*Queries) Fresh(ctx context.Context) *wire.Error { panic(0) }
func (*Queries) Survey(ctx context.Context, c aggregate.Caller, r wire.ListRequest, visit func(*wire.Effect)) (complete bool, _ *wire.Error) {
	panic(0)
}
func (*Queries) TaskHistory(ctx context.Context, c aggregate.Caller, id events.TaskID, until events.Position, most int) ([]*events.Event, *wire.Error) {
	panic(0)
}
func ReadStored(dir string) (*Stored, error) { panic(0) }
func Reset(dir string, opts Options) error   { panic(0) }

type RowDifference struct {
	Table string `json:"table"`
	ID    string `json:"id"`
	How   string `json:"how"`
}

type Rows struct {
	_ int
}

func (*Rows) Use(work func(*pebble.DB) error) error { panic(0) }
func (*Rows) Close() error                          { panic(0) }

type Scratch struct {
	_ []int
}

func (*Scratch) LimitRecords(n int)                   { panic(0) }
func (*Scratch) Relieve(state *aggregate.State) error { panic(0) }
func (*Scratch) Put(key string, value []byte) error   { panic(0) }
func (*Scratch) Get(key string) ([]byte, error)       { panic(0) }
func (*Scratch) Leave(state *aggregate.State) error   { panic(0) }
func (*Scratch) Close() (err error)                   { panic(0) }

type Standing struct {
	Trusted      bool
	Reason       string
	ClockTrusted bool
	Dispatching  bool
	Node         string
	Program      string
	Standby      bool
	Troubles     string
	Warnings     string
	LogBytes     int64
	Intake       wire.Intake
	Heads        wire.Heads
	Feed         wire.Feed
}

type Stored struct {
	_ int
}

func (*Stored) Close() error                                    { panic(0) }
func (*Stored) Seq() uint64                                     { panic(0) }
func (*Stored) Replayed(log Entries) (parted uint64, err error) { panic(0) }
func (*Stored) Beside(other *Stored) (parted uint64, err error) { panic(0) }
func (*Stored) Compare(ctx context.Context, log Entries, found func(RowDifference)) (err error) {
	panic(0)
}

type log interface {
	Last(ctx context.Context) (uint64, error)
	Tail(ctx context.Context, from uint64, prev events.Digest, fn func(events.Stored) error) error
	reader
}

type node interface {
	Acknowledged() uint64
	Distrust(reason string)
	Standing() Standing
}

type reader interface {
	Read(ctx context.Context, from uint64, limit int) ([]events.Stored, error)
}
