package backupstore

import (
	"cmp"
	"context"
	"errors"
	"hash/crc32"
	"sync"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/archive"
)

// ErrPayloadsBehind means that an update has written the log, but not all new payloads.
var ErrPayloadsBehind = errors.New("the log is backed up, but new protected payloads are not")

// A PayloadStream is the stream of sealed payloads that a backup copies. It is safe for concurrent use.
type PayloadStream interface {
	// PayloadState describes the stream. It returns nil if there is none.
	PayloadState(ctx context.Context) (*StreamState, error)
	// NextPayload returns the first payload at or after a sequence number, or nil.
	NextPayload(ctx context.Context, seq uint64) (*archive.Message, error)
	// FindPayload returns the payload with a subject, or nil.
	FindPayload(ctx context.Context, subject string) (*archive.Message, error)
	// DeletedPayloads returns the unused sequence numbers between the first and the last payload.
	DeletedPayloads(ctx context.Context) ([]uint64, error)
}

// A StreamState summarizes a stream.
type StreamState struct {
	Created events.Instant
	// Since is when the stream's history began. It precedes Created if the stream was restored from
	// a snapshot. An older payload belongs to another stream.
	Since                       events.Instant
	Count, Deleted, First, Last uint64
	// Reconnects changes when the server may have restarted, and lost data.
	Reconnects uint64
	// ExpiredUpTo is the ledger time up to which payloads have expired, or 0 if that is unknown.
	ExpiredUpTo events.Instant
}

// continues reports whether nothing suggests that the stream has lost data since an earlier state.
func (s *StreamState) continues(earlier *StreamState) bool {
	return s != nil && earlier != nil && s.Created == earlier.Created && s.Reconnects == earlier.Reconnects && s.Last >= earlier.Last
}

// A Need is what the log shows about a payload.
type Need int

// The needs, in ascending order.
const (
	Unneeded Need = iota // it has expired, was shredded, or belongs to no effect
	Retained             // its effect has finished, but the ledger still keeps it
	Required             // it cannot have been erased, for example because its effect is unfinished
)

// A PayloadID identifies a message of the payload stream. The sequence number alone does not,
// because a restore or a rollback reuses the numbers. The zero value precedes every message.
type PayloadID struct {
	Seq     uint64
	time    events.Instant
	subject uint32 // see [hashSubject]
}

// IDOf returns the identity of a payload.
func IDOf(m *archive.Message) PayloadID { return PayloadID{m.Seq, m.Time, hashSubject(m.Subject)} }

// hashSubject shortens a subject. A collision only causes a needless read.
func hashSubject(subject string) uint32 { return crc32.ChecksumIEEE([]byte(subject)) }

func (id PayloadID) compare(other PayloadID) int {
	return cmp.Or(cmp.Compare(id.Seq, other.Seq), cmp.Compare(id.time, other.time), cmp.Compare(id.subject, other.subject))
}

// CanResumeAfter reports whether a copy that ends with a payload continues at the next sequence
// number. That is not so if the stream has been recreated or rolled back.
func CanResumeAfter(ctx context.Context, stream PayloadStream, s *StreamState, id PayloadID) (bool, error) {
	if id.Seq == 0 || id.Seq > s.Last {
		return id.Seq == 0, nil
	}
	m, err := stream.NextPayload(ctx, id.Seq)
	if m != nil && m.Seq == id.Seq {
		return IDOf(m) == id, nil
	}
	return id.time >= s.Since, err
}

// maxReadAhead limits the payloads that are requested at the same time.
const maxReadAhead = 32

// EachPayload calls `use` for the payloads from sequence number `first` to `last`, in order.
func EachPayload(ctx context.Context, stream PayloadStream, first, last uint64, use func(archive.Message) error) error {
	for width := uint64(1); first <= last; {
		found := make([]*archive.Message, min(width, last-first+1))
		errs := make([]error, len(found))
		var reads sync.WaitGroup
		for i := range found {
			reads.Go(func() { found[i], errs[i] = stream.NextPayload(ctx, first+uint64(i)) })
		}
		reads.Wait()
		width = 0
		for i, m := range found {
			if m == nil || m.Seq > last {
				return errs[i]
			}
			if m.Seq < first { // an earlier read has skipped deleted payloads
				continue
			}
			if err := use(*m); err != nil {
				return err
			}
			first, width = m.Seq+1, min(width+2, maxReadAhead)
		}
	}
	return nil
}
