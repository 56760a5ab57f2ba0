package eventlog

import (
	"context"
	"time"

	"github.com/effectd/effectd/events"
)

// Log is the interface implemented by [Stream] and [Memory]. Its methods are safe for concurrent
// use. Returned entries are shared and must not be modified.
type Log interface {
	// Append stores s at s.Seq, provided that the log ends at s.Seq−1 with the entry whose digest
	// is s.Prev. It returns nil if the log contains these bytes at s.Seq, even if they were already
	// there. ErrConflict, ErrFull, ErrUnavailable and ErrClosed (before anything was sent) mean
	// that s was not stored. A *Distrust means that the previous entry is missing or different. If
	// there is no reply, Append retries the same bytes until ctx is done, and then returns
	// ErrAppendUnknown.
	Append(ctx context.Context, s events.Stored) error

	// Read returns at most `max` consecutive entries, starting at the requested sequence number.
	// Sequence 0 means 1, and a `max` of 0 selects a default. Read may return fewer entries than
	// exist, but returns none only if the stream leader reports that the log ends before the
	// requested sequence. It returns a *Distrust if the preceding entry, or an entry that the log
	// counts, is missing. Use [Seen] to read an entry that is known to exist.
	Read(ctx context.Context, from uint64, max int) ([]events.Stored, error)

	// Last returns the sequence of the last entry, or 0 if the log is empty. In a cluster the
	// result may be stale, so decisions must rely on Append instead.
	Last(ctx context.Context) (uint64, error)

	// Status returns the log's status without validating it.
	Status(ctx context.Context) (Status, error)

	// Tail calls fn for each entry in order, starting at the requested sequence number, and
	// continues with new entries as they are committed. `prev` is the digest of the preceding
	// entry, ZeroDigest for the first entry, or empty to skip that check. Tail survives lost
	// connections and consumers. It returns fn's error, ctx's error, ErrClosed or a *Distrust, and
	// never nil.
	Tail(ctx context.Context, from uint64, prev events.Digest, fn func(events.Stored) error) error

	// Deliveries opens the named durable consumer. If the consumer does not exist, it is created at
	// the given sequence number (0 means 1).
	Deliveries(ctx context.Context, durable string, from uint64) (Deliveries, error)
}

// Deliveries delivers each entry at least once, in no particular order, until it is acknowledged.
// Next must not be called concurrently.
type Deliveries interface {
	// Next blocks until an entry is available, even across reconnects. It returns ctx's error,
	// ErrClosed or a *Distrust on failure.
	Next(ctx context.Context) (Delivery, error)
	// Stop stops prefetching. Unacknowledged entries are redelivered later.
	Stop()
}

// A Delivery is one delivery of an entry.
type Delivery struct {
	events.Stored
	Times uint64 // delivery count, including this delivery

	ack func() error
}

// Ack acknowledges the entry. A lost acknowledgement only causes a redelivery.
func (d Delivery) Ack() error { return d.ack() }

// Status is the state that a log reports.
type Status struct {
	Stream   string
	Created  time.Time
	Replicas int
	FirstSeq uint64 // 0 or 1 in an empty log
	LastSeq  uint64
	Messages uint64
	Bytes    uint64
	MaxBytes int64
	Deleted  int // number of missing messages between the first and last
	Lost     int // messages that the store reports as lost
	// Quorum is set if a majority of the stream's servers are online, so the stream can accept
	// entries.
	Quorum bool
	// Purgeable is set if archived entries may be purged from the stream.
	Purgeable bool
}

// Fingerprint returns the digest that identifies the ledger's store (SPEC 3).
func (s Status) Fingerprint(ledger events.LedgerID) events.Digest {
	return Fingerprint(ledger, s.Stream, s.Created)
}

// Fingerprint returns the digest of a ledger id, a stream name and the stream's creation time.
func Fingerprint(ledger events.LedgerID, stream string, created time.Time) events.Digest {
	return events.DigestOf(struct {
		V        int             `json:"v"`
		LedgerID events.LedgerID `json:"ledger_id"`
		Stream   string          `json:"stream"`
		Created  events.Instant  `json:"created"`
	}{events.Format, ledger, stream, events.InstantOf(created)})
}
