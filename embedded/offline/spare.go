package offline

import (
	"cmp"
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/backupstore"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/projector"
)

// A spare is a [logPass] over a backup that has been saved, so that a restore can continue it
// (invariant M17). A spare that cannot be continued makes a restore slower, and never different.
//
// A run checks the backup's listing for holes, audits the new entries, and verifies the new segments.
// It also rehashes a share of what earlier runs have read: the backup, the archive and its own files.
// A restore reads the backup from the spare's end or from the end of the intact segments, whichever
// is earlier.
type spare struct {
	spareFiles
	opts  site.Options
	saved *savedSpare // nil if there is nothing to continue
	pass  *logPass    // nil until the stores have been opened
	// isEvidence is set if the spare has entries that the backup lacks.
	isEvidence bool
}

// A spareHeader is the part of spare.json that every version can read.
type spareHeader struct {
	Program  string
	LedgerID events.LedgerID
	Seq      uint64
	SHA256   events.Digest
	Time     events.Instant
}

// A savedSpare is the content of spare.json.
type savedSpare struct {
	spareHeader
	Facts   logFacts
	Rules   []events.Raw // see [loggedRules.events]
	Archive archiveCheck
	Rehash  Rehash
}

// savedAuditKey is the key of the saved audit in its own store.
const savedAuditKey = "audit"

// A discontinuityError describes a backup that does not continue a spare.
type discontinuityError struct{ error }

// findSpare returns the spare with which a restore can begin, which may be empty. The caller must
// release it.
func findSpare(ctx context.Context, opts site.Options, location string, isExternal bool) (*spare, error) {
	s := &spare{spareFiles: spareFiles{dir: home.SpareDir(opts.Data), readsAll: true}, opts: opts}
	if !site.PathExists(s.dir) {
		return s, nil
	}
	if err := home.CheckRestorable(opts.Data, isExternal); err != nil {
		return nil, err
	}
	store, end, err := openExistingBackup(ctx, location)
	if err == nil {
		err = s.load(ctx, store, end)
	}
	if errors.As(err, new(discontinuityError)) {
		s.isEvidence = true
		opts.Notice(fmt.Sprintf("warning: %v. Restoring without the spare, which stays in %s until you delete it. Before you "+
			"confirm, check that this is the right backup, and the newest.", err, s.dir))
		return s, nil
	}
	if err != nil {
		s.release()
		return nil, err
	}
	return s, nil
}

// load locks the spare, and sets s.saved if this version can continue it with the backup.
func (s *spare) load(ctx context.Context, store backupstore.Store, end backupstore.End) error {
	if err := s.acquire(); err != nil {
		return err
	}
	if err := os.RemoveAll(s.workDir()); err != nil {
		return err
	}
	text, err := s.read()
	var header spareHeader
	if text != nil && err == nil {
		err = json.Unmarshal(text, &header)
	}
	if err != nil {
		s.discard(err)
	}
	if text == nil || err != nil {
		return nil //nolint:nilerr // the work begins at entry 1
	}
	if err := header.checkContinued(ctx, store, end); err != nil {
		return err
	}
	if header.Program != site.Program {
		s.opts.Notice(fmt.Sprintf("warning: the spare is from %s, and this version cannot resume it. Starting from entry 1.", header.Program))
		return nil
	}
	s.saved = &savedSpare{}
	if err := json.Unmarshal(text, s.saved, json.RejectUnknownMembers(true)); err != nil {
		s.discard(err)
	}
	return nil
}

// checkContinued returns a [discontinuityError] unless the backup has the spare's last entry.
func (h spareHeader) checkContinued(ctx context.Context, store backupstore.Store, end backupstore.End) error {
	if end.LedgerID != h.LedgerID {
		return discontinuityError{fmt.Errorf("the spare belongs to ledger %s, but the backup to ledger %s", h.LedgerID, end.LedgerID)}
	}
	digest, err := store.Digest(ctx, h.Seq)
	if err != nil || digest == h.SHA256 {
		return err
	}
	ahead := "the spare is ahead, so the backup lacks entries that it once had"
	if end.Time > h.Time {
		ahead = "the backup is ahead with another history, as after a restore"
	}
	format := func(at events.Instant) string { return at.Time().UTC().Format(time.RFC3339) }
	return discontinuityError{fmt.Errorf("the backup does not continue the spare: %s; the spare ends at entry %d, of %s, and the backup at entry %d, of %s",
		ahead, h.Seq, format(h.Time), end.Seq, format(end.Time))}
}

// resume opens copies of the saved stores. It returns nil if there is nothing to continue.
func (s *spare) resume(ctx context.Context) *logPass {
	if s.saved == nil {
		return nil
	}
	if err := s.openStores(ctx); err != nil {
		s.discard(err)
	}
	return s.pass
}

func (s *spare) openStores(ctx context.Context) error {
	if err := s.cloneStores(); err != nil {
		return err
	}
	scratch, state, err := projector.OpenScratch(subdirectory(filepath.Join(s.workDir(), auditName)))
	if err != nil {
		return err
	}
	scratch.LimitRecords(auditResident)
	s.pass = &logPass{logFacts: s.saved.Facts, scratch: scratch}
	text, err := scratch.Get(savedAuditKey)
	if err != nil {
		return err
	}
	if s.pass.audit, err = audit.Resume(text, scratch, auditResident, state); err != nil {
		return err
	}
	s.pass.derived = startDerivedStores(ctx, s.workDir(), eventlog.Tip{Seq: s.saved.Seq, SHA256: s.saved.SHA256}, s.opts.Logger)
	return nil
}

// findDamage returns the failure of a saved store after a command has failed. Pebble notices damage only
// when it reads that part.
func (s *spare) findDamage() error {
	if s.saved == nil || s.pass == nil {
		return nil
	}
	err := cmp.Or(s.pass.audit.Unread(), s.pass.derived.failure())
	if errors.Is(err, syscall.ENOSPC) || errors.Is(err, context.Canceled) {
		return nil
	}
	return err
}

// discard gives up the saved work. The committed files stay until a run replaces them.
func (s *spare) discard(cause error) {
	s.opts.Notice(fmt.Sprintf("warning: the spare is damaged: %v. Starting from entry 1.", cause))
	s.closeStores()
	s.saved, s.sums = nil, nil
}

// closeStores ignores errors, because the work directory is emptied before its next use.
func (s *spare) closeStores() {
	if s.pass != nil {
		_ = s.pass.close()
		s.pass = nil
	}
	_ = os.RemoveAll(s.workDir())
}

// retire removes the spare of a ledger that has been restored.
func (s *spare) retire() {
	if s.lock == nil || s.isEvidence {
		return
	}
	s.closeStores()
	if err := os.RemoveAll(s.dir); err != nil {
		s.opts.Notice(fmt.Sprintf("warning: the spare is no longer needed, but could not be removed: %v", err))
	}
}

func (s *spare) release() {
	if s.lock != nil {
		s.closeStores()
		s.unlock()
	}
}
