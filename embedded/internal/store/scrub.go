package store

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/effectd/effectd/dispatcher/spool"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/embedded/trust"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
)

// CheckInterval is how often the stream is checked for configuration changes and lost
// messages.
const CheckInterval = 10 * time.Second

// maxStartupScrubBytes is the size up to which a log is verified in full at startup. A log this
// small can be verified quickly.
const maxStartupScrubBytes = 4 << 20

// WatchStream periodically checks the log's stream. It marks the ledger as untrusted if the
// stream's configuration has been weakened or the stream has silently lost messages.
func (s *Store) WatchStream(ctx context.Context) {
	s.pollForDamage(ctx, CheckInterval, CheckInterval, s.Log.Check)
}

// Scrub periodically rereads the whole log to detect damage. In a cluster, it also checks each
// server's replica. Reads are throttled to leave CPU time for requests.
//
// The first pass begins at startup, because otherwise a node that is restarted every day would
// never scrub its log.
func (s *Store) Scrub(ctx context.Context) {
	var replicas sync.WaitGroup
	defer replicas.Wait()
	replicas.Go(func() { s.watchReplicas(ctx) })
	s.pollForDamage(ctx, 0, s.scrubInterval, func(ctx context.Context) error {
		return s.verifyEntries(ctx, s.ledger.State().Seq(), func(took time.Duration) { wait.For(ctx, 4*took) })
	})
}

// pollForDamage calls check periodically until ctx is canceled or check finds damage.
func (s *Store) pollForDamage(ctx context.Context, first, every time.Duration, check func(context.Context) error) {
	for next := first; wait.For(ctx, next); {
		err := check(ctx)
		if errors.Is(err, eventlog.ErrUntrusted) {
			s.ledger.Fail(err)
			return
		}
		next = every
		if err != nil { // the check could not run, so retry sooner
			next = min(every, CheckInterval)
		}
	}
}

// verifyEntries reads every entry up to sequence `end` to verify the sequence numbers, the hash
// chain and the encoding. It passes the duration of each batch to the callback.
func (s *Store) verifyEntries(ctx context.Context, end uint64, took func(time.Duration)) error {
	for seq := uint64(1); seq <= end && ctx.Err() == nil; {
		seq = max(seq, s.Log.First())
		if seq > end { // archived entries are scrubbed separately
			break
		}
		began := time.Now()
		entries, err := s.credentialLog().Read(ctx, seq, 64)
		if err != nil {
			return err
		}
		if len(entries) == 0 { // a lagging replica may report the end too early
			var found events.Stored
			if found, err = eventlog.Seen(ctx, s.Log, seq); err != nil {
				return err
			}
			entries = []events.Stored{found}
		}
		seq += uint64(len(entries))
		took(time.Since(began))
	}
	return ctx.Err()
}

// WatchFiles returns a check that marks the ledger as untrusted if a file or directory that the node
// writes to has been removed or replaced since this call. Writes to an open file still succeed after
// the file has been removed, but the data is lost when the process exits.
func (s *Store) WatchFiles(d *site.Directory) (check func()) {
	paths := []string{site.AnchorDir(d.Options, d.Home), d.Home.SpoolDir(), filepath.Join(d.Home.SpoolDir(), spool.FileName)}
	if !s.isShared {
		// Glob cannot fail, because the pattern is valid.
		log, _ := filepath.Glob(filepath.Join(d.Home.NATSDir(), "jetstream", "*", "streams", wire.LogStream, "msgs"))
		paths = append(paths, log...)
	}
	places, lock := watchPaths(paths...), watchPaths(filepath.Join(d.Home.Dir(), "lock"))
	return func() {
		path := firstRemovedPath(places)
		if path == "" {
			return
		}
		consequence := trust.ErrRestartNeeded
		if firstRemovedPath(lock) != "" {
			consequence = trust.ErrLockLost
		}
		s.ledger.Fail(fmt.Errorf("%s was removed or replaced while the node was running, so the data that was written to it is lost, and %w", path, consequence))
	}
}

// A watchedPath is a file or directory that a running node writes to.
type watchedPath struct {
	path string
	info os.FileInfo
}

func watchPaths(paths ...string) (all []watchedPath) {
	for _, path := range paths {
		if found, err := os.Stat(path); err == nil {
			all = append(all, watchedPath{path, found})
		}
	}
	return all
}

// firstRemovedPath returns the first path that was removed or replaced, or "" if there is none.
func firstRemovedPath(all []watchedPath) string {
	for _, p := range all {
		if now, err := os.Stat(p.path); os.IsNotExist(err) || err == nil && !os.SameFile(p.info, now) {
			return p.path
		}
	}
	return ""
}
