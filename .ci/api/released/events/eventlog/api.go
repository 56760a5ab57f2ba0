package eventlog

import (
	context "context"
	events "github.com/effectd/effectd/events"
	wire "github.com/effectd/effectd/events/wire"
	jetstream "github.com/nats-io/nats.go/jetstream"
	time "time"
)

type Archive interface {
	Bodies(newest events.Archived, from uint64, limit int) ([][]byte, error)
}

func ArchiveError(cause error) error                                                  { panic(0) }
func ArchivedIn(body []byte) (found events.Archived, ok bool)                         { panic(0) }
func Attach(ctx context.Context, js jetstream.JetStream, cfg Config) (*Stream, error) { panic(0) }

type Config struct {
	LedgerID    events.LedgerID
	Replicas    int
	MaxBytes    int64
	Compression jetstream.StoreCompression
	AckWait     time.Duration
	Poll        time.Duration
	Alone       bool
	Copy        string
	Purgeable   bool
	Archive     Archive
}

func (Config) Validate() error                                                        { panic(0) }
func (Config) StreamConfig() jetstream.StreamConfig                                   { panic(0) }
func ConsumerConfig(durable string, from uint64) jetstream.ConsumerConfig             { panic(0) }
func Create(ctx context.Context, js jetstream.JetStream, cfg Config) (*Stream, error) { panic(0) }

type Deliveries interface {
	Next(ctx context.Context) (Delivery, error)
	Stop()
}

type Delivery struct {
	events.Stored
	Times uint64
	_     []int
}

func (Delivery) Ack() error { panic(0) }

type Distrust struct {
	Reason string
	Seq    uint64
	Newer  bool
}

func (*Distrust) Error() string        { panic(0) }
func (*Distrust) Is(target error) bool { panic(0) }

var ErrAppendUnknown error
var ErrArchive error
var ErrClosed error
var ErrConflict error
var ErrExists error
var ErrFull error
var ErrTooLarge error
var ErrUnavailable error
var ErrUntrusted error

func Fingerprint(ledger events.LedgerID, stream string, created time.Time) events.Digest { panic(0) }

type Log interface {
	Append(ctx context.Context, s events.Stored) error
	Deliveries(ctx context.Context, durable string, from uint64) (Deliveries, error)
	Last(ctx context.Context) (uint64, error)
	Read(ctx context.Context, from uint64, max int) ([]events.Stored, error)
	Status(ctx context.Context) (Status, error)
	Tail(ctx context.Context, from uint64, prev events.Digest, fn func(events.Stored) error) error
}

func MadeFor(ctx context.Context, js jetstream.JetStream) (events.LedgerID, error) { panic(0) }

type Memory struct {
	Before func(events.Stored) error
	After  func(events.Stored) error
	_      []int
}

func (*Memory) Append(ctx context.Context, e events.Stored) error                         { panic(0) }
func (*Memory) Put(body []byte)                                                           { panic(0) }
func (*Memory) Damage(seq uint64, body []byte)                                            { panic(0) }
func (*Memory) Truncate(last uint64)                                                      { panic(0) }
func (*Memory) Read(ctx context.Context, from uint64, limit int) ([]events.Stored, error) { panic(0) }
func (*Memory) Last(context.Context) (uint64, error)                                      { panic(0) }
func (*Memory) Status(context.Context) (Status, error)                                    { panic(0) }
func (*Memory) Tail(ctx context.Context, from uint64, prev events.Digest, fn func(events.Stored) error) error {
	panic(0)
}
func (*Memory) Deliveries(_ context.Context, durable string, from uint64) (Deliveries, error) {
	panic(0)
}
func (*Memory) Recent(sum events.Digest) (events.Stored, bool)                          { panic(0) }
func NewMemory(ledger events.LedgerID, created time.Time) *Memory                       { panic(0) }
func Purgeable(c jetstream.StreamConfig, ledger events.LedgerID) jetstream.StreamConfig { panic(0) }
func Refusal(reason string) *wire.Error                                                 { panic(0) }

type Replica struct {
	Server  string
	Checked bool
	Damage  string
}

type ReplicaCheck struct {
	Contents bool
	Pace     func()
}

func Salvage(ctx context.Context, js jetstream.JetStream, cfg Config) (*Stream, error) { panic(0) }
func SaysNewer(reason string) bool                                                     { panic(0) }
func Seen(ctx context.Context, log interface {
	Read(ctx context.Context, from uint64, limit int) ([]events.Stored, error)
}, seq uint64) (events.Stored, error) {
	panic(0)
}
func Since(ctx context.Context, log interface {
	Read(ctx context.Context, from uint64, limit int) ([]events.Stored, error)
	Recent(events.Digest) (events.Stored, bool)
}, from uint64, to Tip, limit int) ([]events.Stored, error) {
	panic(0)
}

type Status struct {
	Stream    string
	Created   time.Time
	Replicas  int
	FirstSeq  uint64
	LastSeq   uint64
	Messages  uint64
	Bytes     uint64
	MaxBytes  int64
	Deleted   int
	Lost      int
	Quorum    bool
	Purgeable bool
}

func (Status) Fingerprint(ledger events.LedgerID) events.Digest { panic(0) }

type Stream struct {
	_ []int
}

func (*Stream) Append(ctx context.Context, e events.Stored) error                    { panic(0) }
func (*Stream) First() uint64                                                        { panic(0) }
func (*Stream) Bodies(ctx context.Context, from uint64) (bodies [][]byte, err error) { panic(0) }
func (*Stream) Archived(ctx context.Context) (events.Archived, error)                { panic(0) }
func (*Stream) Purge(ctx context.Context, last uint64) error                         { panic(0) }
func (*Stream) Deliveries(ctx context.Context, durable string, from uint64) (Deliveries, error) {
	panic(0)
}
func (*Stream) Grow(ctx context.Context, bytes int64) error { panic(0) }
func (*Stream) Compress(ctx context.Context, how jetstream.StoreCompression) (changed bool, err error) {
	panic(0)
}
func (*Stream) Read(ctx context.Context, from uint64, limit int) (out []events.Stored, err error) {
	panic(0)
}
func (*Stream) Recent(sum events.Digest) (events.Stored, bool)                       { panic(0) }
func (*Stream) CheckReplicas(ctx context.Context, c ReplicaCheck) ([]Replica, error) { panic(0) }
func (*Stream) Status(ctx context.Context) (Status, error)                           { panic(0) }
func (*Stream) Last(ctx context.Context) (uint64, error)                             { panic(0) }
func (*Stream) Check(ctx context.Context) error                                      { panic(0) }
func (*Stream) Tail(ctx context.Context, from uint64, prev events.Digest, fn func(events.Stored) error) error {
	panic(0)
}

type Tip struct {
	Seq    uint64
	SHA256 events.Digest
}

func Unread(seq uint64, err error) *Distrust { panic(0) }
