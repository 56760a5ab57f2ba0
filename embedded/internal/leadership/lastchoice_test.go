package leadership

import (
	"testing"
	"time"

	"github.com/effectd/effectd/events/testkit/tiertest"
)

// A standby that lacks keys becomes the leader only if no other standby is left.
func TestStandbyWithoutKeysIsTheLastChoice(t *testing.T) {
	seed := tiertest.Seed(t)
	for run := range uint64(12) {
		runClusterTest(t, seed-1+run, func(c *cluster) {
			nodes := c.startAll("a", "keyless", "z")
			remove := []func(*process){c.kill, c.stop}[run%2]
			for _, step := range [][2]*process{{nodes[0], nodes[2]}, {nodes[2], nodes[1]}} {
				time.Sleep(time.Second)
				remove(step[0])
				time.Sleep(failoverWaitTime)
				if got := c.requireSingleLeader(); got != step[1] {
					c.t.Errorf("leader = %s, want %s", got.self.Node, step[1].self.Node)
				}
			}
		})
	}
}

// A successor that lacks keys looks for another node at once, while the previous leader is still there.
func TestLeavingNodeRefusesHandOver(t *testing.T) {
	runClusterTest(t, 1, func(c *cluster) {
		nodes := c.startAll("a", "keyless")
		time.Sleep(time.Second)
		c.allowTakeOver(nodes[0], failoverWaitTime)
		nodes[0].drain(0)
		time.Sleep(time.Second)
		if nodes[1].member.HandOverTo(c.t.Context(), nodes[0].self.Incarnation) || c.requireSingleLeader() != nodes[1] {
			c.t.Error("leadership went back to the node that is stopping, want it to stay with the successor")
		}
	})
}
