package main

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/checkpoint"
	"github.com/effectd/effectd/events/eventlog"
)

// source says where stored entries are read from: a ledger, as [target] names it, or
// what was once taken of one.
type source struct {
	target
	Backup string `placeholder:"DIR" type:"path" xor:"taken" help:"Read the backup that \"nats backup stream\" made, instead of a ledger."`
	Export string `placeholder:"FILE" type:"path" xor:"taken" help:"Read a file that \"effectd export\" wrote, instead of a ledger."`
}

// entries are what a source holds: a log, or a file.
type entries struct {
	log   eventlog.Log                    // nil for a file
	file  *archive.Reader                 // nil for a log
	again func() (*archive.Reader, error) // opens the file once more
	close func()
	seen  func(context.Context) error // whether a log has what its anchor has seen; nil: nobody knows

	verified *verifiedDir      // where what is verified is kept; nil: nowhere
	signed   checkpoint.Head   // that an audit holds them against; of size 0: none
	anchored *embedded.Options // where the anchor is that an audit holds a log against; nil: nowhere
}

// open opens the source; the caller closes it.
func (s *source) open(e *env) (*entries, error) {
	if s.Backup == "" && s.Export == "" {
		log, closeLog, err := s.openLog(e)
		found := &entries{log: log, close: closeLog}
		if s.NATS == "" {
			found.seen = func(ctx context.Context) error { return embedded.CheckSeen(ctx, embedded.Options{Data: s.Data}, log) }
		}
		return found, err
	}
	file, err := s.openTaken()
	if err != nil {
		return nil, hint(err, "name the file or directory as it was written, whole")
	}
	return &entries{file: file, again: s.openTaken, close: file.Close}, nil
}

func (s *source) openTaken() (*archive.Reader, error) {
	if s.Backup != "" {
		return archive.OpenBackup(s.Backup)
	}
	return archive.Open(s.Export)
}

// each hands out the entries from a sequence on, in order, up to the present end, and
// tells how far it is. From 0 means wherever a file begins. It ends without an error
// when use returns [errEnough]; what cannot be trusted is a *eventlog.Distrust, after
// what is good before it.
func (s *entries) each(ctx context.Context, from uint64, step func(done, total uint64), use func(events.Stored) error) error {
	read := s.eachStored
	if s.file != nil {
		read = s.eachTaken
	}
	if err := read(ctx, from, step, use); !errors.Is(err, errEnough) {
		return err
	}
	return nil
}

// at hands out one entry, if it is there; of 0 the first that there is.
func (s *entries) at(ctx context.Context, seq uint64, use func(events.Stored)) error {
	one := *s
	if s.file != nil {
		var err error
		if one.file, err = s.again(); err != nil {
			return err
		}
		defer one.file.Close()
	}
	return one.each(ctx, seq, func(uint64, uint64) {}, func(found events.Stored) error {
		if found.Seq == seq || seq == 0 {
			use(found)
		}
		return errEnough
	})
}

func (s *entries) eachStored(ctx context.Context, from uint64, step func(done, total uint64), use func(events.Stored) error) error {
	last, err := s.log.Last(ctx)
	if err != nil {
		return err
	}
	for next := max(from, 1); ; {
		found, err := s.log.Read(ctx, next, 0)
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
			return s.ends(ctx, next)
		}
	}
}

// ends checks that a log really ends before an entry, or that more was written since.
func (s *entries) ends(ctx context.Context, next uint64) error {
	_, err := s.log.Read(ctx, next, 1)
	if err == nil && s.seen != nil {
		err = s.seen(ctx)
	}
	return err
}

func (s *entries) eachTaken(ctx context.Context, from uint64, step func(done, total uint64), use func(events.Stored) error) error {
	for first := true; ctx.Err() == nil; first = false {
		stored, err := s.file.Entry()
		switch {
		case errors.Is(err, io.EOF) && first:
			return &eventlog.Distrust{Reason: "there is no entry in it"}
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return err
		case first && from > 0 && stored.Seq > from:
			return &eventlog.Distrust{Seq: from, Reason: fmt.Sprintf("missing: the file begins at entry %d", stored.Seq)}
		}
		if stored.Seq >= from {
			if err := use(stored); err != nil {
				return err
			}
		}
		step(s.file.Progress())
	}
	return ctx.Err()
}
