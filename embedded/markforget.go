package embedded

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/leadership"
	"github.com/effectd/effectd/embedded/internal/marks"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/atomicfile"
)

// ForgetMark asks the node of a data directory to stop requiring its "backup" or its "archive". A
// running node accepts the request within a second, and otherwise the next start does. The returned
// function reports whether the request is still pending.
//
// A mark that can be read is still compared with the log, and a conflict that was found stays.
func ForgetMark(data, mark string) (isPending func() bool, err error) {
	if kind := marks.Kind(mark); kind != marks.Backup && kind != marks.Archive {
		return nil, fmt.Errorf("cannot forget the mark %q: specify backup or archive", mark)
	}
	h, err := home.Open(data, "")
	if err != nil {
		return nil, err
	}
	file := forgetRequestFile(h, marks.Kind(mark))
	return func() bool { return pathExists(file) }, atomicfile.Write(file, nil, 0o600)
}

func forgetRequestFile(h *home.Home, kind marks.Kind) string {
	return filepath.Join(h.Dir(), "forget-"+string(kind))
}

func (d *dataDirectory) forgetRequests() []marks.Kind {
	return slices.DeleteFunc([]marks.Kind{marks.Backup, marks.Archive}, func(k marks.Kind) bool { return !pathExists(forgetRequestFile(d.home, k)) })
}

// acceptForgetRequests moves the operator's requests into the memory, where they take effect.
func (g *markGuard) acceptForgetRequests() error {
	for _, kind := range g.dir.forgetRequests() {
		archived := g.store.projection.State().Head().Archived
		g.mu.Lock()
		err := g.saveMemory(func(next *marks.Memory) {
			forgotten := events.MarkForgotten{Mark: string(kind), Node: g.dir.Name()}
			if kind == marks.Backup {
				forgotten.Location, next.BackupForgotten = cmp.Or(g.dir.config.Backup, next.Backup), true
			} else {
				forgotten.Location, next.ArchiveRead, next.ArchiveForgotten = cmp.Or(g.archive.dir, archived.Dir), false, archived.Last
			}
			if !slices.Contains(next.Unlogged, forgotten) {
				next.Unlogged = append(slices.Clip(next.Unlogged), forgotten)
			}
		})
		g.mu.Unlock()
		if err == nil {
			err = os.Remove(forgetRequestFile(g.dir.home, kind))
		}
		if err != nil {
			return fmt.Errorf("forget the %s: %w", kind, err)
		}
		notifyOnce(g.compareNow)
	}
	return nil
}

// logForgottenMarks records the marks that this node has been told to forget. A node needs its marks
// only to become the leader, so a standby records them then.
func (g *markGuard) logForgottenMarks(ctx context.Context, l *ledger.Ledger) error {
	if !g.hasUnlogged.Load() {
		return nil
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	for len(g.memory.Unlogged) > 0 {
		if err := leadership.AsError(l.Do(ctx, events.SystemActor, aggregate.ForgetMark{Mark: g.memory.Unlogged[0]})); err != nil {
			return err
		}
		if err := g.saveMemory(func(next *marks.Memory) { next.Unlogged = next.Unlogged[1:] }); err != nil {
			return err
		}
	}
	return nil
}

// followForgetRequests accepts and records the requests that reach a node while it is trusted.
func (n *Node) followForgetRequests(ctx context.Context) {
	if len(n.dir.forgetRequests()) == 0 {
		return
	}
	err := n.marks.acceptForgetRequests()
	if l := n.ledger.Writer(); l != nil && n.ledger.HasTakenOver() {
		err = errors.Join(err, n.marks.logForgottenMarks(ctx, l))
	}
	if err != nil && ctx.Err() == nil {
		n.logger.Error("cannot record that a mark was forgotten", "error", err)
	}
}
