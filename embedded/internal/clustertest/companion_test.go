package clustertest

import (
	"testing"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

// Behind a load balancer, the connection that serves the API can be on another server than the
// ledger connection. It is also in another account, but must not seem to be cut off.
func TestAPIConnectionOnAnotherServerIsInReach(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	r, c := testnode.NewClusterFixture(t, testnode.NewService(t))
	conns, err := site.DialExternal(t.Context(), site.Options{Data: r.Dir, NATSURL: c.URL(0), NKeyFile: c.KeyFile, Logger: testnode.NewLogger()}, home.TLSConfig{})
	testnode.Must(t, err)
	defer conns.Close(t.Context())
	elsewhere, err := conns.DialAnswer(t.Context(), c.URL(1))
	testnode.Must(t, err)
	defer elsewhere.Close()
	testnode.Eventually(t, "the connection is in reach", func() bool { return conns.Pool.Reaches(t.Context(), elsewhere) })
	c.Partition(1)
	testnode.Eventually(t, "the connection is cut off", func() bool { return !conns.Pool.Reaches(t.Context(), elsewhere) })
}
