// Package logsource reads stored entries from a ledger, a backup or an export.
package logsource

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/eventlog"
)

// ErrStop can be returned by a callback to make [Entries.Each] stop early and return nil.
var ErrStop = errors.New("enough")

// A Source specifies where to read entries from: a backup, an export or, by default, a ledger.
type Source struct {
	Ledger connect.Target
	Backup string
	Export string
}

// Entries provides access to the entries of an open [Source]. Exactly one of Log and File is set.
type Entries struct {
	Log  eventlog.Log
	File *archive.Reader

	reopen func() (*archive.Reader, error)
	close  func()
	// checkSeen returns an error if the log ends before the last entry that was recorded in the
	// anchor file. checkSeen is nil if there is no anchor.
	checkSeen func(context.Context) error
}

// FromLog returns an [Entries] that reads from an open log. [Entries.Close] calls closeLog, once.
func FromLog(log eventlog.Log, closeLog func()) *Entries {
	return &Entries{Log: log, close: sync.OnceFunc(closeLog)}
}

// FromFile returns the entries of an open file. The entries can be iterated only once.
func FromFile(file *archive.Reader) *Entries { return &Entries{File: file, close: file.Close} }

// Open opens the source. The caller must close the result.
func (s Source) Open(ctx context.Context) (*Entries, error) {
	if s.Backup != "" || s.Export != "" {
		open := func() (*archive.Reader, error) { return s.openCopy(ctx) }
		file, err := open()
		if err != nil {
			return nil, clierr.Hint(err, "specify a complete, unmodified export file or backup directory")
		}
		return &Entries{File: file, reopen: open, close: file.Close}, nil
	}
	log, closeLog, err := s.Ledger.OpenLog(ctx)
	if err != nil {
		return nil, err
	}
	entries := FromLog(log, closeLog)
	if _, isCopy := log.(offline.LogSnapshot); s.Ledger.NATS == "" && !isCopy {
		entries.checkSeen = func(ctx context.Context) error {
			return offline.CheckSeen(ctx, embedded.Options{Data: s.Ledger.Data}, log)
		}
	}
	return entries, nil
}

// openCopy opens a copy by its content. The field that names it only selects the error for a location
// that has no copy.
func (s Source) openCopy(ctx context.Context) (*archive.Reader, error) {
	location, named := s.Export, Export
	if s.Backup != "" {
		location, named = s.Backup, StreamBackup
	}
	switch cmp.Or(KindOf(location), named) {
	case ContinuousBackup:
		return offline.OpenBackup(ctx, location)
	case StreamBackup:
		return archive.OpenBackup(location, archive.NewSegments(s.Ledger.Archive))
	}
	return archive.Open(location)
}

// Close closes the log or file.
func (es *Entries) Close() { es.close() }

// EachAgain is like [Entries.Each], but reopens a file source, so it can be called repeatedly.
func (es *Entries) EachAgain(ctx context.Context, from uint64, step func(done, total uint64), use func(events.Stored) error) error {
	fresh := *es
	if es.File != nil {
		var err error
		if fresh.File, err = es.reopen(); err != nil {
			return err
		}
		defer fresh.File.Close()
	}
	return fresh.Each(ctx, from, step, use)
}

// Each calls `use` for every entry, from sequence number `from` to the current end of the source,
// and reports progress by calling `step`. If `from` is 0, Each starts at the first entry. If the
// source is damaged, Each delivers the valid entries that precede the damage and then returns an
// [*eventlog.Distrust] error.
func (es *Entries) Each(ctx context.Context, from uint64, step func(done, total uint64), use func(events.Stored) error) error {
	read := es.forEachLogEntry
	if es.File != nil {
		read = es.forEachFileEntry
	}
	if err := read(ctx, from, step, use); !errors.Is(err, ErrStop) {
		return err
	}
	return nil
}

// At calls `use` with the entry at the given sequence number, if that entry exists. Sequence number
// 0 selects the first entry.
func (es *Entries) At(ctx context.Context, seq uint64, use func(events.Stored)) error {
	return es.EachAgain(ctx, seq, func(uint64, uint64) {}, func(found events.Stored) error {
		if found.Seq == seq || seq == 0 {
			use(found)
		}
		return ErrStop
	})
}

// BreaksChainAfter reports whether a file that begins at entry 1 has the successor of an entry, but
// with another hash for it. Either of the two may then have been altered.
func (es *Entries) BreaksChainAfter(e *events.Stored) (bool, error) {
	file, err := es.reopen()
	if err != nil {
		return false, err
	}
	defer file.Close()
	for range e.Seq {
		if _, err := file.Body(); err != nil {
			return false, err
		}
	}
	next, unreadable := file.Entry()
	return unreadable == nil && next.Seq == e.Seq+1 && next.Prev != e.SHA256, nil
}

func (es *Entries) forEachLogEntry(ctx context.Context, from uint64, step func(done, total uint64), use func(events.Stored) error) error {
	last, err := es.Log.Last(ctx)
	if err != nil {
		return err
	}
	for next := max(from, 1); ; {
		found, err := es.Log.Read(ctx, next, 0)
		for _, stored := range found {
			if err := use(stored); err != nil {
				return err
			}
			next = stored.Seq + 1
		}
		if err != nil {
			return err
		}
		step(next-1, max(last, next-1))
		if len(found) == 0 || next > last {
			return es.checkNotTruncated(ctx, next)
		}
	}
}

// checkNotTruncated returns an error if entries that precede sequence number `next` have been
// removed from the end of the log. It is not an error if more entries have been appended.
func (es *Entries) checkNotTruncated(ctx context.Context, next uint64) error {
	_, err := es.Log.Read(ctx, next, 1)
	if err == nil && es.checkSeen != nil {
		err = es.checkSeen(ctx)
	}
	return err
}

func (es *Entries) forEachFileEntry(ctx context.Context, from uint64, step func(done, total uint64), use func(events.Stored) error) error {
	for first := true; ctx.Err() == nil; first = false {
		stored, err := es.File.Entry()
		switch {
		case errors.Is(err, io.EOF) && first:
			return &eventlog.Distrust{Reason: "the file contains no entries"}
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return err
		case first && from > 0 && stored.Seq > from:
			return &eventlog.Distrust{Seq: from, Reason: fmt.Sprintf("the entry is missing, because the file begins at entry %d", stored.Seq)}
		}
		if stored.Seq >= from {
			if err := use(stored); err != nil {
				return err
			}
		}
		step(es.File.Progress())
	}
	return ctx.Err()
}
