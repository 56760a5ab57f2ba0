package feed

import (
	"fmt"
	"io"
	"slices"
	"testing"

	"github.com/effectd/effectd/events"
)

// The feed does not read cached entries from the log again, but it still publishes entries that are
// not cached (invariant F5).
func TestCachedEntriesAreNotRead(t *testing.T) {
	s := newFixture(t)
	s.cfg.Wait = testTimeout // a timeout would cause a resync, which reads the log
	f, stop := s.startFeed()
	for range 5 {
		s.appendEntries(1, 40, 1, 1, 100)
		s.awaitCaughtUp(f)
	}
	if n := s.read.Load(); n != 0 {
		t.Errorf("the log was read %d times", n)
	}
	stop()
	s.appendEntries(slices.Repeat([]int{1}, 500)...)
	f, _ = s.startFeed()
	s.awaitCaughtUp(f)
}

// Every event is published exactly once, regardless of the size of its entry and even if the feed
// restarts (invariant F1). After the restart, the feed publishes through the client library, as it
// would with an external NATS server.
func TestEveryEventIsPublishedOnce(t *testing.T) {
	s := newFixture(t)
	s.appendEntries(1, 3, 256)
	f, stop := s.startFeed()
	first := s.awaitCaughtUp(f)
	s.appendEntries(1, 1, 256, 256, 2)
	s.awaitCaughtUp(f)
	stop()
	s.cfg.Frames = nil
	s.appendEntries(5, 300)
	f, _ = s.startFeed()
	s.awaitCaughtUp(f)
	s.appendEntries(1, 256, 2)
	if now := s.awaitCaughtUp(f); now.Epoch != first.Epoch || now.First != 1 {
		t.Errorf("first %+v, then %+v", first, now)
	}
}

// The feed finds the position to resume from even if each read of the log returns only a few
// entries (invariant F2).
func TestResumeWorksWithSmallReads(t *testing.T) {
	s := newFixture(t)
	s.limit = 3
	s.appendEntries(1, 3, 2)
	f, stop := s.startFeed()
	epoch := s.awaitCaughtUp(f).Epoch
	stop()
	s.appendEntries(slices.Repeat([]int{2, 1}, entriesPerRead)...)
	f, _ = s.startFeed()
	if now := s.awaitCaughtUp(f); now.Epoch != epoch {
		t.Errorf("epoch %q, then %q", epoch, now.Epoch)
	}
}

// The retry delay is reset whenever the feed makes progress (invariant F4).
func TestBackoffResetsAfterProgress(t *testing.T) {
	s := newFixture(t)
	frames := s.cfg.Frames
	opened := 0
	s.cfg.Frames = func() (io.WriteCloser, error) {
		opened++
		w, err := frames()
		return &oneShotConn{WriteCloser: w}, err
	}
	f, stop := s.startFeed()
	for range 12 { // every second write breaks the connection
		s.appendEntries(1)
		s.awaitCaughtUp(f)
	}
	stop()
	if opened < 6 || f.backoff > 2*minBackoff {
		t.Errorf("%d connections, backoff %v", opened, f.backoff)
	}
}

// oneShotConn is a connection that fails after one write.
type oneShotConn struct {
	io.WriteCloser
	written bool
}

func (c *oneShotConn) Write(b []byte) (int, error) {
	if c.written {
		return 0, io.ErrClosedPipe
	}
	c.written = true
	return c.WriteCloser.Write(b)
}

// When the stream reaches its size limit, the oldest messages are dropped and the remaining
// messages are unchanged.
func TestSizeLimitDropsOldestMessages(t *testing.T) {
	s := newFixture(t)
	s.cfg.MaxBytes = 1 << 20
	f, stop := s.startFeed()
	for range 10 {
		s.appendEntries(256)
	}
	if now := s.awaitCaughtUp(f); now.First < 1000 {
		t.Errorf("%+v: want the oldest dropped", now)
	}
	stop()
	s.cfg.MaxBytes = 256 << 10
	s.appendEntries(3)
	f, _ = s.startFeed()
	if now := s.awaitCaughtUp(f); now.First < 2000 {
		t.Errorf("%+v: want the configured limit to apply", now)
	}
}

func TestHeaderValuesArePercentEncoded(t *testing.T) {
	for in, want := range map[string]string{"a": "a", "a b": "a%20b", "%\"\r\n": "%25%22%0D%0A", "é": "%C3%A9"} {
		if got := percentEncode(in); got != want {
			t.Errorf("%q becomes %q, want %q", in, got, want)
		}
	}
}

func TestTraceCacheKeepsOnlyRecentValidTraces(t *testing.T) {
	var known Traces
	const parent = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"
	of := func(causal string) string {
		return known.lookupTraceparent(&events.Event{Tenant: "main", RunID: "r", CausalID: events.CausalID(causal)})
	}
	known.note("main", "r", "bad", "x\r\nEffectd-Position: 1.0")
	known.note("main", "r", "", parent)
	known.note("main", "r", "first", parent)
	if of("") != "" || of("bad") != "" || of("first") != parent {
		t.Errorf("%q %q", of("bad"), of("first"))
	}
	for n := range maxTraces {
		known.note("main", "r", events.CausalID(fmt.Sprint(n)), parent)
	}
	if of("first") != "" || of("0") != parent || len(known.byStep) != maxTraces {
		t.Errorf("%q %q, %d traces", of("first"), of("0"), len(known.byStep))
	}
}

// The [Traces.Asked] callback is called for an effect only if the feed has not seen that effect's
// `prepared` event.
func TestTraceLookupOnlyOnCacheMiss(t *testing.T) {
	var asked []events.EffectID
	known := Traces{Asked: func(id events.EffectID) string { asked = append(asked, id); return "" }}
	known.lookupTraceparent(&events.Event{EffectID: "new", Type: events.TypePrepared, Data: events.Prepared{}})
	known.lookupTraceparent(&events.Event{EffectID: "new", Type: events.TypeSettled})
	known.lookupTraceparent(&events.Event{EffectID: "old", Type: events.TypeSettled})
	if len(asked) != 1 || asked[0] != "old" || len(known.untraced) != 0 {
		t.Errorf("asked for %v, remembered %v", asked, known.untraced)
	}
}
