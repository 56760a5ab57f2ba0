package embedded

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/archiver"
	"github.com/effectd/effectd/embedded/internal/offline"
	"github.com/effectd/effectd/events/wait"
)

func (n *Node) newArchiver() *archiver.Archiver {
	d := n.dir
	return archiver.New(archiver.Config{Home: d.Home, Settings: d.Config.Archive, Logger: n.logger, Ledger: n.ledger, Log: n.store.log,
		Segments: n.store.segments, Projection: n.store.projection,
		Problems: &n.monitor.Problems, Step: d.Options.Private.Step, Mark: n.store.Mark,
		Signer: n.checkpoints.CurrentSigningKey, AwaitFeedAndBackup: n.awaitFeedAndBackup,
		AwaitPeerBackups: n.awaitPeerBackups,
		ForgottenArchive: n.marks.ForgottenArchive,
		CheckMarks:       n.marks.Check})
}

// feedTimeout is how long the archiver waits for the feed to catch up before reporting that the
// feed is lagging.
const feedTimeout = 10 * time.Second

// awaitFeedAndBackup blocks until the feed and this node's backup contain every entry up to head.
func (n *Node) awaitFeedAndBackup(ctx context.Context, head aggregate.Head) error {
	if n.backup != nil {
		if err := n.backup.Update(ctx); err != nil {
			return fmt.Errorf("the entries have not been backed up yet: %w", err)
		}
	}
	for began := time.Now(); !n.dir.Options.NoFeed; {
		s := n.feed.Status(ctx)
		switch {
		case s.Last >= head.Events:
			return nil
		case time.Since(began) > feedTimeout:
			return fmt.Errorf("the entries have not been published to the feed yet: %s", cmp.Or(s.Reason, "the feed is still catching up"))
		case !wait.For(ctx, 20*time.Millisecond):
			return ctx.Err()
		}
	}
	return nil
}

// ArchivingStopped is the prefix of the error message that archive.run returns when an archiving
// step has failed.
const ArchivingStopped = archiver.Stopped

// IsArchiveForgotten reports whether the owner of a data directory has given up archived entries with
// [ForgetMark]. It returns false if the directory cannot be read.
func IsArchiveForgotten(data string) bool {
	h, err := home.Open(data, "")
	return err == nil && offline.ReadForgottenArchive(h, math.MaxUint64) > 0
}
