package embedded

import (
	"context"
	"fmt"
	"math"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/archiver"
	"github.com/effectd/effectd/embedded/offline"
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

// feedPatience is how long the archiver waits for a feed that makes no progress.
const feedPatience = 10 * time.Second

// awaitFeedAndBackup blocks until the feed and this node's backup contain every entry up to head.
func (n *Node) awaitFeedAndBackup(ctx context.Context, head aggregate.Head) error {
	if n.backup != nil {
		if err := n.backup.Update(ctx); err != nil {
			return fmt.Errorf("the entries have not been backed up yet: %w", err)
		}
	}
	if n.dir.Options.NoFeed {
		return nil
	}
	if err := n.feed.AwaitEvent(ctx, head.Events, feedPatience); err != nil {
		return fmt.Errorf("the entries have not been published to the feed yet: %w", err)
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
