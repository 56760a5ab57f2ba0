package archiver

import (
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/checkpoint"
	"github.com/effectd/effectd/events/testkit/s3test"
	"github.com/effectd/effectd/events/wire"
)

// A scrubFixture has an archive of three segments in object storage.
type scrubFixture struct {
	*Archiver
	t        *testing.T
	bucket   *s3test.Bucket
	newest   events.Archived
	segments []string // oldest first
}

func newScrubFixture(t *testing.T) *scrubFixture {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	f := &scrubFixture{t: t, bucket: s3test.New(t), newest: events.Archived{LastSHA256: events.ZeroDigest}}
	f.Archiver = New(Config{Settings: home.ArchiveConfig{Dir: f.bucket.URL}, Problems: &monitor.Problems{}})
	secret, err := checkpoint.NewKey(rand.Reader, "L")
	must(err)
	key, err := checkpoint.ParseKey(secret)
	must(err)
	for seq := 1; seq <= 3; seq++ {
		w, err := archive.NewSegment(f.bucket.URL, "L", f.newest)
		must(err)
		must(errors.Join(w.Add(fmt.Appendf(nil, `{"events":["e"],"ledger_id":"L","prev":%q,"seq":%d}`, f.newest.LastSHA256, seq)), w.Store(t.Context())))
		m, err := w.Publish(key, nil)
		must(err)
		w.Close()
		f.newest = m.Event(f.bucket.URL)
	}
	f.segments = slices.Sorted(maps.Keys(f.bucket.Objects("0")))
	return f
}

func (f *scrubFixture) scrub() {
	_, err := f.scrubSegments(f.t.Context(), f.newest, 0)
	f.reportScrub(err)
}

// describeProblems returns the checks that fail, and marks the warnings with "?".
func (f *scrubFixture) describeProblems() string {
	var checks []string
	for _, p := range f.Problems.Current() {
		if p.Warning {
			p.Check += "?"
		}
		checks = append(checks, p.Check)
	}
	return strings.Join(checks, " ")
}

func (f *scrubFixture) want(when, problems string, isDamaged bool) {
	f.t.Helper()
	var s wire.Archive
	f.addFailures(&s)
	if got := f.describeProblems(); got != problems || s.Damaged != isDamaged || (s.Reason == "") != (problems == "") {
		f.t.Errorf("%s: problems = %q and status = %+v, want %q and damaged = %v", when, got, s, problems, isDamaged)
	}
}

func TestScrubWaitsForUnreachableStore(t *testing.T) {
	f := newScrubFixture(t)
	var during string
	reads := map[string]int{}
	f.bucket.Inject(func(method, name string) s3test.Fault {
		if method != http.MethodGet {
			return s3test.None
		}
		reads[name]++
		if name != f.segments[1] || during != "" {
			return s3test.None
		}
		during = f.describeProblems()
		return s3test.Fail
	})
	f.scrub()
	f.bucket.Inject(nil)
	if want := "archive_scrub?"; during != want {
		t.Errorf("during the outage: problems = %q, want %q", during, want)
	}
	if oldest, newest := reads[f.segments[0]], reads[f.segments[2]]; oldest != 1 || newest != 1 {
		t.Errorf("the other segments were read %d and %d times, want once each", oldest, newest)
	}
	f.want("after the outage", "", false)
}

func TestRefusalIsReportedAndClearsNoDamage(t *testing.T) {
	for name, fault := range map[string]s3test.Fault{"denied": s3test.Denied, "cold": s3test.Cold} {
		t.Run(name, func(t *testing.T) {
			f := newScrubFixture(t)
			scrubRefused := func() {
				f.bucket.Inject(func(string, string) s3test.Fault { return fault })
				defer f.bucket.Inject(nil)
				f.scrub()
			}
			scrubRefused()
			f.want("refused", "archive_scrub", false)
			intact := f.bucket.Objects("0")[f.segments[0]]
			f.bucket.Set(f.segments[0], []byte("altered"))
			f.scrub()
			f.want("altered", "archive_content", true)
			scrubRefused()
			f.want("altered and refused", "archive_content archive_scrub", true)
			f.bucket.Set(f.segments[0], intact)
			f.scrub()
			f.want("repaired", "", false)
		})
	}
}
