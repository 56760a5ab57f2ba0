package leadership

import (
	"testing"
	"time"

	"github.com/effectd/effectd/events/testkit/tiertest"
)

// maxBlockedTime is the longest that a leader that cannot append may keep a standby waiting.
const maxBlockedTime = 15 * time.Second

// blockAppends makes the appends of p hang or fail until the returned function is called.
func (c *cluster) blockAppends(p *process) (heal func()) {
	c.addTrace("%s cannot append", p.self.Incarnation)
	fault := []*bool{&p.link.dropsAppends, &p.link.rejectsAppends}[c.rng.IntN(2)]
	c.allowTakeOver(p, time.Hour)
	c.net.update(func() { *fault = true })
	return func() { c.net.update(func() { *fault = false }) }
}

// Leadership moves to the only node that can append, as often as the fault moves (invariant L7).
func TestBlockedLeaderIsReplaced(t *testing.T) {
	forEachSchedule(t, tiertest.Pick(3, 20, 500), func(c *cluster, nodes []string) {
		for round := range 4 {
			healthy := c.nodes[nodes[(round+1)%len(nodes)]]
			var heals []func()
			for _, node := range nodes {
				if p := c.nodes[node]; p != healthy {
					heals = append(heals, c.blockAppends(p))
				}
			}
			before, began := c.countTakeOvers(), time.Now()
			c.withTraffic(expectReply, func() {
				c.sendRequest(true)
				if time.Sleep(maxBlockedTime - time.Since(began)); !healthy.authority.IsLeader() {
					c.t.Errorf("%s does not lead after %s, want it to", healthy.self.Incarnation, maxBlockedTime)
				}
			})
			if c.requireSingleLeader(); c.countTakeOvers() != before+1 {
				c.t.Fatalf("%d takeovers, want 1", c.countTakeOvers()-before)
			}
			for _, heal := range heals {
				heal()
			}
			time.Sleep(failoverWaitTime)
		}
	})
}

// If no node can append, leadership stays, and the ledger recovers when the log does.
func TestLeadershipStaysIfNoNodeCanAppend(t *testing.T) {
	forEachSchedule(t, tiertest.Pick(2, 10, 300), func(c *cluster, nodes []string) {
		var heals []func()
		for _, node := range nodes {
			heals = append(heals, c.blockAppends(c.nodes[node]))
		}
		c.withTraffic(expectReply, func() { time.Sleep(c.randomDuration(30*time.Second, time.Minute)) })
		if n := c.countTakeOvers(); n != 1 {
			c.t.Errorf("%d takeovers, want only the one at the start", n)
		}
		for _, heal := range heals {
			heal()
		}
		c.withTraffic(expectNothing, func() { time.Sleep(maxBlockedTime) })
		c.requireSingleLeader()
		// A takeover can commit just as its node gives up waiting. That node never leads, and is replaced.
		var completed int64
		for _, p := range c.nodes {
			completed += p.promotions.Load()
		}
		if completed > 1 {
			c.t.Errorf("%d completed takeovers, want at most one when the log recovers", completed)
		}
	})
}

// If takeovers succeed but no other append does, leadership comes to rest (invariant L8).
func TestLeadershipRestsIfOnlyTakeOversSucceed(t *testing.T) {
	forEachSchedule(t, tiertest.Pick(2, 10, 300), func(c *cluster, nodes []string) {
		c.anyTakeOver = true
		for _, p := range c.nodes {
			c.net.update(func() { p.link.dropsCommands = true })
		}
		c.withTraffic(expectNothing, func() { time.Sleep(2 * time.Minute) })
		if moves := c.countTakeOvers() - 1; moves > len(nodes) {
			c.t.Errorf("leadership moved %d times, want at most %d", moves, len(nodes))
		}
	})
}
