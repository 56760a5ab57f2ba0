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
	for range questions {
		if out, err = s.readOnce(ctx, from, limit, everything); !errors.Is(err, errSilent) {
			break
		}
	}
	return out, err
}

// readOnce reads from the entry before from, to see that from follows it and
// that "nothing there" is the end of the log and not a log cut short.
func (s *Stream) readOnce(ctx context.Context, from uint64, limit int, everything bool) ([]events.Stored, error) {
	first := from
	if from > 1 {
		first, limit = from-1, limit+1
	}
	msgs, err := s.fetch(ctx, first, limit)
	if err != nil {
		return nil, err
	}
	out, _, err := s.opener.unroll(from, msgs, everything)
	if len(out) > 0 {
		return out, nil // whatever is behind them, the next read begins with it
	}
	if err != nil || from == 1 || len(msgs) == 0 || msgs[0].seq != first {
		return s.readAtLeader(ctx, from, nil)
	}
	// Any further messages follow a gap in the replica that replied.
	return s.readAtLeader(ctx, from, msgs[:1])
}

// replicaLooks is the number of reads at the leader between two reads from the other replicas.
const replicaLooks = 8

// readAtLeader reads what a direct get did not show: the entry at from, or nothing at the
// end of the log. before is the message before from, if that was shown. What should be there
// and is proven not to be is distrusted.
func (s *Stream) readAtLeader(ctx context.Context, from uint64, before []message) ([]events.Stored, error) {
	for n := 1; ; n++ {
		msgs, ends, err := s.shownByLeader(ctx, from, before)
		if ends || err != nil {
			return nil, err
		}
		out, gap, err := s.opener.unroll(from, msgs, false)
		if len(out) > 0 || err != nil {
			return out, err
		}
		if gap == 0 {
			gap = from // the server counts it and does not deliver it
		}
		if s.at.Replicas <= 1 || n == beside.Looks {
			return nil, distrust(gap, "missing")
		}
		if n%replicaLooks == 2 { // the leader's own files may be damaged
			if out := s.readFromReplicas(ctx, from); len(out) > 0 {
				return out, nil
			}
		}
		if !wait.For(ctx, beside.Interval) {
			return nil, ctx.Err()
		}
	}
}

// shownByLeader asks the leader for the entry at from and the one before it. ends: the log
// ends right before from.
func (s *Stream) shownByLeader(ctx context.Context, from uint64, before []message) (msgs []message, ends bool, err error) {
	last, err := s.Last(ctx)
	if err != nil {
		return nil, false, err
	}
	msgs = before
	if from > 1 && len(before) == 0 {
		m, there, err := s.atLeader(ctx, from-1)
		if err != nil || !there {
			return nil, false, err
		}
		msgs = []message{m}
	}
	if last < from { // what came meanwhile is the next read's
		return nil, true, nil
	}
	m, there, err := s.atLeader(ctx, from)
	if there {
		msgs = append(msgs[:len(msgs):len(msgs)], m)
	}
	return msgs, false, err
}

// atLeader gets the message at a sequence as the leader of the stream has it. It asks for
// the next of the subject, because only then is the answer bounded by what the store counts
// as stored.
func (s *Stream) atLeader(ctx context.Context, seq uint64) (m message, there bool, err error) {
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
		return m, false, s.unanswered(ctx, err)
	case err != nil:
		return m, false, s.lost(err)
	}
	return message{found.Sequence, found.Data}, found.Sequence == seq, nil
}

// Seen reads an entry that somebody has seen in the log. It is there, or a *Distrust says
// that it is proven not to be.
func Seen(ctx context.Context, log interface {
	Read(ctx context.Context, from uint64, most int) ([]events.Stored, error)
}, seq uint64) (events.Stored, error) {
	for range questions {
		entries, err := log.Read(ctx, seq, 1)
		if len(entries) > 0 {
			return entries[0], nil
		}
		if err == nil { // the log ends before it: what comes after it can only be read if it is there
			_, err = log.Read(ctx, seq+1, 1)
		}
		if err != nil {
			return events.Stored{}, err
		}
	}
	return events.Stored{}, fmt.Errorf("%w: entry %d is not shown", ErrUnavailable, seq)
}
