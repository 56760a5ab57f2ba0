package bench

import (
	"context"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	natsd "github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger/sealed"
	"github.com/effectd/effectd/embedded/natsserver"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/wire"
)

// The tests of this file count what the whole process writes, so they do not run in parallel.

const (
	payloadsPerScan  = 694 // 100,000 a day
	expiredScans     = 13  // more than two blocks of an external server
	expiringBytes    = 2000
	longLivedEvery   = 100
	longLivedPayload = payloadsPerScan*expiredScans/longLivedEvery + 1
)

// An expiringStore has the payloads of several scans, of which one in a hundred is needed for good.
type expiringStore struct {
	*sealed.Store
	t        *testing.T
	dir      string
	storedAt []events.Instant // after the payloads of each scan
}

func newExpiringStore(t *testing.T, dir string, js jetstream.JetStream, c sealed.Config) *expiringStore {
	key := newPayloadKey(t)
	stopOn(t, sealed.Create(t.Context(), js, c, key))
	if c.Embedded != nil {
		c.Embedded.BoundCaches()
	}
	s := &expiringStore{t: t, dir: dir, Store: sealed.New(js, c, func() (*sealed.Key, error) { return key, nil }, slog.New(slog.DiscardHandler))}
	for scan := range expiredScans {
		publishPayloads(t, js, wire.PayloadPrefix, scan*payloadsPerScan, (scan+1)*payloadsPerScan, expiringBytes)
		s.storedAt = append(s.storedAt, events.InstantOf(time.Now()))
	}
	for i := range longLivedPayload {
		s.Hold(wire.PayloadSubject("main", events.DigestBytes(fmt.Append(nil, i*longLivedEvery))))
	}
	return s
}

// tidy scans at a time. No effect refers to the payloads, so they expire after an hour.
func (s *expiringStore) tidy(at events.Instant) int {
	gone, err := s.Tidy(s.t.Context(), time.Hour, func(context.Context) (*aggregate.State, events.Instant, error) { return aggregate.New(), at, nil })
	stopOn(s.t, err)
	return gone
}

// expire runs the scans, and fails if they write more than `most` times the bytes that they remove.
func (s *expiringStore) expire(most float64) {
	before, gone := readProcessIO(s.t, "wchar"), 0
	for _, at := range s.storedAt {
		gone += s.tidy(at.Add(time.Hour))
	}
	ratio := float64(readProcessIO(s.t, "wchar")-before) / float64(gone*expiringBytes)
	s.t.Logf("expiry wrote %.2f times the bytes of %d payloads", ratio, gone)
	if want := payloadsPerScan*expiredScans - longLivedPayload; gone != want || ratio > most {
		s.t.Errorf("removed %d payloads and wrote %.1f times their size, want %d and at most %.1f", gone, ratio, want, most)
	}
}

var payloadSubject = regexp.MustCompile(regexp.QuoteMeta(wire.PayloadPrefix) + `main\.`)

// countOnDisk returns the number of payloads in the server's blocks, whether deleted or not.
func (s *expiringStore) countOnDisk() (n int) {
	_ = filepath.WalkDir(s.dir, func(path string, _ fs.DirEntry, _ error) error {
		if strings.HasSuffix(path, ".blk") && strings.Contains(path, wire.PayloadStream) {
			text, _ := os.ReadFile(path) // the server may have removed it since
			n += len(payloadSubject.FindAllIndex(text, -1))
		}
		return nil
	})
	return n
}

func TestExpiryOnEmbeddedServerWritesLittleAndLeavesNothing(t *testing.T) {
	dir := t.TempDir()
	withStore(t, dir, true, func(server *natsserver.Server, js jetstream.JetStream) {
		s := newExpiringStore(t, dir, js, sealed.Config{Embedded: server})
		s.expire(1)
		if got := s.countOnDisk(); got != longLivedPayload {
			t.Errorf("payloads on the disk = %d, want only the %d that are needed", got, longLivedPayload)
		}
	})
}

func TestExpiryOnExternalServerWritesLittleAndFreesItsBlocks(t *testing.T) {
	dir := t.TempDir()
	// The server compacts when it syncs, by default every two minutes.
	server := testkit.StartNATS(t, &natsd.Options{JetStream: true, StoreDir: dir, SyncInterval: 500 * time.Millisecond})
	js, err := jetstream.New(server.Connect(nats.InProcessServer(server.Server))) // a socket's bytes would count
	stopOn(t, err)
	s := newExpiringStore(t, dir, js, sealed.Config{})
	s.expire(1.5)
	if got := s.countOnDisk(); got <= 2*longLivedPayload {
		t.Fatalf("payloads on the disk = %d, want the deleted ones of the open block too", got)
	}
	for _, step := range []struct {
		after time.Duration
		most  int64
	}{{3 * time.Hour, 10 << 20}, {6 * time.Hour, 1 << 20}} { // an idle stream's block is closed only once
		before := readProcessIO(t, "wchar")
		s.tidy(events.InstantOf(time.Now().Add(step.after)))
		if got := readProcessIO(t, "wchar") - before; got > step.most {
			t.Errorf("the scan after %v wrote %d bytes, want at most %d", step.after, got, step.most)
		}
	}
	for deadline := time.Now().Add(time.Minute); s.countOnDisk() > 2*longLivedPayload; time.Sleep(100 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("payloads on the disk = %d, want at most twice the %d that are needed", s.countOnDisk(), longLivedPayload)
		}
	}
	t.Logf("%d payloads are on the disk, of which %d are needed", s.countOnDisk(), longLivedPayload)
	if got := s.Usage(t.Context()).Count; got != longLivedPayload {
		t.Errorf("payloads in the stream = %d, want %d", got, longLivedPayload)
	}
}
