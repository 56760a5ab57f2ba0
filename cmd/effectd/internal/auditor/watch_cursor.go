package auditor

import (
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"sync/atomic"

	"github.com/gofrs/flock"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/atomicfile"
	"github.com/effectd/effectd/events/eventlog"
)

// A cursor is the content of the file of --cursor-file. Every event up to its position has been written
// or was excluded by the filter.
type cursor struct {
	LedgerID events.LedgerID `json:"ledger_id"`
	Position events.Position `json:"position"`
	SHA256   events.Digest   `json:"sha256"` // of the position's entry
}

func cursorAt(s *events.Stored, index int) *cursor {
	return &cursor{LedgerID: s.LedgerID, Position: events.Position{Seq: s.Seq, Index: index}, SHA256: s.SHA256}
}

// howToRestart names no later position, because a restore records several, and a wrong choice skips events.
const howToRestart = "move the file away, read again with --from 1, and deduplicate by event.id"

// lockCursor refuses a second reader of one cursor, because each would skip the lines that the other has
// written. The lock has a file of its own, because the cursor is replaced at each write.
func lockCursor(file string) (unlock func(), err error) {
	if file == "" {
		return func() {}, nil
	}
	lock := flock.New(file + ".lock")
	switch isLocked, err := lock.TryLock(); {
	case err != nil:
		return nil, fmt.Errorf("--cursor-file: lock %s: %w", file, err)
	case !isLocked:
		return nil, clierr.Hint(fmt.Errorf("--cursor-file: another watch command is using %s", file), "give each reader its own file")
	}
	return func() { _ = lock.Unlock() }, nil
}

// readCursor returns nil if there is no file. A damaged file is an error, because any guess could skip
// events.
func readCursor(file string) (*cursor, error) {
	if file == "" {
		return nil, nil
	}
	text, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("--cursor-file: %w", err)
	}
	var c cursor
	if json.Unmarshal(text, &c) != nil || c.LedgerID == "" || c.Position.Seq == 0 || len(c.SHA256) != len(events.ZeroDigest) {
		return nil, clierr.Hint(fmt.Errorf("--cursor-file: %s is damaged, or is not a cursor file", file), howToRestart)
	}
	return &c, nil
}

// check verifies that the log, which ends with entry `last`, still has the cursor's entry.
func (c *cursor) check(ctx context.Context, log eventlog.Log, last uint64, file string) error {
	newest, err := eventlog.Seen(ctx, log, last)
	if err != nil {
		return err
	}
	if newest.LedgerID != c.LedgerID {
		return clierr.Hint(fmt.Errorf("--cursor-file: %s belongs to another ledger, %s, and this is ledger %s", file, c.LedgerID, newest.LedgerID),
			"specify another file")
	}
	// If the log is shorter, Seen asks the stream's leader, because `last` may be stale.
	entry, err := eventlog.Seen(ctx, log, c.Position.Seq)
	switch {
	case c.Position.Seq > last && errors.Is(err, eventlog.ErrUntrusted):
		return newRewrittenError(c, file)
	case err != nil:
		return err
	case entry.SHA256 != c.SHA256:
		return newRewrittenError(c, file)
	case c.Position.Index >= len(entry.Events):
		return clierr.Hint(fmt.Errorf("--cursor-file: %s is damaged, because position %s does not exist", file, c.Position), howToRestart)
	}
	return nil
}

func newRewrittenError(c *cursor, file string) error {
	return clierr.Hint(&eventlog.Distrust{Seq: c.Position.Seq, Reason: "the log has no entry with the hash in the cursor file " + file +
		", so events that were read earlier are no longer in it"},
		"if the ledger was restored, %s; otherwise, to find the cause, run: effectd doctor", howToRestart)
}

// A cursorSaver stores the newest cursor in the background, so that many lines share one write to the
// disk. A nil *cursorSaver stores nothing.
type cursorSaver struct {
	newest atomic.Pointer[cursor]
	due    chan struct{}
	done   chan error
}

// startCursorSaver stores the initial cursor, if any. The saver calls `stop` if a later write fails.
func startCursorSaver(e *cli.Env, file string, initial *cursor, stop func()) (*cursorSaver, error) {
	if file == "" {
		return nil, nil
	}
	if initial != nil {
		if err := initial.save(e, file); err != nil {
			return nil, err
		}
	}
	s := &cursorSaver{due: make(chan struct{}, 1), done: make(chan error, 1)}
	go func() {
		defer close(s.done)
		for range s.due {
			if err := s.newest.Load().save(e, file); err != nil {
				s.done <- err
				stop()
				return
			}
		}
	}()
	return s, nil
}

func (s *cursorSaver) advance(c *cursor) {
	if s == nil {
		return
	}
	if old := s.newest.Swap(c); old != nil && *old == *c {
		return
	}
	select {
	case s.due <- struct{}{}:
	default: // the write that is due will store c
	}
}

// close waits until the newest cursor has been stored.
func (s *cursorSaver) close() error {
	if s == nil {
		return nil
	}
	close(s.due)
	return <-s.done
}

// save syncs the output first, so that a power cut cannot keep the cursor and lose its lines.
func (c *cursor) save(e *cli.Env, file string) error {
	if err := e.SyncOutput(); err != nil {
		return fmt.Errorf("sync standard output: %w", err)
	}
	if err := atomicfile.Write(file, append(events.CanonicalOf(c), '\n'), 0o600); err != nil {
		return fmt.Errorf("--cursor-file: %w", err)
	}
	return nil
}
