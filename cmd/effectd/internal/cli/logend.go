package cli

import (
	"errors"
	"io/fs"

	"github.com/effectd/effectd/aggregate/replay"
	"github.com/effectd/effectd/cmd/effectd/internal/logsource"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/projector"
)

// maxRereadBytes is the size up to which the whole stream is checked for damage, as at a node's start.
const maxRereadBytes = 4 << 20

// A LogEnd is the state after the last entry of a ledger's log.
type LogEnd struct {
	replay.Moment

	env *Env
	log *logsource.Entries
	// lookup is the index of the entries up to `indexed`.
	lookup  replay.Lookup
	indexed uint64
}

// UseLogEnd calls `use` with the end of the log, unless it finds damage. The state comes from the data
// directory's projection if the log has that projection's last entry, and otherwise from a replay.
//
// If `use` fails because a record of the projection is unreadable, it is called again after a replay,
// so it must not have changed anything by then.
func (s *LogSourceFlags) UseLogEnd(e *Env, use func(LogEnd) error) (*eventlog.Distrust, error) {
	log, err := s.openAsAuditor(e)
	if err != nil {
		return nil, err
	}
	defer log.Close()
	end, release, cause := s.continueProjection(e, log)
	if cause == nil {
		err := use(end)
		release()
		if !errors.Is(err, projector.ErrUnread) {
			return nil, err
		}
		cause = projector.ErrUnread
	}
	// The replay reports the first damaged entry itself.
	if !errors.Is(cause, fs.ErrNotExist) && !errors.Is(cause, eventlog.ErrUntrusted) {
		e.Note("note: replaying the whole log, because the projection cannot be used: %s", Sanitize(cause.Error()))
	}
	moments, damage, err := s.foldWholeLog(e, log, replay.New(replay.Point{}), func(*events.Stored) {})
	if damage != nil || err != nil {
		return damage, err
	}
	return nil, use(LogEnd{Moment: moments[0], env: e, log: log, lookup: replay.MemoryIndex{}.Lookup})
}

// continueProjection applies the entries that the projection lacks to a temporary copy of it.
func (s *LogSourceFlags) continueProjection(e *Env, log *logsource.Entries) (_ LogEnd, release func(), _ error) {
	h, err := home.Open(s.Data, "")
	if err != nil {
		return LogEnd{}, nil, err
	}
	start, lookup, scratch, err := projector.OpenCopy(e.Ctx, h.ProjectionDir(), log.Log, func() (projector.Directory, error) { return home.NewScratch() })
	if err != nil {
		return LogEnd{}, nil, err
	}
	release = func() { _ = scratch.Close() } // a later command removes an abandoned copy
	fold, stored := replay.NewFrom(start, replay.Point{}), start.State().Seq()
	fold.Relieve = scratch.Relieve
	if err := foldEntriesAfter(e, log, fold, stored); err != nil {
		release()
		return LogEnd{}, nil, err
	}
	return LogEnd{Moment: fold.Cut()[0], env: e, log: log, lookup: lookup, indexed: stored}, release, nil
}

func foldEntriesAfter(e *Env, log *logsource.Entries, fold *replay.Fold, seq uint64) error {
	status, err := log.Log.Status(e.Ctx)
	if err != nil {
		return err
	}
	from := seq + 1
	if status.Bytes <= maxRereadBytes {
		from = min(from, status.FirstSeq)
	}
	return readEntries(e, log, "replay", from, func(entry *events.Stored) (bool, error) {
		if entry.Seq <= seq {
			return true, nil
		}
		return true, fold.Entry(entry)
	})
}

// EachRevisionEntry calls f for at least the entries that set the users, the policy or the limits.
func (l LogEnd) EachRevisionEntry(f func(*events.Stored)) error {
	found, covered := l.lookup.RevisionEntries(l.State.Head(), l.indexed)
	for _, seq := range found {
		entry, err := eventlog.Seen(l.env.Ctx, l.log.Log, seq)
		if err != nil {
			return err
		}
		f(&entry)
	}
	return readEntries(l.env, l.log, "compare", covered+1, func(entry *events.Stored) (bool, error) {
		f(entry)
		return true, nil
	})
}
