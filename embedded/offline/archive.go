package offline

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/marks"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/embedded/trust"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/objectstore"
	"github.com/effectd/effectd/events/wire"
)

// DescribeArchive returns the part of an archive's status that can be derived from its files. An
// operator has given up the entries up to `forgotten`. Their loss is not the status's reason, but is
// described separately, so that it hides no other problem.
func DescribeArchive(c home.ArchiveConfig, stream eventlog.Status, newest events.Archived, forgotten uint64) (s wire.Archive, loss string) {
	s = wire.Archive{Enabled: c.Dir != "" && stream.Purgeable, Dir: cmp.Or(c.Dir, newest.Dir), KeepMS: time.Duration(c.Keep).Milliseconds(),
		Archived: newest.Last, FirstSeq: stream.FirstSeq, LastSeq: stream.LastSeq, StreamBytes: int64(stream.Bytes)}
	var err error
	s.Segments, s.Bytes, err = archive.Measure(s.Dir, newest)
	if forgotten > 0 && errors.Is(err, os.ErrNotExist) {
		loss = fmt.Sprintf("some or all of entries 1 to %d are lost, and were given up with forget-mark; keep any export or backup that has them", forgotten)
		err = CheckArchiveFiles(s.Dir, newest, forgotten)
		if forgotten == newest.Last {
			newest = events.Archived{}
		}
	}
	if c.Dir != "" || stream.Purgeable {
		err = cmp.Or(CheckArchivable(c, stream, newest), err)
	}
	if err != nil {
		s.Reason, s.Damaged = err.Error(), IsArchiveDamage(err)
	}
	return s, loss
}

// IsArchiveDamage reports whether err is about a file that a copy of the archive can replace.
func IsArchiveDamage(err error) bool {
	return errors.As(err, new(archive.MissingFileError)) || errors.Is(err, archive.ErrAltered) || errors.Is(err, archive.ErrNotReproducible)
}

// CheckArchiveFiles checks that the files after entry `forgotten` exist, without reading the segments.
func CheckArchiveFiles(dir string, newest events.Archived, forgotten uint64) error {
	if forgotten == 0 {
		_, _, err := archive.Measure(dir, newest)
		return err
	}
	if objectstore.IsURL(dir) {
		return nil // reading every manifest would take too long, and is left to the scrub
	}
	return archive.Walk(dir, newest, forgotten+1, func(m *archive.Manifest) error {
		if site.PathExists(filepath.Join(dir, m.File())) {
			return nil
		}
		return archive.VerifySegment(context.Background(), dir, m) // returns the usual error
	})
}

// ReadForgottenArchive returns the last entry that an operator has given up, or 0. A pending request
// covers the whole archive, which ends at entry `last`.
func ReadForgottenArchive(h *home.Home, last uint64) uint64 {
	if site.PathExists(trust.ForgetRequestFile(h, marks.Archive)) {
		return last
	}
	memory, _ := marks.LoadMemory(h.Dir()) // the node reports a damaged file
	return memory.ArchiveForgotten
}

// ArchiveStatus returns the status of the archive of a node that is not running.
func ArchiveStatus(ctx context.Context, opts site.Options) (s wire.Archive, err error) {
	n, err := openOffline(opts)
	if err != nil {
		return s, err
	}
	defer func() { err = errors.Join(err, n.dir.Release(ctx)) }()
	log, err := n.openLog(ctx)
	if err != nil {
		return s, err
	}
	stream, err := log.Status(ctx)
	if err != nil {
		return s, err
	}
	last, err := eventlog.Seen(ctx, log, stream.LastSeq)
	if err != nil {
		return s, err
	}
	var newest events.Archived
	if stream.Purgeable {
		if newest, err = log.Archived(ctx); err != nil {
			return s, err
		}
	}
	s, loss := DescribeArchive(n.dir.Config.Archive, stream, newest, ReadForgottenArchive(n.dir.Home, newest.Last))
	s.Reason = cmp.Or(s.Reason, loss)
	s.Position = events.Position{Seq: last.Seq, Index: len(last.Events) - 1}
	return s, nil
}

// checkSegments verifies the segments that are needed to read a log from its beginning.
func checkSegments(ctx context.Context, log *eventlog.Stream, c home.Config) error {
	stream, err := log.Status(ctx)
	if err != nil || stream.FirstSeq <= 1 {
		return err
	}
	newest, err := log.Archived(ctx)
	if err != nil {
		return err
	}
	dir := cmp.Or(c.Archive.Dir, newest.Dir)
	err = archive.Walk(dir, newest, 1, func(m *archive.Manifest) error {
		if m.First >= stream.FirstSeq {
			return nil
		}
		return archive.VerifySegment(ctx, dir, m)
	})
	if err != nil {
		return eventlog.ArchiveError(err)
	}
	return nil
}

// CheckArchivable returns an error if archiving is currently not possible. Among other things, it
// checks that the newest manifest exists, in order to detect an archive directory that has been
// unmounted or replaced.
func CheckArchivable(c home.ArchiveConfig, stream eventlog.Status, newest events.Archived) error {
	switch {
	case c.Dir == "":
		return wire.NewError(wire.Unsupported, "no archive is configured on this node; set archive.dir in effectd.yaml, stop "+
			"all nodes, and run effectd archive enable")
	case c.IsWithheld():
		return wire.NewError(wire.Unsupported, "this copied or restored ledger does not write to archive.dir, which may be the original's; to archive, "+
			"run effectd ledger confirm-place --take-backup, which leaves the original alone if it uses neither this backup nor this archive; otherwise, "+home.TakeBackupWarning)
	case !stream.Purgeable:
		return wire.NewError(wire.Unsupported, "archiving has not been enabled for this ledger; stop all nodes and run effectd archive enable")
	}
	if objectstore.IsURL(c.Dir) {
		if newest.Last == 0 {
			return site.CheckBucket(c.Dir)
		}
		return archive.Walk(c.Dir, newest, newest.Last, func(*archive.Manifest) error { return nil })
	}
	info, err := os.Stat(c.Dir)
	if err == nil && !info.IsDir() {
		err = fmt.Errorf("%s is not a directory", c.Dir)
	}
	if err != nil {
		next := "mount or create the directory"
		if newest.Last > 0 {
			next = "mount the directory, or restore it from a copy"
		}
		return fmt.Errorf("the archive directory is unavailable: %w; %s", err, next)
	}
	return archive.Walk(c.Dir, newest, newest.Last, func(*archive.Manifest) error { return nil })
}
