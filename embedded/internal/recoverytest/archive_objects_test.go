package recoverytest

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/checkpoint"
	"github.com/effectd/effectd/events/testkit/s3test"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

// setObjects makes a bucket contain exactly the given objects.
func setObjects(b *s3test.Bucket, objects map[string][]byte) {
	b.Clear()
	for name, body := range objects {
		b.Set(name, body)
	}
}

// The archive of a history that was given up is kept, and neither hinders nor hides the new one.
func TestArchiveInObjectsKeepsOlderGeneration(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	a, backup, segments := startLedgerWithBuckets(t)
	a.archiveAll()
	a.BackUp()
	olderBackup, olderSegments := backup.Objects(""), segments.Objects("")
	for i := range 3 {
		a.submit("lost", fmt.Sprint(i))
		a.archiveAll()
	}
	a.Stop()
	givenUp := segments.Objects("")

	setObjects(backup, olderBackup)
	setObjects(segments, olderSegments)
	a.Remove("nats", "anchor", "projection", "tree")
	if _, err := offline.RecoverFromBackup(t.Context(), offline.RecoverOptions{Options: a.Opts, AcceptLoss: true}, backup.URL); err != nil {
		t.Fatal(err)
	}
	if _, err := offline.ConfirmPlace(offline.PlaceOptions{Data: a.Dir}, testnode.FoldAndCheck(t, a.exportLog())); err != nil {
		t.Fatal(err)
	}
	setObjects(segments, givenUp)
	a.Start()
	status := a.archiveAll()
	a.Stop()

	now := segments.Objects("")
	for name, body := range givenUp {
		if !bytes.Equal(now[name], body) {
			t.Errorf("%s of the older generation has changed", name)
		}
	}
	newest, err := archive.Newest(segments.URL)
	if err != nil || newest.Last != status.Archived || newest.Generation() == 0 || status.Segments != 2 {
		t.Fatalf("newest manifest = %+v, %v, with %d segments; want the new generation's second segment, which ends at entry %d", newest, err, status.Segments, status.Archived)
	}
	for name := range now {
		if want := fmt.Sprintf("%012d-%012d.g%d.", newest.First, newest.Last, newest.Generation()); givenUp[name] == nil && !strings.Contains(name, want) {
			t.Errorf("the new object is named %s, want its range and generation, %s", name, want)
		}
	}
	if log, err := archive.OpenSegments(segments.URL, []checkpoint.Verifier{loadHeadVerifier(a.Fixture)}); err != nil {
		t.Errorf("opening the archive without the log: %v", err)
	} else {
		log.Close()
	}
	// A lost manifest of the new generation is rebuilt, although the older one has a segment there too.
	segments.Set(slices.Min(slices.Collect(maps.Keys(segments.Objects("m")))), nil)
	a.Start()
	a.OpenTask("later", 1)
	a.archiveAll()
	if err := a.readFirstEffectHistory(); err != nil {
		t.Errorf("reading the oldest segment: %v", err)
	}
}

// A segmentSource publishes segments of one entry each, which has only a header.
type segmentSource struct {
	*testing.T
	key    *checkpoint.Key
	newest events.Archived
}

func newSegmentSource(t *testing.T) *segmentSource {
	secret, err := checkpoint.NewKey(rand.Reader, "L")
	if err != nil {
		t.Fatal(err)
	}
	key, err := checkpoint.ParseKey(secret)
	if err != nil {
		t.Fatal(err)
	}
	return &segmentSource{T: t, key: key, newest: events.Archived{LastSHA256: events.ZeroDigest}}
}

func (s *segmentSource) publish(dir, text string, generation events.Instant) (*archive.Manifest, error) {
	w, err := archive.NewSegment(dir, "L", s.newest)
	if err != nil {
		return nil, err
	}
	defer w.Close()
	w.SetGeneration(generation)
	body := fmt.Appendf(nil, `{"events":[%q],"ledger_id":"L","prev":%q,"seq":%d}`, text, s.newest.LastSHA256, s.newest.Last+1)
	if err := errors.Join(w.Add(body), w.Store(s.Context())); err != nil {
		return nil, err
	}
	return w.Publish(s.key, nil)
}

func (s *segmentSource) extend(dir string, segments int, generation events.Instant) {
	s.Helper()
	for range segments {
		m, err := s.publish(dir, "own", generation)
		if err != nil {
			s.Fatal(err)
		}
		s.newest = m.Event(dir)
	}
}

func (s *segmentSource) wantWhole(dir string) {
	s.Helper()
	count, _, err := archive.Measure(dir, s.newest)
	if err = errors.Join(err, archive.Verify(s.Context(), dir, s.newest, 1)); err != nil || uint64(count) != s.newest.Last {
		s.Fatalf("%s has %d segments, %v, want %d", dir, count, err, s.newest.Last)
	}
	if m, err := archive.Newest(dir); err != nil || m.Event(s.newest.Dir) != s.newest {
		s.Fatalf("the newest manifest in %s = %+v, %v, want that of %+v", dir, m, err, s.newest)
	}
}

// An archive continues after its files have been copied to object storage, and back.
func TestArchiveMovesBetweenDirectoryAndObjects(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	s, dir, bucket := newSegmentSource(t), t.TempDir(), s3test.New(t)
	s.extend(dir, 2, 0)
	files, _ := filepath.Glob(filepath.Join(dir, "*"))
	for _, file := range files {
		body, _ := os.ReadFile(file)
		bucket.Set(filepath.Base(file), body)
	}
	s.wantWhole(bucket.URL)
	for generation := range events.Instant(2) { // each is longer than the first page of a listing
		s.extend(bucket.URL, 18, generation)
	}
	s.wantWhole(bucket.URL)
	for name, body := range bucket.Objects("") {
		if err := os.WriteFile(filepath.Join(dir, name), body, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	s.extend(dir, 1, 1)
	s.wantWhole(dir)
}

// The store ignores the conditions of writes.
func TestSecondWriterToArchiveIsFound(t *testing.T) {
	t.Parallel()
	s, bucket, elsewhere := newSegmentSource(t), s3test.New(t), s3test.New(t)
	theirs, err := s.publish(elsewhere.URL, "theirs", 0)
	if err != nil {
		t.Fatal(err)
	}
	own, err := s.publish(bucket.URL, "own", 0)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := s.publish(bucket.URL, "theirs", 0); !errors.Is(err, os.ErrExist) || len(bucket.Objects("m")) != 1 {
		t.Errorf("the later writer: error = %v with %d manifests, want %v with 1", err, len(bucket.Objects("m")), os.ErrExist)
	}
	for name, body := range elsewhere.Objects("") { // as if both had listed before either wrote
		bucket.Set(name, body)
	}
	if err := archive.RemoveAttempts(bucket.URL, own); err != nil {
		t.Fatal(err)
	}
	for _, m := range []*archive.Manifest{own, theirs} {
		if err := archive.Verify(t.Context(), bucket.URL, m.Event(bucket.URL), 1); err != nil {
			t.Errorf("error = %v, want both writers' segments to be kept", err)
		}
	}
}

// Reading the marks takes the same number of requests, however many objects there are.
func TestStartSendsFewRequestsAtAnyAge(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	a, backup, segments := startLedgerWithBuckets(t)
	a.archiveAll()
	a.Restart()
	stop := func() {
		// The feed is a mark, and costs further requests if it ends at an archived entry.
		testnode.AwaitFeed(t, a.UserClient("auditor"), a.readWholeLog())
		a.Stop()
	}
	countRequests := func() int {
		before := backup.Requests() + segments.Requests()
		var count int
		err := embedded.AssembleForTest(t.Context(), a.Opts, func() { count = backup.Requests() + segments.Requests() })
		if err != nil {
			t.Fatal(err)
		}
		return count - before
	}
	stop()
	young := countRequests()
	a.Start()
	for range 3 {
		a.sendCharges(1)
		a.archiveAll()
	}
	stop()
	// Objects that sort after the newest ones stand for years of history.
	oldestLog, oldestManifest := slices.Max(slices.Collect(maps.Keys(backup.Objects("log/")))), slices.Max(slices.Collect(maps.Keys(segments.Objects("m"))))
	for i := range 3000 {
		backup.Set(fmt.Sprint(oldestLog, i), []byte{})
		segments.Set(fmt.Sprint(oldestManifest, i), []byte{})
		segments.Set(fmt.Sprintf("000000000001-000000000001.g0.%012x.jsonl.zst", i), []byte{})
	}
	if old := countRequests(); old != young || young == 0 || young > 10 {
		t.Errorf("a start sent %d requests for a young ledger and %d for an old one, want the same number, from 1 to 10", young, old)
	}
}
