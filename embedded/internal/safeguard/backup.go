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
	"github.com/effectd/effectd/aggregate/ledger/sealed"
	"github.com/effectd/effectd/embedded/internal/backupstore"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/objectstore"
)

// A Backup maintains a copy, in another directory, of everything that cannot be rebuilt from the
// ledger's keys and configuration files: the log, the sealed payloads and the queued requests.
//
// An update writes the requests, chooses the end of the log, writes the payloads, and then the log up
// to that end. So a request that leaves the queue during an update appears in the backed-up log, and
// a node that is killed during one leaves no entry without its payload.
//
// The directory can be unmounted, replaced or edited at any time. If a file has changed since this
// node last wrote it, its end is checked before anything is appended, and the rest by upkeep.
type Backup struct {
	dir      string
	interval time.Duration
	keys     Keys
	logger   *slog.Logger
	log      *eventlog.Stream
	js       jetstream.JetStream
	payloads backupstore.PayloadStream
	judge    payloadJudge
	state    func() *aggregate.State
	objects  *objectBackup // nil unless dir is an s3:// URL
	guard    *Guard        // compares the log with its marks

	finalTimeout time.Duration // limits the last update before a shutdown

	writing      sync.Mutex // serializes updates, and guards the state of the files
	logFile      trackedFile
	payloadFile  payloadFile
	requestStamp fileStamp
	queue        queueCopy

	isStartingGeneration atomic.Bool

	upkeepNow                            chan struct{}
	upkeepTurn                           chan struct{} // is full during upkeep, and guards the checks
	logCheck, payloadCheck, requestCheck fileCheck
	encryptedOlder                       map[string]bool // the older generations that have no plain request

	failure       atomic.Pointer[backupFailure] // nil while the backup is up to date
	upkeepFailure atomic.Pointer[backupFailure]
	written       atomic.Pointer[time.Time] // when the backup was last up to date, or the node started
}

// A backupFailure records why the backup cannot be written, and when the failures began.
type backupFailure struct {
	err   error
	since time.Time
}

// continued returns the failure that follows f, which may be nil.
func (f *backupFailure) continued(err error) *backupFailure {
	if f == nil {
		return &backupFailure{err, time.Now()}
	}
	return &backupFailure{err, f.since}
}

// BackupConfig configures a [Backup].
type BackupConfig struct {
	Location     string // a directory or an s3:// URL
	Interval     time.Duration
	Started      time.Time     // the first update is due one interval later
	FinalTimeout time.Duration // limits the last update before a shutdown
	Keys         Keys
}

// Keys maintains the keyring of a [Backup].
type Keys interface {
	// Update is called before entries are written, once the location is known to be this ledger's.
	Update(ctx context.Context)
	HasKeyring() bool
	// LoadPayloadKey returns a key that the keyring has, if there is one.
	LoadPayloadKey() (*sealed.Key, error)
}

// NewBackup returns a backup of the log that g guards. It writes nothing yet.
func NewBackup(g *Guard, c BackupConfig) *Backup {
	b := &Backup{dir: c.Location, interval: c.Interval, finalTimeout: c.FinalTimeout, keys: c.Keys,
		logger: g.dir.Options.Logger, log: g.store.Log, js: g.js, state: g.ledger.State, guard: g,
		payloads: payloadStream{g.js}, upkeepNow: make(chan struct{}, 1), upkeepTurn: make(chan struct{}, 1), encryptedOlder: map[string]bool{},
		judge: payloadJudge{time.Duration(g.dir.Config.PayloadKeep), g.store.Log, g.store.Projection}}
	if objectstore.IsURL(b.dir) {
		b.objects = &objectBackup{PayloadStream: b.payloads, backup: b, ledger: g.ledger, log: b.log, problems: g.problems}
	}
	b.written.Store(&c.Started)
	return b
}

// Run updates the backup periodically until ctx is canceled, and then one last time.
func (b *Backup) Run(ctx context.Context) {
	var upkeep sync.WaitGroup
	defer upkeep.Wait()
	upkeep.Go(func() { b.runUpkeep(ctx) })
	for b.awaitNextWrite(ctx) {
		b.updateAndReport(ctx)
	}
	last, cancel := context.WithTimeout(context.WithoutCancel(ctx), b.finalTimeout)
	defer cancel()
	if b.updateAndReport(last) && (b.objects != nil || b.hasShredNotes()) { // shredded payloads should not outlast the node
		last, cancel := context.WithTimeout(last, b.finalTimeout/3)
		defer cancel()
		_ = b.upkeepAndReport(last) // the next start or the next leader continues
	}
}

// updateAndReport reports whether the update has succeeded.
func (b *Backup) updateAndReport(ctx context.Context) bool {
	err, before := b.update(ctx), b.failure.Load()
	if hasWrittenLog(err) {
		notifyOnce(b.upkeepNow)
	}
	switch {
	case err == nil:
		b.failure.Store(nil)
	case ctx.Err() == nil: // otherwise the node is stopping
		if before == nil {
			b.logger.Error("cannot update the backup", "directory", b.dir, "error", err)
		}
		b.failure.Store(before.continued(err))
	}
	return err == nil
}

// hasWrittenLog reports whether an update with this result has brought the log up to date.
func hasWrittenLog(err error) bool {
	return err == nil || errors.Is(err, backupstore.ErrPayloadsBehind)
}

// Update brings the backup up to date, and waits for the upkeep that is due. It is safe for
// concurrent use.
func (b *Backup) Update(ctx context.Context) error {
	if err := b.update(ctx); err != nil {
		return err
	}
	return b.upkeepAndReport(ctx)
}

func (b *Backup) update(ctx context.Context) error {
	b.writing.Lock()
	defer b.writing.Unlock()
	b.isStartingGeneration.Store(b.IsWriter() && b.endsBeforeGap())
	defer b.isStartingGeneration.Store(false)
	return b.writeGuarded(ctx)
}

func (b *Backup) write(ctx context.Context) error {
	if b.objects != nil {
		return b.objects.write(ctx)
	}
	if err := os.MkdirAll(b.dir, 0o700); err != nil {
		return err
	}
	log := filepath.Join(b.dir, backupstore.LogFile)
	// Check the log file first, because the directory may contain another ledger's backup.
	if !b.logFile.stamp.matches(log) {
		b.logFile.noteChange()
		if _, err := b.checkLogEnd(ctx, log); err != nil {
			return err
		}
	}
	b.keys.Update(ctx)
	if err := b.saveRequests(ctx); err != nil {
		return err
	}
	last, err := b.log.Last(ctx)
	if err != nil {
		return err
	}
	payloadErr := b.appendPayloads(ctx) // a failure must not keep the log from being written
	if err := b.appendLog(ctx, log, last); err != nil {
		return err
	}
	b.logFile.stamp = newFileStamp(log)
	if payloadErr != nil {
		return fmt.Errorf("%w: %w", backupstore.ErrPayloadsBehind, payloadErr)
	}
	return nil
}

// appendLog appends the entries up to `last` that the exported log at path is missing.
func (b *Backup) appendLog(ctx context.Context, path string, last uint64) error {
	file, err := archive.Append(path)
	if err != nil {
		return err
	}
	before, next := file.Last(), file.Next()
	for err == nil && next <= last {
		var entries []events.Stored
		entries, err = b.log.Read(ctx, next, 0)
		if len(entries) == 0 {
			break
		}
		for _, s := range entries[:min(uint64(len(entries)), last-next+1)] {
			if before.Seq > 0 && s.Seq == before.Seq+1 && s.Prev != before.SHA256 {
				return errors.Join(b.foreignBackupError(), file.Close())
			}
			if err = b.noteShreds(ctx, s); err != nil {
				break
			}
			if _, err = file.Write(s.Body); err != nil {
				break
			}
			before, next = s, s.Seq+1
		}
	}
	if err == nil && next <= last {
		err = fmt.Errorf("%w: the server did not return entry %d", eventlog.ErrUnavailable, next)
	}
	return errors.Join(err, file.Close())
}
