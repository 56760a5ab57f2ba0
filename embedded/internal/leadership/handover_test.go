package leadership

import (
	"testing"
	"time"
)

// A projection that is being rebuilt may not show the successor's entry. The node must step down
// anyway, because its replies to probes would hide the successor's failure (invariant L1).
func TestLeaderWithStuckProjectionStepsDownAfterHandOver(t *testing.T) {
	runClusterTest(t, 1, func(c *cluster) {
		nodes := c.startAll("a", "b")
		time.Sleep(time.Second)
		nodes[0].projection.stuckAt.Store(nodes[0].projection.State())
		c.allowTakeOver(nodes[0], failoverWaitTime)
		if !nodes[0].member.HandOverTo(c.t.Context(), nodes[1].self.Incarnation) {
			c.t.Fatal("the handover failed")
		}
		time.Sleep(time.Second)
		if nodes[0].authority.HasWriter() {
			c.t.Error("the previous leader still has its writer, want it to be a standby")
		}
		if code, answered := c.sendRequest(true); code != "" || !answered {
			c.t.Errorf("code = %q, answered = %t; want a success", code, answered)
		}
		nodes[0].projection.stuckAt.Store(nil)
		c.kill(nodes[1])
		time.Sleep(failoverWaitTime)
		if c.requireSingleLeader(); nodes[0].promotions.Load() != 1 {
			c.t.Errorf("the previous leader took over %d times, want once", nodes[0].promotions.Load())
		}
	})
}
