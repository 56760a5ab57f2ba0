package cli

import (
	"errors"
	"fmt"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/cmd/effectd/internal/logsource"
	"github.com/effectd/effectd/cmd/effectd/internal/verify"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
)

// newAudit returns an audit whose memory does not grow with the log.
func newAudit(e *Env) *audit.Audit {
	a, scratch := audit.New(), home.ScratchStore()
	a.Keep(scratch, aggregate.Resident)
	e.AddCleanup(func() error { return errors.Join(a.Unread(), scratch.Close()) })
	return a
}

// auditEntry reports a broken rule as damage.
func auditEntry(a *audit.Audit, entry *events.Stored) error {
	a.Entry(*entry)
	if err := a.Unread(); err != nil {
		return verify.HintScratchSpace(err)
	}
	if f := a.FirstFinding(); f != nil {
		return &eventlog.Distrust{Seq: entry.Seq, Reason: display.Finding(f)}
	}
	return nil
}

// readSoundEntries is like [readEntries] for the whole of a copy. It withholds an entry that breaks
// a rule, or whose hash differs from the one in its successor, so it reads one entry ahead.
func readSoundEntries(e *Env, log *logsource.Entries, use func(*events.Stored) (more bool, err error)) error {
	a := newAudit(e)
	var pending *events.Stored // audited, but not yet confirmed by its successor
	readErr := readEntries(e, log, "replay", 1, func(entry *events.Stored) (bool, error) {
		if confirmed := pending; confirmed != nil {
			pending = nil
			if more, err := use(confirmed); !more || err != nil {
				return false, err
			}
		}
		if err := auditEntry(a, entry); err != nil {
			return false, err
		}
		pending = entry
		return true, nil
	})
	if pending == nil || readErr != nil && !errors.Is(readErr, eventlog.ErrUntrusted) {
		return readErr
	}
	if readErr != nil {
		if err := checkNotContradicted(log, pending); err != nil {
			return err
		}
	}
	more, err := use(pending)
	if err != nil {
		return err
	}
	e.Note("note: no later entry of the copy confirms entry %d; only a signed head can show that the copy is authentic and not cut short", pending.Seq)
	if !more {
		return nil
	}
	return readErr
}

func checkNotContradicted(log *logsource.Entries, entry *events.Stored) error {
	isBroken, err := log.BreaksChainAfter(entry)
	if err != nil || !isBroken {
		return err
	}
	return &eventlog.Distrust{Seq: entry.Seq,
		Reason: fmt.Sprintf("broken hash chain: entry %d does not contain the hash of this entry, so one of the two was altered", entry.Seq+1)}
}
