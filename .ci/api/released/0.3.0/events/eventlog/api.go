package eventlog

import (
	context "context"
	events "github.com/effectd/effectd/events"
	time "time"
)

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

type Log interface {
	Append(ctx context.Context, s events.Stored) error
	Deliveries(ctx context.Context, durable string, from uint64) (Deliveries, error)
	Last(ctx context.Context) (uint64, error)
	Read(ctx context.Context, from uint64, max int) ([]events.Stored, error)
	Status(ctx context.Context) (Status, error)
	Tail(ctx context.Context, from uint64, prev events.Digest, fn func(events.Stored) error) error
}

type Replica struct {
	Server  string
	Checked bool
	Damage  string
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
