package recoverytest

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"testing"

	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/events"
)

// While recover has a node's directory, the process is live but not ready, and the node starts
// afterward even if recover has failed.
func TestStartWaitsForRecover(t *testing.T) {
	t.Parallel()
	o := embedded.Options{Data: filepath.Join(t.TempDir(), "data"), Listen: "127.0.0.1:0"}
	_, err := embedded.Init(t.Context(), embedded.InitOptions{Data: o.Data})
	testnode.Must(t, errors.Join(err, os.RemoveAll(filepath.Join(o.Data, "nats"))))
	// No other test listens on this address, so the port stays free during the restart.
	o.Metrics = "127.0.0.55:0"
	node, err := embedded.Start(t.Context(), o)
	testnode.Must(t, err)
	metrics, err := url.Parse(node.Ready().MetricsURL)
	testnode.Must(t, err)
	o.Metrics = "127.0.0.55:" + metrics.Port()
	restarted := make(chan error, 1)
	go func() {
		<-node.Done()
		_ = node.Stop(t.Context()) // it reports the request for a restart
		node, err := embedded.Start(t.Context(), o)
		if err == nil {
			err = node.Stop(t.Context())
		}
		restarted <- err
	}()
	errInterrupted := errors.New("interrupted")
	_, err = offline.Recover(t.Context(), offline.RecoverOptions{Options: o, Entries: func(context.Context, func(events.Stored) error) error {
		for path, want := range map[string]int{"/livez": http.StatusOK, "/readyz": http.StatusServiceUnavailable} {
			testnode.Eventually(t, fmt.Sprintf("%s replies with %d", path, want), func() bool {
				reply, err := http.Get("http://" + o.Metrics + path)
				return err == nil && reply.Body.Close() == nil && reply.StatusCode == want
			})
		}
		return errInterrupted
	}})
	if !errors.Is(err, errInterrupted) {
		t.Fatalf("Recover = %v, want %v", err, errInterrupted)
	}
	testnode.Must(t, testnode.Receive(t, "the node starts again", restarted))
}
