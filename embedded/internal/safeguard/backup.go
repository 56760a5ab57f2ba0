package safeguard

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/embedded/internal/site"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/objectstore"
	"github.com/effectd/effectd/events/wire"
)

// backupScrubInterval is how often the files of a backup are checked even if they seem unmodified.
const backupScrubInterval = 24 * time.Hour

var errPayloadsUnread = errors.New("cannot read the stream " + wire.PayloadStream)

// wrapPayloadReadError names the stream in an error, which may be nil.
func wrapPayloadReadError(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%w: %w", errPayloadsUnread, err)
}

// A Backup maintains a copy, in another directory, of everything that cannot be rebuilt from the
// ledger's keys and configuration files: the log, the sealed payloads and the queued requests.
//
// The requests are written first, then the log, then the payloads. This order guarantees that a
// request that leaves the queue during a backup appears in the backed-up log, and that the backup
// contains every payload that its log refers to.
//
// The directory can be unmounted, replaced or edited at any time. If a file has changed since this
// node last wrote it, the file is checked before anything is appended to it.
type Backup struct {
	dir           string
	interval      time.Duration
	updateKeyring func(context.Context)
	logger        *slog.Logger
	log           *eventlog.Stream
	js            jetstream.JetStream
	state         func() *aggregate.State
	objects       *objectBackup // nil unless dir is an s3:// URL
	guard         *Guard        // compares the log with its marks

	finalTimeout time.Duration // limits the last update before a shutdown

	writing  sync.Mutex // guards the fields below, except for failure
	scrubbed time.Time  // when the file stamps were last reset, to force a full check

	// These stamps detect outside changes to the backup files. The offsets and sequence numbers
	// below are valid only while the corresponding file still matches its stamp.
	logStamp, payloadStamp, requestStamp fileStamp

	queue      queueCopy
	payloadEnd int64  // the file offset at which to write the next payload
	payloadSeq uint64 // the stream sequence number of the last payload written

	failure atomic.Pointer[backupFailure] // nil while the backup is up to date
	written atomic.Pointer[time.Time]     // when the backup was last up to date, or the node started
}

// A backupFailure records why the backup cannot be written, and when the failures began.
type backupFailure struct {
	err   error
	since time.Time
}

// BackupConfig configures a [Backup].
type BackupConfig struct {
	Location     string // a directory or an s3:// URL
	Interval     time.Duration
	Started      time.Time     // the first update is due one interval later
	FinalTimeout time.Duration // limits the last update before a shutdown
	// UpdateKeyring is called before entries are written, once the location is known to be this ledger's.
	UpdateKeyring func(context.Context)
}

// NewBackup returns a backup of the log that g guards. It writes nothing yet.
func NewBackup(g *Guard, c BackupConfig) *Backup {
	b := &Backup{dir: c.Location, interval: c.Interval, finalTimeout: c.FinalTimeout, updateKeyring: c.UpdateKeyring,
		logger: g.dir.Options.Logger, log: g.store.Log, js: g.js, state: g.ledger.State, guard: g}
	if objectstore.IsURL(b.dir) {
		b.objects = &objectBackup{backup: b, ledger: g.ledger, log: b.log, problems: g.problems}
	}
	b.written.Store(&c.Started)
	return b
}

// Run updates the backup periodically until ctx is canceled, and then one last time.
func (b *Backup) Run(ctx context.Context) {
	for b.awaitNextWrite(ctx) {
		b.updateAndReport(ctx)
	}
	last, cancel := context.WithTimeout(context.WithoutCancel(ctx), b.finalTimeout)
	defer cancel()
	b.updateAndReport(last)
}

func (b *Backup) updateAndReport(ctx context.Context) {
	err, before := b.Update(ctx), b.failure.Load()
	switch {
	case err == nil:
		b.failure.Store(nil)
	case ctx.Err() != nil: // the node is stopping
	case before == nil:
		b.logger.Error("cannot update the backup", "directory", b.dir, "error", err)
		b.failure.Store(&backupFailure{err, time.Now()})
	default:
		b.failure.Store(&backupFailure{err, before.since})
	}
}

// Update brings the backup up to date. It is safe for concurrent use.
func (b *Backup) Update(ctx context.Context) error {
	b.writing.Lock()
	defer b.writing.Unlock()
	return b.writeGuarded(ctx)
}

func (b *Backup) write(ctx context.Context) error {
	if b.objects != nil {
		return b.objects.write(ctx)
	}
	if err := os.MkdirAll(b.dir, 0o700); err != nil {
		return err
	}
	if time.Since(b.scrubbed) >= backupScrubInterval {
		b.logStamp, b.payloadStamp, b.requestStamp, b.scrubbed = fileStamp{}, fileStamp{}, fileStamp{}, time.Now()
	}
	log := filepath.Join(b.dir, site.BackupLogFile)
	// Check the log file first, because the directory may contain another ledger's backup.
	if !b.logStamp.matches(log) {
		if err := b.checkLogFile(ctx, log); err != nil {
			return err
		}
	}
	b.updateKeyring(ctx)
	if err := b.saveRequests(ctx); err != nil {
		return err
	}
	if err := b.appendLog(ctx, log); err != nil {
		return err
	}
	b.logStamp = newFileStamp(log)
	return b.appendPayloads(ctx)
}

// appendLog brings the exported log at path up to date by appending the entries that it is missing.
func (b *Backup) appendLog(ctx context.Context, path string) error {
	file, err := archive.Append(path)
	if err != nil {
		return err
	}
	before, next := file.Last(), file.Next()
	for err == nil {
		var entries []events.Stored
		if entries, err = b.log.Read(ctx, next, 0); len(entries) == 0 {
			break
		}
		for _, s := range entries {
			if before.Seq > 0 && s.Seq == before.Seq+1 && s.Prev != before.SHA256 {
				return errors.Join(b.foreignBackupError(), file.Close())
			}
			if _, err = file.Write(s.Body); err != nil {
				break
			}
			before, next = s, s.Seq+1
		}
	}
	return errors.Join(err, file.Close())
}

// appendPayloads appends the payloads that were added since the last call, without unsealing them.
// A payload that is shredded later stays in the backup.
func (b *Backup) appendPayloads(ctx context.Context) error {
	file := filepath.Join(b.dir, site.BackupPayloadsFile)
	if !b.payloadStamp.matches(file) || b.payloadStamp.info.Size() != b.payloadEnd {
		b.payloadStamp = fileStamp{}
		stream, err := b.js.Stream(ctx, wire.PayloadStream)
		if errors.Is(err, jetstream.ErrStreamNotFound) {
			return nil
		}
		if err != nil {
			return wrapPayloadReadError(err)
		}
		if err := b.checkPayloadFile(file, stream.CachedInfo().State); err != nil {
			return err
		}
		b.payloadStamp = newFileStamp(file)
	}
	for newest := events.InstantOf(time.Now()); ; {
		fresh, err := site.ReadStreamMessages(ctx, b.js, wire.PayloadStream, b.payloadSeq+1)
		if err != nil || len(fresh) == 0 {
			return wrapPayloadReadError(err)
		}
		if b.payloadEnd, err = archive.AppendMessages(file, b.payloadEnd, fresh); err != nil {
			return err
		}
		last := fresh[len(fresh)-1]
		if b.payloadSeq, b.payloadStamp = last.Seq, newFileStamp(file); last.Time >= newest {
			return nil // The backed-up log does not refer to any later payload.
		}
	}
}
