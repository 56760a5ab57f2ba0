package safeguard

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"unicode/utf8"

	"github.com/effectd/effectd/embedded/internal/marks"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/embedded/trust"
	"github.com/effectd/effectd/events/base/wait"
)

// outsideInterval is the time between two updates of the outside mark.
const outsideInterval = 2 * wait.IdleInterval

// KeepOutsideMark updates the outside mark until ctx is canceled.
func (g *Guard) KeepOutsideMark(ctx context.Context) {
	for wait.For(ctx, wait.UntilTick(outsideInterval)) {
		g.UpdateOutsideMark(ctx)
	}
}

// UpdateOutsideMark copies the anchor's entry to the outside mark, if the log is trusted. If ctx ends
// first, the update continues in the background, so that a file system that hangs cannot block the node.
func (g *Guard) UpdateOutsideMark(ctx context.Context) {
	dir, anchor := g.dir.MarkDir(), g.store.Anchor()
	if g.ledger.Distrusted() != "" || anchor.Seq == 0 {
		return
	}
	done := make(chan error, 1)
	go func() { done <- g.outside.write(g.dir, dir, anchor) }()
	select {
	case err := <-done:
		g.noteOutsideMark(dir, err)
	case <-ctx.Done():
	}
}

// An outsideWriter serializes the writes of the outside mark, and logs when they begin to fail.
type outsideWriter struct {
	mu        sync.Mutex
	isFailing bool
}

func (w *outsideWriter) write(d *site.Directory, dir string, anchor marks.Mark) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	err := writeOutsideMark(d, dir, anchor)
	if err != nil && !w.isFailing {
		d.Options.Logger.Warn("an older copy that is put in the data directory's place may go unnoticed; see effectd doctor", "error", err)
	}
	w.isFailing = err != nil
	return err
}

func writeOutsideMark(d *site.Directory, dir string, anchor marks.Mark) error {
	switch {
	case dir == site.NoMarks:
		return nil
	case dir == "":
		return errors.New("the node has no directory for its mark, because HOME is not set")
	case site.IsWithin(d.Home.Dir(), dir):
		return fmt.Errorf("the node keeps no mark in %s, because that is inside the data directory", dir)
	}
	replaced, err := trust.OutsideFile(d, dir).Advance(marks.OutsideRecord{NodeID: d.Home.NodeID(), Seq: anchor.Seq, SHA256: anchor.SHA256,
		Time: anchor.Time, IsRestored: d.Config.IsRestored()})
	if err != nil {
		return fmt.Errorf("the node cannot write its mark in %s: %w", dir, err)
	}
	if replaced != nil {
		d.Options.Logger.Warn("replaced the outside mark, which could not be compared with the log", "error", replaced)
	}
	return nil
}

// noteOutsideMark records the result of an update for the commands, which may have another user and
// environment. After a failure, the previous directory is still compared.
func (g *Guard) noteOutsideMark(dir string, err error) {
	before, failure := g.Memory(), ""
	switch {
	case err != nil:
		dir, failure = before.Outside, strings.ToValidUTF8(err.Error(), "?")
	case dir == site.NoMarks, !utf8.ValidString(dir): // JSON cannot hold such a path
		dir = ""
	}
	if dir == before.Outside && failure == before.OutsideFailure {
		return
	}
	// A comparison can wait for an unreachable backup, and the disk can be full. The next update tries again.
	if g.mu.TryLock() {
		defer g.mu.Unlock()
		_ = g.saveMemory(func(next *marks.Memory) { next.Outside, next.OutsideFailure = dir, failure })
	}
}
