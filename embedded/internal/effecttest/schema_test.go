package effecttest

import (
	"bytes"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// The test fixture itself records replies and events, and fails a test if they violate their
// schemas.
func TestFixtureValidatesSchemas(t *testing.T) {
	t.Parallel()
	r := testnode.Start(t, testnode.NewService(t))
	w := &testnode.TrafficRecorder{}
	c, err := client.Dial(r.Node.Ready().NATSURL, filepath.Join(r.Dir, "keys", "producer.nk"), "main", "producer", nats.SetCustomDialer(w), nats.Timeout(testnode.WaitTimeout))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if _, err := c.Submit(t.Context(), wire.SubmitRequest{PrepareRequest: testnode.NewChargeRequest("r", "c", 5), Wait: wire.WaitTerminal, TimeoutMS: testnode.WaitTimeout.Milliseconds()}); err != nil {
		t.Fatal(err)
	}
	_, err = c.Get(t.Context(), wire.GetRequest{EffectID: "none"})
	testnode.WantRefusal(t, err, wire.UnknownEffect)
	if observed := w.CheckReplies(t); observed != 2 {
		t.Errorf("%d replies were recorded, want 2", observed)
	}
	if checked := r.CheckLogSchema(); checked < 10 {
		t.Errorf("%d events were checked", checked)
	}
	for _, f := range testnode.ParseFrames(w.Received) {
		if strings.Contains(f.Body, `"state":"settled"`) {
			w.Received = bytes.Replace(w.Received, []byte(`"state":"settled"`), []byte(`"state":"setting"`), 1)
		}
	}
	broken := &failureRecorder{TB: t}
	if w.CheckReplies(broken); !broken.failed {
		t.Error("a reply that breaks the contract passes")
	}
}

// failureRecorder records a test failure instead of reporting it.
type failureRecorder struct {
	testing.TB
	failed bool
}

func (f *failureRecorder) Helper()               {}
func (f *failureRecorder) Errorf(string, ...any) { f.failed = true }
