package eventlog

import (
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// startEmptyMirror simulates a lagging mirror by creating a mirror that serves direct get requests
// but expires its messages almost immediately. It returns once the mirror has served a request.
func startEmptyMirror(t *testing.T, js jetstream.JetStream) {
	t.Helper()
	_, err := js.CreateStream(testContext(t), jetstream.StreamConfig{Name: "COPY", AllowDirect: true, MirrorDirect: true,
		MaxAge: 100 * time.Millisecond, Mirror: &jetstream.StreamSource{Name: wire.LogStream}})
	if err != nil {
		t.Fatal(err)
	}
	stream, err := js.Stream(testContext(t), wire.LogStream)
	if err != nil {
		t.Fatal(err)
	}
	await(t, "reply from the mirror", func() bool {
		_, err := stream.GetMsg(testContext(t), 1)
		return err != nil
	})
}

// An empty reply from a server that may be lagging is inconclusive, because only the stream leader
// can prove that an entry is missing (invariants L3 and L5).
func TestLaggingMirrorIsNotMistakenForDataLoss(t *testing.T) {
	t.Parallel()
	srv := startServer(t, t.TempDir())
	s := createLog(t, srv.ClientURL(), Config{LedgerID: testLedgerID})
	list := newTestEntries(60, "a", 0)
	appendAll(t, s, list[:20])
	startEmptyMirror(t, connect(t, srv.ClientURL()))
	for i := 20; i < 60; i++ {
		// A new writer checks the end of the log before it appends.
		other, err := Attach(testContext(t), connect(t, srv.ClientURL()), Config{LedgerID: testLedgerID})
		if err != nil {
			t.Fatal(err)
		}
		if err := other.Append(testContext(t), list[i]); err != nil {
			t.Fatal(err)
		}
		found, err := Seen(testContext(t), other, list[i].Seq)
		if err != nil || found.SHA256 != list[i].SHA256 {
			t.Fatal(found.Seq, err)
		}
		wantError(t, s.Append(testContext(t), newTestEntry(&list[i-1], "b", 0)), ErrConflict)
	}
	wantEntries(t, mustReadAll(t, s), list)
	got, err := collectEntries(testContext(t), s, 1, events.ZeroDigest, 60)
	wantError(t, err, errStopTailing)
	wantEntries(t, got, list)
	_, err = Seen(testContext(t), s, 61)
	wantDistrust(t, err, 61)
}
