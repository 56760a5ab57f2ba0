package clustertest

import (
	"net/http"
	"strings"
	"testing"

	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

// A NATS server that has lost its quorum still responds to requests, but the log cannot accept
// entries, so the node reports that it is not ready.
func TestNotReadyWithoutQuorum(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	r, c := testnode.NewClusterFixture(t, testnode.NewService(t))
	r.Opts.Console = "127.0.0.1:0"
	r.Start()
	ready := func() bool { status, _ := r.HTTPGet("/readyz"); return status == http.StatusOK }
	testnode.Eventually(t, "the node is ready", ready)
	c.Kill(1)
	c.Kill(2)
	testnode.Eventually(t, "the node is not ready", func() bool { return !ready() })
	if _, body := r.HTTPGet("/readyz"); !strings.Contains(body, "the log has not responded") {
		t.Error(body)
	}
	r.CheckProblemReported("the log has not responded", "trouble")
	c.Start(1)
	testnode.Eventually(t, "the node is ready with two of three servers", ready)
}
