package eventlog

import (
	"context"
	"time"

	"github.com/effectd/effectd/events"
)

// Log is the interface implemented by [Stream] and [Memory]. Its methods are safe for concurrent
// use. Returned entries are shared and must not be modified.
type Log interface {
	// Append stores s at sequence number s.Seq, provided that the log's last entry has sequence
	// number s.Seq-1 and digest s.Prev. It returns nil if the log contains the bytes of s at s.Seq,
	// even if they were stored by an earlier call.
	//
	// The errors [ErrConflict], [ErrFull] and [ErrUnavailable] mean that s was not stored. So does
	// [ErrClosed], which is returned only if nothing was sent. A [*Distrust] error means that the
	// previous entry is missing or has a different digest.
	//
	// If the server does not reply, Append resends the same bytes until ctx is done, and then
	// returns [ErrAppendUnknown].
	Append(ctx context.Context, s events.Stored) error

	// Read returns up to `max` consecutive entries, starting at sequence number `from`. If `from`
	// is 0, Read starts at the first entry. If `max` is 0, Read uses a default limit.
	//
	// Read may return fewer entries than are available. However, it returns an empty result only if
	// the stream leader confirms that the log ends before `from`. To read an entry that is known to
	// exist, use [Seen].
	//
	// Read returns a [*Distrust] error if the entry before `from` is missing, or if the log reports
	// that an entry exists but cannot return it.
	Read(ctx context.Context, from uint64, max int) ([]events.Stored, error)

	// Last returns the sequence number of the last entry, or 0 if the log is empty. In a cluster,
	// the result may be stale. Callers that need to know whether they are up to date must rely on
	// the result of Append instead.
	Last(ctx context.Context) (uint64, error)

	// Status returns the log's status without validating it.
	Status(ctx context.Context) (Status, error)

	// Tail calls fn for each entry in order, starting at sequence number `from`, and then continues
	// with new entries as they are committed. The first entry must follow the entry whose digest is
	// `prev`. Pass [events.ZeroDigest] when starting at the beginning of the log, or an empty
	// digest to skip this check.
	//
	// Tail recovers automatically if it loses its connection or its consumer. It always returns a
	// non-nil error: the error from fn, the context's error, [ErrClosed] or a [*Distrust].
	Tail(ctx context.Context, from uint64, prev events.Digest, fn func(events.Stored) error) error

	// Follow delivers every entry from sequence number `from` on, or from the first if `from` is 0.
	// The caller must call [Deliveries.Stop].
	Follow(name string, from uint64) Deliveries
}

// Deliveries delivers log entries in order. Next must not be called concurrently.
type Deliveries interface {
	// Next blocks until an entry is available, and keeps waiting if the connection has to be
	// reestablished. On failure, it returns the context's error, [ErrClosed] or a [*Distrust].
	Next(ctx context.Context) (events.Stored, error)
	// Stop ends the deliveries.
	Stop()
}

// Status describes the current state of a log, as reported by its store.
type Status struct {
	Stream   string
	Created  time.Time
	Replicas int
	FirstSeq uint64 // 0 or 1 in an empty log
	LastSeq  uint64
	Messages uint64
	Bytes    uint64
	MaxBytes int64
	Deleted  int // number of messages missing between FirstSeq and LastSeq
	Lost     int // number of messages that the store reports as lost
	// Quorum is set if a majority of the stream's servers are online, so the stream can accept
	// entries.
	Quorum bool
	// Purgeable is set if archived entries may be purged from the stream.
	Purgeable bool
}

// Fingerprint returns a digest that identifies the stream in which the ledger is stored (see
// specification section 3).
func (s Status) Fingerprint(ledger events.LedgerID) events.Digest {
	return Fingerprint(ledger, s.Stream, s.Created)
}

// Fingerprint returns a digest computed from a ledger ID, a stream name and the stream's creation
// time.
func Fingerprint(ledger events.LedgerID, stream string, created time.Time) events.Digest {
	return events.DigestOf(struct {
		V        int             `json:"v"`
		LedgerID events.LedgerID `json:"ledger_id"`
		Stream   string          `json:"stream"`
		Created  events.Instant  `json:"created"`
	}{events.Format, ledger, stream, events.InstantOf(created)})
}
