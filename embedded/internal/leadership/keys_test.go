package leadership

import (
	"testing"
	"time"
)

// A standby that lacks keys becomes the leader only if no other standby is left.
func TestStandbyWithoutKeysIsTheLastChoice(t *testing.T) {
	for seed := range uint64(12) {
		runClusterTest(t, seed, func(c *cluster) {
			nodes := c.startAll("a", "keyless", "z")
			remove := []func(*process){c.kill, c.stop}[seed%2]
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
