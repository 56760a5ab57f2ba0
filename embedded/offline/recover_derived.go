package offline

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/atomicfile"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/projector"
	"github.com/effectd/effectd/projector/anchor"
)

// The node's projection and tree are evidence until the recovery has been recorded, so the new ones are
// built beside them. A node can rebuild both, so a recovery does not fail for their sake.
// Without --accept-loss, a recovery keeps an existing projection instead.

func (rec *recovery) startDerived(ctx context.Context) {
	d := rec.node.dir
	dir := filepath.Join(d.Home.Dir(), "derived.new")
	if err := os.RemoveAll(dir); err != nil {
		rec.giveUpDerived(err)
		return
	}
	rec.derived = startDerivedStores(ctx, dir, eventlog.Tip{}, d.Options.Logger)
}

// finishDerived adds the entries that record the recovery, up to the log's end.
func (rec *recovery) finishDerived(ctx context.Context, end anchor.Mark) {
	if rec.derived == nil {
		return
	}
	err := site.ForEachEntry(ctx, rec.log, rec.Last+1, end.Seq, func(s events.Stored) (bool, error) {
		rec.derived.add(s)
		return true, nil
	})
	if err == nil {
		err = rec.derived.finish()
	}
	if err != nil {
		rec.giveUpDerived(err)
	}
}

// installDerived replaces the node's projection and tree, if the new ones were finished.
func (rec *recovery) installDerived() {
	if rec.derived == nil || !rec.derived.isFinished {
		return
	}
	h := rec.node.dir.Home
	replace := func(dir, name string) error {
		if err := projector.Reset(dir, projector.Options{}); err != nil {
			return err
		}
		return os.Rename(filepath.Join(rec.derived.dir, name), dir)
	}
	if err := errors.Join(replace(h.TreeDir(), treeName), replace(h.ProjectionDir(), projectionName), atomicfile.Sync(h.Dir())); err != nil {
		rec.giveUpDerived(err)
	}
}

func (rec *recovery) giveUpDerived(cause error) {
	rec.node.dir.Options.Notice(fmt.Sprintf("warning: the projection was not built, so confirm-place and the first start replay the log: %v", cause))
}
