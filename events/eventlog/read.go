package eventlog

import (
	"context"
	"errors"
	"fmt"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog/beside"
	"github.com/effectd/effectd/events/wait"
	"github.com/effectd/effectd/events/wire"
)

// Read implements [Log].
func (s *Stream) Read(ctx context.Context, from uint64, limit int) (out []events.Stored, err error) {
	from = max(from, 1)
	everything := limit <= 0
	if everything || limit >= fetchMessages {
		limit = fetchMessages - 1
	}
	for range maxReadAttempts {
		if out, err = s.readAnywhere(ctx, from, limit, everything); !errors.Is(err, errGetTimeout) {
			break
		}
	}
	return out, err
}

// readOnce starts reading at the predecessor of the requested entry. This verifies the chain, and
// distinguishes the end of the log from a truncated log.
//
// If mayBePurged is set, it returns errPurged instead of investigating a missing first message.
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
	out, _, err := s.opener.openChain(from, msgs, everything)
	if len(out) > 0 {
		return out, nil // the next read will report any error in later entries
	}
	if err != nil || from == 1 || len(msgs) == 0 || msgs[0].seq != first {
		return s.readAtLeader(ctx, from, nil)
	}
	// The replica that replied has a gap, and any further messages come after that gap.
	return s.readAtLeader(ctx, from, msgs[:1])
}

// replicaReadInterval is the number of failed reads from the stream leader between attempts to read
// from the other replicas.
const replicaReadInterval = 8

// readAtLeader queries the stream leader after a direct get returned nothing usable. It returns the
// requested entry, or no entries at the end of the log. The caller passes the preceding message if
// the direct get returned that message. If the entry is known to be missing, the error is a
// *Distrust.
func (s *Stream) readAtLeader(ctx context.Context, from uint64, before []message) ([]events.Stored, error) {
	for n := 1; ; n++ {
		msgs, ends, err := s.fetchFromLeader(ctx, from, before)
		if ends || err != nil {
			return nil, err
		}
		out, gap, err := s.opener.openChain(from, msgs, false)
		if len(out) > 0 || err != nil {
			return out, err
		}
		if gap == 0 {
			gap = from // the server counts the entry but does not return it
		}
		if s.initial.Replicas <= 1 || n == beside.Looks {
			return nil, distrust(gap, "missing")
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
	if last < from { // entries appended in the meantime are left to the next read
		return nil, true, nil
	}
	m, there, err := s.getFromLeader(ctx, from)
	if there {
		msgs = append(msgs[:len(msgs):len(msgs)], m)
	}
	return msgs, false, err
}

// getFromLeader reads the message at seq from the stream leader. It uses a next-by-subject request,
// which is the only kind that is restricted to committed messages.
func (s *Stream) getFromLeader(ctx context.Context, seq uint64) (m message, there bool, err error) {
	within, cancel := context.WithTimeout(ctx, s.cfg.AckWait)
	defer cancel()
	found, err := beside.AtLeader(within, s.js, s.cfg.stream(), beside.Request{Seq: seq, NextFor: wire.LogSubject})
	var refused *jetstream.APIError
	switch {
	case errors.Is(err, jetstream.ErrMsgNotFound):
		return m, false, nil
	case ctx.Err() != nil:
		return m, false, ctx.Err()
	case errors.As(err, &refused):
		return m, false, s.explainNoReply(ctx, err)
	case err != nil:
		return m, false, s.connectionError(err)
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
		// The log ends before seq. Reading seq+1 makes Read check its predecessor, which proves
		// whether entry seq is missing.
		if err == nil {
			_, err = log.Read(ctx, seq+1, 1)
		}
		if err != nil {
			return events.Stored{}, err
		}
	}
	return events.Stored{}, fmt.Errorf("%w: the server did not return entry %d", ErrUnavailable, seq)
}
