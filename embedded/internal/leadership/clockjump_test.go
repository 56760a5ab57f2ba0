package leadership

import (
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// stepClocks moves the wall clocks of the processes at the same moment.
func (c *cluster) stepClocks(d time.Duration, all ...*process) {
	c.hasJumps = true
	for _, p := range all {
		c.addTrace("the clock of %s steps by %s", p.self.Incarnation, d)
		p.clockError.Add(int64(d))
	}
}

// requireNoWrites checks that no node takes over or commits a command for a minute.
func (c *cluster) requireNoWrites() {
	c.t.Helper()
	before, _ := c.net.log.Last(c.t.Context())
	time.Sleep(time.Minute)
	code, _ := c.sendRequest(true)
	if after, _ := c.net.log.Last(c.t.Context()); code != wire.ClockUntrusted || after != before {
		c.t.Fatalf("code = %q, and the log grew by %d entries; want clock_untrusted and none", code, after-before)
	}
}

func (c *cluster) requireLeader(want *process) {
	c.t.Helper()
	time.Sleep(failoverWaitTime)
	if got := c.requireSingleLeader(); got != want {
		c.t.Fatalf("%s leads, want %s", got.self.Incarnation, want.self.Incarnation)
	}
}

func (c *cluster) requireClockTrust(p *process, want bool) {
	c.t.Helper()
	if _, got := p.authority.Now(); got != want {
		c.t.Fatalf("%s trusts its clock: %t, want %t", p.self.Incarnation, got, want)
	}
}

// confirmClock confirms the clock as package embedded does: before the takeover, and after it.
func (c *cluster) confirmClock(p *process) {
	p.authority.ConfirmClock()
	time.Sleep(time.Second)
	p.authority.ConfirmClock()
	if err := p.authority.DoSystem(c.t.Context(), aggregate.ReadBarrier{}); err != nil {
		c.t.Fatal(err)
	}
}

// The cluster also checks that no entry has the time of a jump that nobody has confirmed (invariants L10 and L11).
func TestJumpOfAClock(t *testing.T) {
	for name, test := range map[string]func(c *cluster, leader, standby *process, step time.Duration){
		"on an idle leader": func(c *cluster, leader, standby *process, step time.Duration) {
			time.Sleep(time.Minute)
			c.allowTakeOver(leader, failoverWaitTime)
			c.stepClocks(step, leader)
			c.requireLeader(standby)
			c.requireClockTrust(leader, false)
			c.stop(standby)
			time.Sleep(failoverWaitTime)
			c.requireNoWrites()
			c.stepClocks(-step, leader)
			c.requireLeader(leader)
		},
		"on both nodes": func(c *cluster, leader, standby *process, step time.Duration) {
			c.stepClocks(step, leader, standby)
			c.requireNoWrites()
			c.confirmClock(leader)
			c.requireLeader(leader)
			c.requireClockTrust(standby, true)
			c.allowTakeOver(leader, failoverWaitTime)
			c.stepClocks(step, leader)
			c.requireLeader(standby)
		},
		"before the standby's start": func(c *cluster, leader, standby *process, step time.Duration) {
			c.stop(standby)
			c.stepClocks(step, leader)
			late, start := c.newProcess("b")
			c.stepClocks(step, late)
			start()
			c.requireNoWrites()
			if leader.member.HandOverTo(c.t.Context(), late.self.Incarnation) || late.member.TakeOver(c.t.Context()) == nil {
				c.t.Error("the standby took over, want it to be refused")
			}
			leader.drain(0)
			c.requireNoWrites()
		},
		"on a standby that was corrected": func(c *cluster, leader, standby *process, step time.Duration) {
			c.stepClocks(step, standby)
			c.requireLeader(leader)
			c.requireClockTrust(standby, false)
			c.stepClocks(-step, standby)
			c.requireClockTrust(standby, true)
			c.stepClocks(step, leader)
			c.requireNoWrites()
			c.kill(leader)
			c.requireLeader(standby)
		},
		"on a standby whose leader crashes": func(c *cluster, leader, standby *process, step time.Duration) {
			c.stepClocks(step, standby)
			c.kill(leader)
			time.Sleep(failoverWaitTime)
			c.requireNoWrites()
			standby.authority.ConfirmClock()
			if code := standby.openTask("before the takeover"); code == "" {
				c.t.Error("a standby committed a command, want it to take over first")
			}
			c.confirmClock(standby)
			c.requireLeader(standby)
			if !c.hasConfirmedClock() {
				c.t.Error("the log has no confirmation of the clock, want one")
			}
		},
		"on a standby whose leader stalls": func(c *cluster, leader, standby *process, step time.Duration) {
			c.stepClocks(step, standby)
			c.pause(leader, 20*time.Second)
			time.Sleep(20 * time.Second)
			c.requireLeader(leader)
			if standby.authority.HasWriter() {
				c.t.Error("the standby still waits to take over, want it to follow the leader")
			}
		},
	} {
		for _, step := range []time.Duration{8 * time.Second, -8 * time.Second} {
			t.Run(name+"/"+step.String(), func(t *testing.T) {
				runClusterTest(t, 1, func(c *cluster) {
					nodes := c.startAll("a", "b")
					test(c, nodes[0], nodes[1], step)
				})
			})
		}
	}
}

// A standby cannot see a jump from before its start, but it can see that the leader's time is behind its own.
func TestStandbyThatStartsAheadWaitsForACorrection(t *testing.T) {
	runClusterTest(t, 1, func(c *cluster) {
		leader := c.startAll("a")[0]
		standby, start := c.newProcess("b")
		c.stepClocks(time.Hour, standby)
		start()
		c.requireLeader(leader)
		c.requireClockTrust(standby, false)
		c.kill(leader)
		time.Sleep(failoverWaitTime)
		c.requireNoWrites()
		c.stepClocks(-time.Hour, standby)
		c.requireLeader(standby)
	})
}

// While one node at a time has a wrong clock, every request gets a reply, and another node leads.
func TestClusterOutlastsJumpsOfOneClock(t *testing.T) {
	forEachSchedule(t, tiertest.Pick(4, 40, 1000), func(c *cluster, nodes []string) {
		for range 3 {
			p := c.requireSingleLeader()
			if c.rng.IntN(4) == 0 {
				p = c.nodes[nodes[c.rng.IntN(len(nodes))]]
			}
			step := c.randomDuration(6*time.Second, time.Hour) * time.Duration(1-2*c.rng.IntN(2))
			c.withTraffic(expectReply, func() {
				time.Sleep(c.randomDuration(0, time.Second))
				c.allowTakeOver(p, failoverWaitTime)
				c.stepClocks(step, p)
				time.Sleep(failoverWaitTime)
			})
			c.withTraffic(expectSuccess, func() {
				time.Sleep(time.Second)
				c.stop(p)
				c.start(p.self.Node)
				time.Sleep(time.Second)
			})
		}
	})
}
