package feed

import (
	"fmt"
	"io"
	"slices"
	"testing"

	"github.com/effectd/effectd/events"
)

// F5: what the process has at hand is not read again; what it has not is fed all the same.
func TestReadsNothingAtHand(t *testing.T) {
	s := tell(t)
	s.cfg.Wait = patience // to find the place again takes a read
	f, stop := s.runs()
	for range 5 {
		s.adds(1, 40, 1, 1, 100)
		s.caught(f)
	}
	if n := s.read.Load(); n != 0 {
		t.Errorf("the log was read %d times", n)
	}
	stop()
	s.adds(slices.Repeat([]int{1}, 500)...)
	f, _ = s.runs()
	s.caught(f)
}

// F1: entries of all sizes, one life after the other, the second as with an external server.
func TestEveryEventOnce(t *testing.T) {
	s := tell(t)
	s.adds(1, 3, 256)
	f, stop := s.runs()
	first := s.caught(f)
	s.adds(1, 1, 256, 256, 2)
	s.caught(f)
	stop()
	s.cfg.Frames = nil
	s.adds(5, 300)
	f, _ = s.runs()
	s.caught(f)
	s.adds(1, 256, 2)
	if now := s.caught(f); now.Epoch != first.Epoch || now.First != 1 {
		t.Errorf("first %+v, then %+v", first, now)
	}
}

// F2: the place is found again however few entries an answer of the log holds: it is cut at
// a size.
func TestLargeEntries(t *testing.T) {
	s := tell(t)
	s.most = 3
	s.adds(1, 3, 2)
	f, stop := s.runs()
	epoch := s.caught(f).Epoch
	stop()
	s.adds(slices.Repeat([]int{2, 1}, readBatch)...)
	f, _ = s.runs()
	if now := s.caught(f); now.Epoch != epoch {
		t.Errorf("epoch %q, then %q", epoch, now.Epoch)
	}
}

// F4: who has gone on since the last trouble tries again as soon as the first time.
func TestTriesAgainSoon(t *testing.T) {
	s := tell(t)
	frames := s.cfg.Frames
	opened := 0
	s.cfg.Frames = func() (io.WriteCloser, error) {
		opened++
		w, err := frames()
		return &mortal{WriteCloser: w}, err
	}
	f, stop := s.runs()
	for range 12 { // each second one ends a connection
		s.adds(1)
		s.caught(f)
	}
	stop()
	if opened < 6 || f.backoff > 2*minBackoff {
		t.Errorf("%d connections, and it waits %v", opened, f.backoff)
	}
}

// mortal is a connection that takes one message.
type mortal struct {
	io.WriteCloser
	written bool
}

func (m *mortal) Write(b []byte) (int, error) {
	if m.written {
		return 0, io.ErrClosedPipe
	}
	m.written = true
	return m.WriteCloser.Write(b)
}

// The oldest are dropped, and nothing else changes.
func TestBounded(t *testing.T) {
	s := tell(t)
	s.cfg.MaxBytes = 1 << 20
	f, stop := s.runs()
	for range 10 {
		s.adds(256)
	}
	if now := s.caught(f); now.First < 1000 {
		t.Errorf("%+v: want the oldest dropped", now)
	}
	stop()
	s.cfg.MaxBytes = 256 << 10
	s.adds(3)
	f, _ = s.runs()
	if now := s.caught(f); now.First < 2000 {
		t.Errorf("%+v: want the bound of the configuration", now)
	}
}

func TestHeaders(t *testing.T) {
	for in, want := range map[string]string{"a": "a", "a b": "a%20b", "%\"\r\n": "%25%22%0D%0A", "é": "%C3%A9"} {
		if got := percentEncode(in); got != want {
			t.Errorf("%q becomes %q, want %q", in, got, want)
		}
	}
}

func TestTraces(t *testing.T) {
	var known Traces
	const parent = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"
	of := func(causal string) string {
		return known.parent(&events.Event{Tenant: "main", RunID: "r", CausalID: events.CausalID(causal)})
	}
	known.Note("main", "r", "bad", "x\r\nEffectd-Position: 1.0")
	known.Note("main", "r", "", parent)
	known.Note("main", "r", "first", parent)
	if of("") != "" || of("bad") != "" || of("first") != parent {
		t.Errorf("%q %q", of("bad"), of("first"))
	}
	for n := range maxTraces {
		known.Note("main", "r", events.CausalID(fmt.Sprint(n)), parent)
	}
	if of("first") != "" || of("0") != parent || len(known.byStep) != maxTraces {
		t.Errorf("%q %q, %d traces", of("first"), of("0"), len(known.byStep))
	}
}

// The store is asked only for the trace of an effect whose beginning was not fed.
func TestTracesAsked(t *testing.T) {
	var asked []events.EffectID
	known := Traces{Asked: func(id events.EffectID) string { asked = append(asked, id); return "" }}
	known.parent(&events.Event{EffectID: "new", Type: events.TypePrepared, Data: events.Prepared{}})
	known.parent(&events.Event{EffectID: "new", Type: events.TypeSettled})
	known.parent(&events.Event{EffectID: "old", Type: events.TypeSettled})
	if len(asked) != 1 || asked[0] != "old" || len(known.untraced) != 0 {
		t.Errorf("asked for %v, remembered %v", asked, known.untraced)
	}
}
