package clustertest

import (
	"testing"

	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

func TestDeadServerIsReported(t *testing.T) {
	tiertest.Soak(t)
	t.Parallel()
	r, c := testnode.NewClusterFixture(t, testnode.NewService(t))
	r.Start()
	c.Kill(2)
	r.AwaitProblem("only 2 of 3 log replicas are up to date: the NATS server ")
	c.Start(2)
	testnode.Eventually(t, "all copies are current", func() bool { return r.Node.Standing().Troubles == "" })
}
