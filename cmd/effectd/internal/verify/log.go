// Package verify audits a whole log, a signed head or a passport. The audit rules themselves are
// defined in package aggregate/audit. This package feeds the input to those rules and saves the
// audit's progress.
package verify

import (
	"context"
	"errors"
	"io"
	"iter"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/logsource"
	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/base/workers"
	"github.com/effectd/effectd/events/checkpoint"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/projector"
)

// Options configures [Log]. Each field is optional.
type Options struct {
	Head     checkpoint.Head   // a signed head that the log must contain
	Anchor   *embedded.Options // locates the anchor to check the log against
	Resume   *ResumeDir        // saves progress, so that only new entries are checked
	Progress func(done, total uint64)
	// OpenAt opens the same file at an entry, so that a resumed audit need not read the earlier ones.
	OpenAt func(seq uint64) (*archive.Reader, error)
	// CheckEnd makes further checks with the state at the end of a whole log that has no violation.
	CheckEnd func(*aggregate.State) error
	// Rehash follows CheckEnd if there is a Resume. It checks part of the entries that OpenAt has skipped.
	Rehash func(progress *offline.Rehash, skipped uint64) error
}

// An auditRun holds the state of a single audit of a log or file.
type auditRun struct {
	Options
	*logsource.Entries
}

// Log checks every entry and reports violations. If an entry cannot be read, Log returns an
// *eventlog.Distrust along with a report that covers the preceding entries. When the source is a
// file, an undecodable entry counts as a violation and the audit continues.
func Log(ctx context.Context, entries *logsource.Entries, o Options) (r audit.Report, err error) {
	if o.Progress == nil {
		o.Progress = func(uint64, uint64) {}
	}
	s := &auditRun{o, entries}
	a, scratch := s.startOrResumeAudit()
	a.Expect(s.Head)
	skipped := a.Seq()
	if s.File != nil {
		r, err = s.auditFile(ctx, a)
	} else {
		err = s.auditLog(ctx, a)
		r = a.Report()
	}
	if o.CheckEnd != nil && err == nil && r.First == nil && r.Begins == 0 {
		err = o.CheckEnd(a.State())
	}
	if s.Resume == nil {
		return r, errors.Join(err, scratch.Close())
	}
	isWhole := r.First == nil && r.Begins == 0
	if o.Rehash == nil || err != nil || !isWhole {
		return r, errors.Join(err, s.Resume.finishAudit(a, scratch, err == nil && isWhole))
	}
	progress := s.Resume.loadRehash(skipped)
	err = o.Rehash(&progress, skipped)
	if err = errors.Join(err, s.Resume.finishAudit(a, scratch, err == nil)); err != nil {
		return r, err
	}
	return r, s.Resume.saveRehash(a.Seq(), progress)
}

// auditLog audits a log, starting at the last verified entry. If the log now ends before that
// entry, the audit starts at the log's last entry instead.
func (ar *auditRun) auditLog(ctx context.Context, a *audit.Audit) error {
	last, err := ar.Log.Last(ctx)
	if err != nil {
		return err
	}
	err = logsource.ReadPrepared(ctx, ar.Log, max(min(a.Seq(), last), 1), ar.Progress, audit.Digest, func(e audit.Digested) error {
		a.Next(e)
		return ar.storeError(a)
	})
	if err != nil || ar.Anchor == nil {
		return err
	}
	if err := offline.CheckAnchor(ctx, *ar.Anchor, ar.Log); err != nil {
		return MarkError{err}
	}
	if err := offline.CheckMarks(ctx, *ar.Anchor, ar.Log); err != nil {
		return MarkError{err}
	}
	return nil
}

// A MarkError is the failure to match a log whose entries are intact with its anchor or another mark.
type MarkError struct{ error }

func (e MarkError) Unwrap() error { return e.error }

// startOrResumeAudit resumes the saved audit if there is one, and otherwise starts a new audit.
func (ar *auditRun) startOrResumeAudit() (*audit.Audit, *projector.Scratch) {
	if ar.Resume != nil {
		return ar.Resume.startOrResumeAudit()
	}
	a, scratch := audit.New(), home.ScratchStore()
	a.Keep(scratch, aggregate.Resident)
	return a, scratch
}

// storeError returns any error that occurred in the audit's scratch store, annotated with a hint on
// how to fix it.
func (ar *auditRun) storeError(a *audit.Audit) error {
	if err := a.Unread(); err != nil && ar.Resume != nil {
		return clierr.Hint(err, "free up disk space for %s, or delete that directory to verify the log from the beginning", ar.Resume.dir)
	}
	return HintScratchSpace(a.Unread())
}

// HintScratchSpace annotates an error from the scratch store with a hint to provide more temporary
// disk space. It returns nil if err is nil.
func HintScratchSpace(err error) error {
	if err != nil {
		return clierr.Hint(err, "set TMPDIR to a directory with more free space; verification needs at most as much space as "+
			"the log itself")
	}
	return nil
}

func (ar *auditRun) auditFile(ctx context.Context, a *audit.Audit) (audit.Report, error) {
	next := uint64(1)
	if ar.OpenAt != nil && a.Seq() > 0 {
		file, err := ar.OpenAt(a.Seq())
		if err != nil {
			return a.Report(), err
		}
		defer file.Close()
		ar.Entries, next = logsource.FromFile(file), a.Seq()
	}
	for t := range ar.decodedRecords(ctx) {
		body, err := t.body, t.err
		if next == 1 && t.entry.Seq > 1 && a.Seq() == 0 {
			a.Part()
		}
		if err := ar.storeError(a); err != nil {
			return a.Report(), err
		}
		if errors.Is(err, io.EOF) {
			r := a.Report()
			if r.Entries == 0 {
				return r, &eventlog.Distrust{Reason: "the file contains no entries"}
			}
			return r, nil
		}
		if err != nil {
			return a.Report(), err
		}
		switch {
		case errors.Is(t.decodeErr, events.ErrNewer):
			// Stop here, because later entries depend on this one.
			return a.Report(), eventlog.Unread(next, t.decodeErr)
		case t.decodeErr != nil:
			a.Body(body)
		default:
			a.Next(t.entry)
			next = t.entry.Seq
		}
		next++
		ar.Progress(t.done, t.total)
	}
	return audit.Report{}, ctx.Err()
}

// A record is the result of reading and decoding one entry of a file.
type record struct {
	body           []byte
	entry          audit.Digested
	err, decodeErr error // the read error and the decoding error
	done, total    uint64
}

// batchBytes is the size in bytes of the batch that each goroutine decodes.
const batchBytes = 512 << 10

// decodedRecords reads the file and decodes its records in parallel, ahead of the consumer. The
// sequence ends after a read error or when ctx is canceled.
func (ar *auditRun) decodedRecords(ctx context.Context) iter.Seq[record] {
	return func(yield func(record) bool) {
		for part := range workers.InOrder(ar.readBatches, logsource.Batched(record.decode)) {
			for _, t := range part {
				if ctx.Err() != nil || !yield(t) {
					return
				}
			}
		}
	}
}

// readBatches yields the undecoded records of the file, up to and including the first read error.
func (ar *auditRun) readBatches(yield func([]record) bool) {
	var part []record
	for size := 0; ; {
		var t record
		t.body, t.err = ar.File.Body()
		t.done, t.total = ar.File.Progress()
		part = append(part, t)
		size += len(t.body)
		if size < batchBytes && len(part) < 1024 && t.err == nil {
			continue
		}
		if !yield(part) || t.err != nil {
			return
		}
		part, size = nil, 0
	}
}

func (r record) decode() record {
	if r.err == nil {
		var e events.Stored
		e, r.decodeErr = events.Open(r.body)
		r.entry = audit.Digest(e)
	}
	return r
}
