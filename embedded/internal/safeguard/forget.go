package safeguard

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/embedded/internal/leadership"
	"github.com/effectd/effectd/embedded/internal/marks"
	"github.com/effectd/effectd/embedded/trust"
	"github.com/effectd/effectd/events"
)

// acceptForgetRequests moves the operator's requests into the memory, where they take effect.
func (g *Guard) acceptForgetRequests() error {
	for _, kind := range trust.ForgetRequests(g.dir) {
		archived := g.store.Projection.State().Head().Archived
		g.mu.Lock()
		err := g.saveMemory(func(next *marks.Memory) {
			forgotten := events.MarkForgotten{Mark: string(kind), Node: g.dir.Name()}
			if kind == marks.Backup {
				forgotten.Location, next.BackupForgotten = cmp.Or(g.dir.Config.Backup, next.Backup), true
			} else {
				forgotten.Location, next.ArchiveRead, next.ArchiveForgotten = cmp.Or(g.sources.Archive.Dir, archived.Dir), false, archived.Last
			}
			if !slices.Contains(next.Unlogged, forgotten) {
				next.Unlogged = append(slices.Clip(next.Unlogged), forgotten)
			}
		})
		g.mu.Unlock()
		if err == nil {
			err = os.Remove(trust.ForgetRequestFile(g.dir.Home, kind))
		}
		if err != nil {
			return fmt.Errorf("forget the %s: %w", kind, err)
		}
		notifyOnce(g.compareNow)
	}
	return nil
}

// LogForgottenMarks records the marks that this node has been told to forget. A node needs its marks
// only to become the leader, so a standby records them then.
func (g *Guard) LogForgottenMarks(ctx context.Context, l *ledger.Ledger) error {
	if len(g.remembered.Load().Unlogged) == 0 {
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
func (g *Guard) followForgetRequests(ctx context.Context) {
	if len(trust.ForgetRequests(g.dir)) == 0 {
		return
	}
	err := g.acceptForgetRequests()
	if l := g.ledger.Writer(); l != nil && g.ledger.HasTakenOver() {
		err = errors.Join(err, g.LogForgottenMarks(ctx, l))
	}
	if err != nil && ctx.Err() == nil {
		g.dir.Options.Logger.Error("cannot record that a mark was forgotten", "error", err)
	}
}

// ForgottenArchive returns the last entry of the part of the archive that an operator has given up,
// or 0. If the archive, which ends at entry `last`, is intact again, nothing is given up any more.
func (g *Guard) ForgottenArchive(isIntact bool, last uint64) uint64 {
	if forgotten := g.remembered.Load().ArchiveForgotten; !isIntact || forgotten == 0 || forgotten != last {
		return forgotten
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.remember(func(next *marks.Memory) { next.ArchiveForgotten = 0 })
	return 0
}
