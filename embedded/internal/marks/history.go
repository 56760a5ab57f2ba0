package marks

import (
	"context"
	"errors"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
)

// Stream is the [History] of a log on a NATS server.
type Stream struct {
	Log eventlog.Log
	// Known is the head of a state that was folded from some version of the log. It is optional,
	// and saves searching the log for a gap that the state already contains.
	Known aggregate.Head
}

// Digest implements [History]. The stream's leader confirms that an entry is missing.
func (s Stream) Digest(ctx context.Context, m Mark) (events.Digest, uint64, error) {
	last, err := s.Log.Last(ctx)
	if err == nil && last < m.Seq {
		// A mark of an older generation causes no distrust, so its absence needs no confirmation.
		if older, err := s.HasGapAfter(ctx, m.Time); older || err != nil {
			return "", last, err
		}
	}
	if err != nil {
		return "", 0, err
	}
	found, err := eventlog.Seen(ctx, s.Log, m.Seq)
	switch {
	case errors.Is(err, eventlog.ErrArchive):
		return m.SHA256, 0, nil
	case err == nil && m.Kind == Backup && found.Time == m.Time:
		// Two histories do not reach an entry at the same instant, so a different digest means
		// that the backup's last line is damaged. Writing the backup reports that.
		return m.SHA256, 0, nil
	case !errors.Is(err, eventlog.ErrUntrusted) || errors.Is(err, events.ErrNewer):
		return found.SHA256, 0, err
	}
	if last, err = s.Log.Last(ctx); err != nil || last < m.Seq {
		return "", last, err
	}
	// The log is damaged, unless it has grown since the entry was found to be missing.
	found, err = eventlog.Seen(ctx, s.Log, m.Seq)
	return found.SHA256, 0, err
}

// searchBatch is the number of entries that [Stream.HasGapAfter] reads at a time.
const searchBatch = 64

// HasGapAfter implements [History]. It searches backwards, and stops at the given time.
func (s Stream) HasGapAfter(ctx context.Context, at events.Instant) (bool, error) {
	var searched uint64 // the entries up to this one contain no later gap
	end, err := s.Log.Last(ctx)
	if err == nil && s.Known.Seq > 0 && s.Known.Seq <= end {
		sha, _, err := s.Digest(ctx, Mark{Seq: s.Known.Seq, SHA256: s.Known.SHA256})
		if err != nil {
			return false, err
		}
		if sha == s.Known.SHA256 {
			searched = s.Known.Seq
			if s.Known.Generation() > at {
				return true, nil
			}
		}
	}
	for err == nil && end > searched {
		from, isOlder := max(searched, end-min(end, searchBatch))+1, false
		for seq := from; seq <= end; {
			entries, err := s.Log.Read(ctx, seq, int(end-seq+1))
			if err == nil && len(entries) == 0 { // a lagging replica may report the end too early
				entries = make([]events.Stored, 1)
				entries[0], err = eventlog.Seen(ctx, s.Log, seq)
			}
			if err != nil {
				return false, err
			}
			for i := range entries {
				if e := &entries[i]; e.Time <= at {
					isOlder = true
				} else if startsGeneration(e) {
					return true, nil
				}
			}
			seq += uint64(len(entries))
		}
		if isOlder {
			break
		}
		end = from - 1
	}
	return false, err
}

func startsGeneration(e *events.Stored) bool {
	for i := range e.Events {
		if d, ok := e.Events[i].Data.(events.LedgerRecovered); ok && d.HistoryMissing {
			return true
		}
	}
	return false
}

// Copy is the [History] of a log that has been read once, from its first entry.
type Copy struct {
	Head aggregate.Head
	// Digests contains the digest of every entry of the copy at which there is a mark.
	Digests map[uint64]events.Digest
}

// Digest implements [History].
func (c Copy) Digest(_ context.Context, m Mark) (events.Digest, uint64, error) {
	return c.Digests[m.Seq], c.Head.Seq, nil
}

// HasGapAfter implements [History].
func (c Copy) HasGapAfter(_ context.Context, at events.Instant) (bool, error) {
	return c.Head.Generation() > at, nil
}
