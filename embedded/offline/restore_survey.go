package offline

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/backupstore"
	"github.com/effectd/effectd/embedded/rulesync"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/archive"
)

// A backupSurvey is what a restore learns from a backup's log before it creates anything.
type backupSurvey struct {
	launch    *home.Launch // from the keyring, or nil
	backupEnd events.Digest
	*loggedRules
	logBytes int64 // of all entries, in a stream
	// last and sha256 identify the last entry that a spare has read.
	last         uint64
	sha256       events.Digest
	archiveCheck archiveCheck
}

// newBackupSurvey continues after a spare, which may be nil.
func newBackupSurvey(saved *savedSpare) (*backupSurvey, error) {
	s := &backupSurvey{loggedRules: &loggedRules{contracts: map[rulesync.OperationVersion]events.OperationRegistered{}}, sha256: events.ZeroDigest}
	if saved == nil {
		return s, nil
	}
	s.ledger, s.logBytes, s.last, s.sha256, s.archiveCheck = saved.LedgerID, saved.Facts.LogBytes, saved.Facts.Last, saved.Facts.SHA256, saved.Archive
	for _, event := range saved.Rules {
		if err := s.addEvent(event); err != nil {
			return nil, err
		}
	}
	return s, nil
}

// surveyBackup checks the hash chain of a backup's log, and collects its rules. It decodes only the
// entries that it needs, because the audit decodes them all.
func surveyBackup(ctx context.Context, store backupstore.Store, saved *savedSpare, progress func(done, total uint64)) (*backupSurvey, error) {
	s, err := newBackupSurvey(saved)
	if err != nil {
		return nil, err
	}
	err = s.skim(ctx, store, progress)
	if err == nil || errors.Is(err, backupstore.ErrUnreachable) || ctx.Err() != nil {
		return s, err
	}
	// Only a full read describes the damage.
	if s, err = newBackupSurvey(saved); err != nil {
		return nil, err
	}
	return s, newBackupEntrySource(store, s.last)(ctx, func(e events.Stored) error {
		if e.Seq <= s.last {
			return nil
		}
		s.logBytes += storedEntrySize(e.Seq, e.Body)
		return s.add(e)
	})
}

// verifyArchive returns the first segments of the restored ledger's archive, as far as they are intact,
// and the error of the next one.
func (s *backupSurvey) verifyArchive(ctx context.Context, h *home.Home, opts site.Options) ([]events.Archived, error) {
	c, err := h.LoadConfig()
	if err != nil || c.Archive.Dir == "" {
		return nil, err
	}
	if s.archiveCheck.Last > 0 {
		if err := s.archiveCheck.compare(ctx, c.Archive.Dir, nil); err != nil {
			return nil, err
		}
	}
	return s.archiveCheck.verify(ctx, c.Archive.Dir, s.segments, opts.Progress)
}

var errBrokenChain = errors.New("the entries do not form a chain")

func (s *backupSurvey) skim(ctx context.Context, store backupstore.Store, progress func(done, total uint64)) error {
	log, err := store.LogAfter(ctx, s.last)
	if err != nil {
		return err
	}
	defer log.Close()
	for seq, prev := s.last+1, s.sha256; ctx.Err() == nil; seq++ {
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

// mayChangeRules reports whether an entry names one of the [ruleEvents], be it only in a payload.
func mayChangeRules(body []byte) bool {
	for {
		var found bool
		_, body, found = bytes.Cut(body, []byte(`ype":"`))
		if !found { // "y" is far rarer than a quote
			return false
		}
		name, _, _ := bytes.Cut(body, []byte(`"`))
		if slices.Contains(ruleEvents, events.Type(name)) {
			return true
		}
	}
}
