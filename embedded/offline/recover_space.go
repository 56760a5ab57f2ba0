package offline

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/backupstore"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/archive"
)

// ErrNoRoom is matched by the error of a recovery that exceeds a size limit or the disk.
var ErrNoRoom = errors.New("the ledger does not fit")

// payloadLimit returns payload_bytes, whose default follows the size of the restored log.
func (rec *recovery) payloadLimit() int64 {
	return rec.node.dir.Config.PayloadLimit(max(rec.logRoom().limit(), rec.audit.State().Head().Limits.LogBytes))
}

// checkPayloadsFit returns an error unless a payload stream with the given limit can hold `bytes`.
func (rec *recovery) checkPayloadsFit(bytes, limit int64) error {
	if bytes < limit { // the server refuses a message that would fill the stream exactly
		return nil
	}
	return fmt.Errorf("%w: its protected payloads need %s, but payload_bytes is %s; set payload_bytes to at least %s in %s",
		ErrNoRoom, formatSize(bytes+1), formatSize(limit), formatSize(withHeadroom(bytes)), rec.node.dir.Home.ConfigFile())
}

// A logRoom is the space that the settings give to a log that is being restored.
type logRoom struct {
	home   *home.Home
	config home.Config // has the log's own limits where the file omits them
	// archived is the archive's location in the log, or empty if nothing was archived.
	archived string
	reserved int64 // for the effects that are open at the log's end
}

// logRoom must be called after the log has been audited.
func (rec *recovery) logRoom() logRoom {
	d, state := rec.node.dir, rec.audit.State()
	return logRoom{d.Home, d.Config.WithDefaultLimits(state.Head().Limits), state.Head().Archived.Dir, ledger.Kept(state)}
}

func (r logRoom) limit() int64 { return int64(r.config.Limits.LogBytes) }

// mayPurge reports whether the restore may find an archive, and leave its entries out of the stream.
func (r logRoom) mayPurge() bool {
	if r.archived == "" || r.config.Archive.Dir == "" {
		return false
	}
	found, _ := archive.HasSegments(r.config.Archive.Dir) // an unreadable archive cannot be verified either
	return found
}

// check returns an error if a stream of the given size exceeds limits.log_bytes.
func (r logRoom) check(bytes int64) error {
	if bytes <= r.limit() {
		return nil
	}
	var cause string
	if r.archived != "" && !r.mayPurge() {
		cause = " without its archive"
	}
	return fmt.Errorf("%w: its log needs %s%s, but limits.log_bytes is %s; set limits.log_bytes to at least %s in %s",
		ErrNoRoom, formatSize(bytes), cause, formatSize(r.limit()), formatSize(withHeadroom(bytes+r.reserved)), r.home.ConfigFile())
}

// checkSurvey refuses a backup that is already known not to fit, which spares the owner its audit.
func checkSurvey(ctx context.Context, h *home.Home, s *backupSurvey, location string, isExternal bool) error {
	c, err := h.LoadConfig()
	if err != nil {
		return err
	}
	room := logRoom{home: h, config: c.WithDefaultLimits(s.limits), archived: s.archive, reserved: s.logBytes / 4}
	if room.mayPurge() {
		return nil
	}
	if err := room.check(s.logBytes); err != nil {
		return err
	}
	if isExternal || c.Compression == home.CompressionS2 || s.logBytes < site.FreeDiskSpace(h.Dir()) {
		return nil
	}
	return newDiskError(h, c, s.logBytes, measureBackupMessages(ctx, c, location))
}

// minFreeDisk is the free space at which a recovery stops writing to the embedded server. That server
// does not answer at all once a write has failed.
const minFreeDisk = 2 << 20

// checkDisk returns an error unless the disk of a directory has room for more bytes.
func checkDisk(dir string, bytes int) error {
	if site.FreeDiskSpace(dir) < int64(bytes)+minFreeDisk {
		return fmt.Errorf("write to %s: %w", dir, syscall.ENOSPC)
	}
	return nil
}

// abandonStore removes the new store after a failure. If a disk was full, it returns an error with the
// space that the recovery needs instead.
func (rec *recovery) abandonStore(ctx context.Context, source entrySource, failure error) error {
	d := rec.node.dir
	const nearlyFull = minFreeDisk + maxUnackedBytes + diskCheckBytes
	isDataFull, isTempFull := site.FreeDiskSpace(d.Home.Dir()) < nearlyFull, site.FreeDiskSpace(os.TempDir()) < nearlyFull
	if err := rec.dirs.abandon(); err != nil || !errors.Is(failure, syscall.ENOSPC) {
		return errors.Join(failure, err)
	}
	var logBytes int64
	_ = source(ctx, func(s events.Stored) error { logBytes += storedEntrySize(s.Seq, s.Body); return nil }) // only for an estimate
	logBytes = max(logBytes, rec.LogBytes)
	if isTempFull && !isDataFull {
		return fmt.Errorf("%w: the disk of %s is full; set TMPDIR to a directory with %s of free space: %w",
			ErrNoRoom, os.TempDir(), formatSize(withHeadroom(logBytes)), failure)
	}
	return newDiskError(d.Home, d.Config, logBytes, measureBackupMessages(ctx, d.Config, rec.backupDir)+measureDir(rec.dirs.current))
}

// newDiskError describes a disk that is too small for a log and the other streams.
func newDiskError(h *home.Home, c home.Config, logBytes, otherBytes int64) error {
	// The projection, and the audit's records before it, take less space than the log.
	derived := logBytes + min(logBytes*3/2, int64(c.FeedBytes))
	restored := logBytes + otherBytes + minFreeDisk + maxUnackedBytes
	return fmt.Errorf("%w: the restore needs up to %s, but the disk of %s has %dMiB free; provide at least %s there, which includes "+
		"the feed, the projection and disk_reserve", ErrNoRoom, formatSize(restored), h.Dir(), site.FreeDiskSpace(h.Dir())>>20,
		formatSize(restored+derived+int64(c.DiskReserve)))
}

// measureBackupMessages returns an upper bound for the space of a backup's payloads and queue. It
// leaves out what it cannot read.
func measureBackupMessages(ctx context.Context, c home.Config, location string) int64 {
	store, err := backupstore.Open(location)
	if err != nil || location == "" {
		return 0
	}
	var payloads, requests int64
	_ = store.Payloads(ctx, func(m archive.Message) error { payloads += storedSize(m.Subject, m.Data); return nil })
	_ = store.Requests(ctx, func(m archive.Message) error { requests += 2 * storedSize(m.Subject, m.Data); return nil }) // as JSON
	return min(payloads, c.PayloadLimit(int64(c.Limits.LogBytes))) + requests
}

// explainServerStorage names the settings for which an external server has refused to provide storage.
func (rec *recovery) explainServerStorage(err error) error {
	const accountExceeded, storageExceeded = 10002, 10047
	refused, isRefusal := errors.AsType[*jetstream.APIError](err)
	if !isRefusal || refused.ErrorCode != accountExceeded && refused.ErrorCode != storageExceeded {
		return err
	}
	c := rec.node.dir.Config
	return fmt.Errorf("%w; each server must be able to reserve limits.log_bytes (%s), payload_bytes (%s), request_bytes (%s) and "+
		"denial_bytes (%s); %s", err, formatSize(rec.uploadLimit()), formatSize(int64(c.PayloadBytes)), formatSize(int64(c.RequestBytes)),
		formatSize(int64(c.DenialBytes)), AccountRemedy)
}

// withHeadroom returns a limit with which a ledger that needs the given size can accept new work.
func withHeadroom(bytes int64) int64 { return bytes + max(bytes/4, 1<<20) }

// formatSize rounds a size up to a value that effectd.yaml accepts.
func formatSize(bytes int64) string {
	const mib, gib = 1 << 20, 1 << 30
	if bytes >= 10*gib || bytes > 0 && bytes%gib == 0 {
		return fmt.Sprint((bytes+gib-1)/gib, "GiB")
	}
	return fmt.Sprint((bytes+mib-1)/mib, "MiB")
}

// measureDir returns the size of the files below a directory that can be read.
func measureDir(dir string) (bytes int64) {
	_ = filepath.WalkDir(dir, func(_ string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if info, err := d.Info(); err == nil {
			bytes += info.Size()
		}
		return nil
	})
	return bytes
}
