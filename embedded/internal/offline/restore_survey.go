package offline

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"

	"github.com/effectd/effectd/embedded/internal/backupstore"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/archive"
)

// A backupSurvey is what a restore learns from a backup's log before it creates anything.
type backupSurvey struct {
	*loggedRules
	logBytes int64 // of all entries, in a stream
}

func newBackupSurvey() *backupSurvey {
	return &backupSurvey{loggedRules: &loggedRules{contracts: map[operationVersion]events.OperationRegistered{}}}
}

// surveyBackup checks the hash chain of a backup's log, and collects its rules. It decodes only the
// entries that it needs, because the audit decodes them all.
func surveyBackup(ctx context.Context, store backupstore.Store, progress func(done, total uint64)) (*backupSurvey, error) {
	s := newBackupSurvey()
	err := s.skim(ctx, store, progress)
	if err == nil || errors.Is(err, backupstore.ErrUnreachable) || ctx.Err() != nil {
		return s, err
	}
	s = newBackupSurvey() // only a full read describes the damage
	return s, backupstore.Entries(ctx, store, func(e events.Stored) error {
		s.logBytes += storedEntrySize(e.Seq, e.Body)
		return s.add(e)
	})
}

var errBrokenChain = errors.New("the entries do not form a chain")

func (s *backupSurvey) skim(ctx context.Context, store backupstore.Store, progress func(done, total uint64)) error {
	log, err := store.Log(ctx)
	if err != nil {
		return err
	}
	defer log.Close()
	for seq, prev := uint64(1), events.ZeroDigest; ctx.Err() == nil; seq++ {
		body, err := log.Body()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if h := archive.HeaderOf(body); h.Seq != seq || h.Prev != prev || seq > 1 && h.LedgerID != s.ledger {
			return errBrokenChain
		}
		prev = events.DigestBytes(body)
		s.logBytes += storedEntrySize(seq, body)
		done, total := log.Progress()
		progress(done, total)
		// No later entry vouches for the last one, and it has the log's newest format.
		if seq > 1 && done < total && !mayChangeRules(body) {
			continue
		}
		entry, err := events.OpenHashed(body, prev)
		if err == nil {
			err = s.add(entry)
		}
		if err != nil {
			return err
		}
	}
	return ctx.Err()
}

// ruleEvents are the types that [loggedRules.add] reads.
var ruleEvents = []events.Type{events.TypeLedgerOpened, events.TypeLimitsChanged, events.TypeAccessChanged, events.TypePolicyChanged,
	events.TypeOperationRegistered, events.TypeOperationRetired, events.TypeArchived, events.TypeKeyChanged}

// mayChangeRules reports whether an entry names one of the [ruleEvents], be it only in a payload.
func mayChangeRules(body []byte) bool {
	for {
		var found bool
		if _, body, found = bytes.Cut(body, []byte(`ype":"`)); !found { // "y" is far rarer than a quote
			return false
		}
		name, _, _ := bytes.Cut(body, []byte(`"`))
		if slices.Contains(ruleEvents, events.Type(name)) {
			return true
		}
	}
}
