package eventlog

import (
	"context"
	"errors"
	"fmt"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/eventlog/beside"
	"github.com/effectd/effectd/events/wire"
)

// Read implements [Log].
func (s *Stream) Read(ctx context.Context, from uint64, limit int) (out []events.Stored, err error) {
	from = max(from, 1)
	everything := limit <= 0
	if everything || limit >= maxFetchMessages {
		limit = maxFetchMessages - 1
	}
	for range maxReadAttempts {
		if out, err = s.readFromStreamOrArchive(ctx, from, limit, everything); !errors.Is(err, errGetTimeout) {
			break
		}
	}
	return out, err
}

// readOnce makes a single attempt to read entries, starting at sequence number `from`. It also
// fetches the preceding entry, so that it can verify the hash chain and distinguish the end of the
// log from a truncated log.
//
// If the first message is missing and `mayBePurged` is true, readOnce returns errPurged instead of
// checking with the stream leader.
func (s *Stream) readOnce(ctx context.Context, from uint64, limit int, everything, mayBePurged bool) ([]events.Stored, error) {
	first := from
	if from > 1 {
		first, limit = from-1, limit+1
	}
	msgs, err := s.fetch(ctx, first, limit)
	if err != nil {
		return nil, err
	}
	if mayBePurged && len(msgs) > 0 && msgs[0].seq > first {
		return nil, errPurged
	}
	out, _, err := s.opener.decodeChain(from, msgs, everything)
	if len(out) > 0 {
		return out, nil // the next read will report any error in later entries
	}
	if err != nil || from == 1 || len(msgs) == 0 || msgs[0].seq != first {
		return s.readFromLeader(ctx, from, nil)
	}
	// The replica that replied is missing the requested entry. Keep only the preceding entry,
	// because any other messages come after the gap.
	return s.readFromLeader(ctx, from, msgs[:1])
}

// replicaReadInterval controls how often a failing read falls back to the other replicas. They are
// tried once for every replicaReadInterval failed reads from the stream leader.
const replicaReadInterval = 8

// readFromLeader reads from the stream leader after a direct get has failed to return anything
// usable. It returns the requested entry, or an empty result at the end of the log. If the entry is
// confirmed to be missing, it returns a [*Distrust] error.
//
// If the direct get did return the preceding message, the caller passes that message in `before`.
func (s *Stream) readFromLeader(ctx context.Context, from uint64, before []message) ([]events.Stored, error) {
	for n := 1; ; n++ {
		msgs, ends, err := s.fetchFromLeader(ctx, from, before)
		if ends || err != nil {
			return nil, err
		}
		out, gap, err := s.opener.decodeChain(from, msgs, false)
		if len(out) > 0 || err != nil {
			return out, err
		}
		if gap == 0 {
			gap = from // the server claims to have the entry but does not return it
		}
		if s.initial.Replicas <= 1 || n == beside.Looks {
			return nil, distrustf(gap, "missing")
		}
		if n%replicaReadInterval == 2 { // the leader's own files may be damaged
			if out := s.readFromReplicas(ctx, from); len(out) > 0 {
				return out, nil
			}
		}
		if !wait.For(ctx, beside.Interval) {
			return nil, ctx.Err()
		}
	}
}

// fetchFromLeader reads the requested entry and its predecessor from the stream leader. It also
// reports whether the log ends with that predecessor.
func (s *Stream) fetchFromLeader(ctx context.Context, from uint64, before []message) (msgs []message, ends bool, err error) {
	last, err := s.Last(ctx)
	if err != nil {
		return nil, false, err
	}
	msgs = before
	if from > 1 && len(before) == 0 {
		m, there, err := s.getFromLeader(ctx, from-1)
		if err != nil || !there {
			return nil, false, err
		}
		msgs = []message{m}
	}
	if last < from { // any entries appended in the meantime are returned by the next read
		return nil, true, nil
	}
	m, there, err := s.getFromLeader(ctx, from)
	if there {
		msgs = append(msgs[:len(msgs):len(msgs)], m)
	}
	return msgs, false, err
}

// getFromLeader reads the message with the given sequence number from the stream leader. It uses a
// next-by-subject request, because other kinds of request can return messages that have not been
// committed.
func (s *Stream) getFromLeader(ctx context.Context, seq uint64) (m message, there bool, err error) {
	within, cancel := context.WithTimeout(ctx, s.cfg.AckWait)
	defer cancel()
	found, err := beside.AtLeader(within, s.js, s.cfg.streamName(), beside.Request{Seq: seq, NextFor: wire.LogSubject})
	var refused *jetstream.APIError
	switch {
	case errors.Is(err, jetstream.ErrMsgNotFound):
		return m, false, nil
	case ctx.Err() != nil:
		return m, false, ctx.Err()
	case errors.As(err, &refused):
		return m, false, s.diagnoseNoReply(ctx, err)
	case err != nil:
		return m, false, s.wrapConnectionError(err)
	}
	return message{found.Sequence, found.Data}, found.Sequence == seq, nil
}

// Seen reads an entry that is known to have been in the log. It returns a *Distrust if the entry is
// confirmed to be missing.
func Seen(ctx context.Context, log interface {
	Read(ctx context.Context, from uint64, limit int) ([]events.Stored, error)
}, seq uint64) (events.Stored, error) {
	for range maxReadAttempts {
		entries, err := log.Read(ctx, seq, 1)
		if len(entries) > 0 {
			return entries[0], nil
		}
		// Read reported that the log ends before `seq`. To confirm that the entry is missing, read
		// from seq+1, because Read always checks the entry before the requested one.
		if err == nil {
			_, err = log.Read(ctx, seq+1, 1)
		}
		if err != nil {
			return events.Stored{}, err
		}
	}
	return events.Stored{}, fmt.Errorf("%w: the server did not return entry %d", ErrUnavailable, seq)
}
