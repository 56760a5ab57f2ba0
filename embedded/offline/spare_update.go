package offline

import (
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/backupstore"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/base/atomicfile"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/projector"
)

// UpdatedSpare describes a spare after [UpdateSpare].
type UpdatedSpare struct {
	LedgerID string `json:"ledger_id"`
	// Seq, Time and AgeMS describe the last entry.
	Seq   uint64         `json:"seq"`
	Time  events.Instant `json:"time"`
	AgeMS int64          `json:"age_ms"`
	// NewEntries is the number of entries that the call has audited.
	NewEntries uint64 `json:"new_entries"`
	// Rehashed is zero if the call has audited every entry.
	Rehashed Rehashed `json:"rehashed,omitzero"`
}

// UpdateSpare audits a backup's new entries, and applies them to the spare in a data directory that has
// no ledger. [Restore] continues from there. A call that fails or is interrupted changes nothing.
func UpdateSpare(ctx context.Context, opts site.Options, location string) (r UpdatedSpare, err error) {
	opts = site.WithDefaults(opts)
	if err := checkNoLedger(opts.Data); err != nil {
		return r, err
	}
	store, end, err := openExistingBackup(ctx, location)
	if err != nil {
		return r, err
	}
	if err := CheckKeysAreSaved(ctx, location); err != nil {
		return r, err
	}
	s := &spare{spareFiles: spareFiles{dir: home.SpareDir(opts.Data)}, opts: opts}
	if err := atomicfile.MkdirAll(s.dir, 0o700); err != nil {
		return r, err
	}
	defer s.release()
	err = s.load(ctx, store, end)
	if errors.As(err, new(discontinuityError)) {
		return r, fmt.Errorf("%w; if the backup in %s is the right one, delete %s to start again", err, location, s.dir)
	}
	if err != nil {
		return r, err
	}
	// A restore may have ended before the lock was free.
	if err := errors.Join(checkNoLedger(opts.Data), backupstore.CheckListing(ctx, store)); err != nil {
		return r, err
	}
	r, err = s.update(ctx, location, store, end)
	if damage := s.findDamage(); err != nil && damage != nil {
		s.discard(damage)
		return s.update(ctx, location, store, end)
	}
	return r, err
}

// checkNoLedger refuses a directory that has a ledger, or any part of one that is being set up.
func checkNoLedger(data string) error {
	h, err := home.Inspect(data, "")
	if err != nil {
		return fmt.Errorf("%w; a spare needs a directory of its own", err)
	}
	if h.LedgerID() != "" {
		return fmt.Errorf("%s has an unfinished init or restore of ledger %s; a spare needs a directory of its own", data, h.LedgerID())
	}
	return h.CheckVacant()
}

// update audits and applies the backup's new entries, and commits the result.
func (s *spare) update(ctx context.Context, location string, store backupstore.Store, end backupstore.End) (r UpdatedSpare, err error) {
	if s.resume(ctx) == nil {
		s.beginPass(ctx)
	}
	survey, err := newBackupSurvey(s.saved)
	if err != nil {
		return r, err
	}
	p, before := s.pass, s.pass.Last
	err = readAhead(ctx, newBackupEntrySource(store, before), audit.Digest, func(d audit.Digested) error {
		p.audit.Next(d)
		if d.Seq <= before {
			return nil
		}
		s.opts.Progress("spare", d.Seq-before, max(d.Seq, end.Seq)-before)
		return errors.Join(survey.add(d.Stored), p.advance(&d.Stored))
	})
	if err != nil {
		return r, err
	}
	if first := p.audit.FirstFinding(); first != nil {
		return r, fmt.Errorf("the backup fails its audit at entry %d: %s: %s", first.Position.Seq, first.Code, first.Message)
	}
	var rehash Rehash
	if s.saved != nil {
		rehash = s.saved.Rehash
	}
	rehashed, err := RehashBackup(ctx, location, &rehash, before)
	if err != nil {
		return r, err
	}
	checked, err := checkBesideLog(ctx, location, p.audit.State(), rehash.Goal == 0)
	if err != nil {
		return r, err
	}
	if len(checked.MissingPayloads) > 0 {
		s.opts.Notice(DescribeMissingPayloads(checked.MissingPayloads))
	}
	if err := s.checkArchive(ctx, survey); err != nil && ctx.Err() == nil {
		s.opts.Notice(fmt.Sprintf("warning: a restore on this machine would read the archived entries from the backup, because the archive cannot be verified: %v", err))
	}
	at := p.audit.State().Head().Clock.WallTime(p.Time)
	header := spareHeader{Program: site.Program, LedgerID: survey.ledger, Seq: p.Last, SHA256: p.SHA256, Time: p.Time}
	if err := s.save(&savedSpare{header, p.logFacts, survey.events, survey.archiveCheck, rehash}); err != nil {
		return r, fmt.Errorf("save the spare: %w", err)
	}
	return UpdatedSpare{LedgerID: string(survey.ledger), Seq: p.Last, Time: at, AgeMS: max(0, site.Now().Wall.Sub(at).Milliseconds()), NewEntries: p.Last - before,
		Rehashed: rehashed}, nil
}

// checkArchive verifies the new segments and a share of the others, in the location that the log records.
func (s *spare) checkArchive(ctx context.Context, survey *backupSurvey) error {
	if len(survey.segments) == 0 {
		return nil
	}
	check := &survey.archiveCheck
	if err := check.compare(ctx, survey.archive, check.Files); err != nil {
		return err
	}
	for i, segment := range survey.segments {
		// After a failure, every run verifies the segments from this one on.
		if s.isDue(uint64(i)) && segment.Last <= check.Last && archive.Verify(ctx, survey.archive, segment, segment.First) != nil {
			check.Last = segment.First - 1
		}
	}
	_, err := check.verify(ctx, survey.archive, survey.segments, s.opts.Progress)
	return err
}

// beginPass begins at entry 1, in the work directory.
func (s *spare) beginPass(ctx context.Context) {
	dir := subdirectory(filepath.Join(s.workDir(), auditName))
	p := newLogPass(projector.NewScratch(func() (projector.Directory, error) { return dir, os.MkdirAll(dir.Dir(), 0o700) }))
	p.audit.WillSave()
	p.derived = startDerivedStores(ctx, s.workDir(), eventlog.Tip{}, s.opts.Logger)
	s.pass = &p
}

func (s *spare) save(saved *savedSpare) error {
	p := s.pass
	if err := p.derived.finish(); err != nil {
		return err
	}
	progress, err := p.audit.Save()
	if err != nil {
		return err
	}
	if err := p.scratch.Put(savedAuditKey, progress); err != nil {
		return err
	}
	if err := p.scratch.Leave(p.audit.State()); err != nil {
		return err
	}
	text, err := json.Marshal(saved)
	if err != nil {
		return err
	}
	return s.commit(text)
}
