package leadership

import (
	"sync"
	"testing"
	"time"

	"github.com/effectd/effectd/events/testkit/tiertest"
)

// beginStop stops p in the background, after work that takes the given time.
func (c *cluster) beginStop(p *process, work time.Duration, stopping *sync.WaitGroup) {
	c.addTrace("%s stops within %s", p.self.Incarnation, work)
	c.allowTakeOver(p, time.Hour)
	delete(c.nodes, p.self.Node)
	stopping.Go(func() { p.stopAfter(work) })
}

// However the stops overlap, no request fails until the last node has finished its work, and
// leadership does not bounce between stopping nodes (invariant L9).
func TestStoppingNodesServeUntilTheLastHasFinished(t *testing.T) {
	forEachSchedule(t, tiertest.Pick(4, 40, 1000), func(c *cluster, nodes []string) {
		var stopping sync.WaitGroup
		defer stopping.Wait()
		c.withTraffic(expectSuccess, func() {
			for i, n := range c.rng.Perm(len(nodes)) {
				c.beginStop(c.nodes[nodes[n]], time.Duration(len(nodes)-i)*10*time.Second, &stopping)
				time.Sleep(c.randomDuration(0, 2*time.Second))
			}
			time.Sleep(time.Duration(len(nodes)-1) * 10 * time.Second)
		})
		if n, most := c.countTakeOvers(), 2*len(nodes); n > most {
			c.t.Errorf("%d takeovers, want at most %d", n, most)
		}
	})
}

func TestStoppingNodeLeadsOnlyIfNoOtherCan(t *testing.T) {
	runClusterTest(t, 1, func(c *cluster) {
		var stopping sync.WaitGroup
		defer stopping.Wait()
		nodes := c.startAll("a", "b", "c")
		c.beginStop(nodes[1], time.Minute, &stopping)
		time.Sleep(time.Second)
		c.stop(nodes[0])
		time.Sleep(time.Second)
		if c.requireSingleLeader() != nodes[2] || nodes[1].promotions.Load() != 0 {
			c.t.Fatal("the stopping standby took over, want the other one")
		}
		c.kill(nodes[2])
		time.Sleep(failoverWaitTime)
		if !nodes[1].authority.IsLeader() {
			c.t.Fatal("no node leads, want the stopping one")
		}
		c.withTraffic(expectSuccess, func() {
			c.start("a")
			time.Sleep(time.Second)
		})
		c.requireSingleLeader()
	})
}

// A successor that stops at once hands back, so the node is a standby for only an instant.
func TestStoppingNodeStopsItsWorkIfItsSuccessorHandsBack(t *testing.T) {
	forEachSchedule(t, tiertest.Pick(4, 40, 1000), func(c *cluster, names []string) {
		for _, name := range names[2:] {
			c.stop(c.nodes[name])
		}
		time.Sleep(failoverWaitTime)
		leader, successor := c.nodes[names[0]], c.nodes[names[1]]
		if c.requireSingleLeader() == successor {
			leader, successor = successor, leader
		}
		c.allowTakeOver(leader, time.Hour)

		var draining sync.WaitGroup
		var delay time.Duration
		began, finished := time.Now(), make(chan struct{})
		draining.Go(func() {
			leader.member.Drain(c.t.Context(), func() { delay = time.Since(began) }, finished)
		})
		waitUntil(c.t.Context(), failoverWaitTime, successor.authority.IsLeader)
		c.stop(successor)
		close(finished)
		draining.Wait()
		if delay > time.Second {
			c.t.Errorf("the node accepted new work for %s after its stop began", delay)
		}
	})
}
