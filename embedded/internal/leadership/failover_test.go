package leadership

import (
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// failoverWaitTime is long enough for a failover to complete with the default timers.
const failoverWaitTime = 5 * time.Second

// forEachSchedule runs the test function on the given number of random schedules, alternating
// between two-node and three-node clusters. To reproduce a schedule, set `EFFECTD_TEST_SEED` and
// run the corresponding subtest.
func forEachSchedule(t *testing.T, schedules int, test func(c *cluster, nodes []string)) {
	seed := tiertest.Seed(t)
	for i := range schedules {
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			runClusterTest(t, seed<<20+uint64(i), func(c *cluster) {
				nodes := []string{"a", "b", "c"}[:2+i%2]
				c.startAll(nodes...)
				test(c, nodes)
			})
		})
	}
}

// As long as faults occur one at a time, every request gets a reply within 5 seconds, and no
// request fails because of a planned leader change. Together with the checks built into the test
// cluster, this covers invariants L1 to L5.
func TestRequestsGetRepliesDuringFailovers(t *testing.T) {
	forEachSchedule(t, tiertest.Pick(5, 100, 3000), func(c *cluster, nodes []string) {
		for range 6 {
			p := c.requireSingleLeader()
			if c.rng.IntN(3) == 0 {
				p = c.nodes[nodes[c.rng.IntN(len(nodes))]]
			}
			d := c.randomDuration(50*time.Millisecond, 7*time.Second)
			faults := []struct {
				want   expectation
				inject func()
			}{
				{expectReply, func() { c.kill(p); time.Sleep(d); c.start(p.self.Node) }},
				{expectReply, func() { c.pause(p, d); time.Sleep(d) }},
				{expectReply, func() { c.partition(p, d); time.Sleep(d) }},
				{expectReply, func() { c.stallLog(d); time.Sleep(d) }},
				{expectSuccess, func() { c.stop(p); time.Sleep(d / 4); c.start(p.self.Node) }},
				{expectSuccess, func() { c.takeOver(c.nodes[nodes[c.rng.IntN(len(nodes))]]) }},
			}
			fault := faults[c.rng.IntN(len(faults))]
			c.withTraffic(fault.want, func() {
				time.Sleep(c.randomDuration(0, time.Second))
				fault.inject()
				time.Sleep(failoverWaitTime)
			})
		}
		c.requireSingleLeader()
	})
}

// If the network drops a reply, another node replies instead once the first has fallen silent. After
// a briefer partition, the first node reports the request as answered (invariant L5).
func TestDroppedReplyIsReplacedOnlyIfItsNodeFallsSilent(t *testing.T) {
	for outage, want := range map[time.Duration]wire.Code{10 * time.Millisecond: replyLost, 3 * time.Second: wire.CommitUnknown} {
		t.Run(outage.String(), func(t *testing.T) {
			runClusterTest(t, 1, func(c *cluster) {
				leader := c.startAll("a", "b")[0]
				leader.beforeReply = func() { c.partition(leader, outage) }
				if code, _ := c.sendRequest(true); code != want {
					c.t.Errorf("code = %q, want %q", code, want)
				}
			})
		})
	}
}

// When faults overlap, requests may go unanswered. Even so, a superseded leader never writes
// (invariant L1), no acknowledged command is lost, and exactly one leader remains once the faults
// have ended.
func TestOverlappingFaultsLoseNoCommands(t *testing.T) {
	forEachSchedule(t, tiertest.Pick(4, 50, 1500), func(c *cluster, nodes []string) {
		const longest = 7 * time.Second
		c.anyTakeOver = true
		c.withTraffic(expectNothing, func() {
			for range 15 {
				p, d := c.nodes[nodes[c.rng.IntN(len(nodes))]], c.randomDuration(50*time.Millisecond, longest)
				switch c.rng.IntN(5) {
				case 0:
					c.kill(p)
					c.start(p.self.Node)
				case 1, 2:
					c.pause(p, d)
				default:
					c.partition(p, d)
				}
				time.Sleep(c.randomDuration(0, 4*time.Second))
			}
			time.Sleep(longest + 2*failoverWaitTime)
		})
		c.requireSingleLeader()
	})
}

// A command that was in flight when the leader was partitioned is not written after another node
// has taken over (invariant L1).
func TestFormerLeaderDoesNotWrite(t *testing.T) {
	runClusterTest(t, 1, func(c *cluster) {
		nodes := c.startAll("a", "b")
		// The outage ends after the failover, but before the command times out.
		const outage = 3800 * time.Millisecond
		c.partition(nodes[0], outage)
		if code := nodes[0].openTask("stale"); code == "" {
			c.t.Error("the former leader acknowledged a command")
		}
		time.Sleep(time.Second)
		if c.requireSingleLeader() != nodes[1] {
			c.t.Error("the standby does not lead")
		}
	})
}

// A node that starts at the same moment that another node takes over still discovers the new leader
// (invariant L2).
func TestStartingNodeFindsNewLeader(t *testing.T) {
	for name, takeOver := range map[string]func(*cluster) *process{
		"at a start": func(c *cluster) *process {
			p, start := c.newProcess("a")
			p.loadTime = time.Second
			start()
			return p
		},
		"by a standby": func(c *cluster) *process {
			nodes := c.startAll("a", "b")
			c.kill(nodes[0])
			return nodes[1]
		},
	} {
		t.Run(name, func(t *testing.T) {
			runClusterTest(t, 1, func(c *cluster) {
				late, start := c.newProcess("c")
				// Use a low latency so that this node's probe arrives before the new leader's
				// append is acknowledged.
				late.link.latency = time.Microsecond
				started := make(chan struct{})
				c.onTakeOver = func() {
					if c.leader[0] == 'b' || name == "at a start" && c.takeOvers == 1 {
						go func() { start(); close(started) }()
					}
				}
				leader := takeOver(c)
				<-started
				time.Sleep(failoverWaitTime)
				if c.requireSingleLeader() != leader {
					c.t.Error("the node that started last leads")
				}
			})
		})
	}
}

// If several nodes find at the same time that there is no leader, only one of them takes over
// (invariant L4).
func TestOnlyOneSimultaneousTakeOverSucceeds(t *testing.T) {
	runClusterTest(t, 1, func(c *cluster) {
		var starting sync.WaitGroup
		for _, node := range []string{"a", "b", "c", "d"} {
			p, start := c.newProcess(node)
			p.link.latency = time.Millisecond
			starting.Go(start)
		}
		starting.Wait()
		time.Sleep(failoverWaitTime)
		c.pause(c.requireSingleLeader(), 20*time.Second)
		time.Sleep(20*time.Second + failoverWaitTime)
		if c.requireSingleLeader(); c.countTakeOvers() != 2 {
			c.t.Errorf("%d takeovers, want one at the start and one after the pause", c.countTakeOvers())
		}
	})
}

// If a third node is slow to learn of a handover, it still lets the new leader reply to commands.
// It must not report that there is no leader, because that would wrongly imply that the command was
// not committed.
func TestThirdNodeDefersToNewLeader(t *testing.T) {
	forEachSchedule(t, 12, func(c *cluster, _ []string) {
		c.start("late")
		time.Sleep(c.randomDuration(time.Second, 2*time.Second))
		for range 20 {
			delay := c.randomDuration(0, 150*time.Millisecond)
			c.pending.Go(func() {
				time.Sleep(delay)
				if code, answered := c.sendRequest(true); code != "" || !answered {
					c.t.Errorf("the command after %s: answered %t, code %q", delay, answered, code)
				}
			})
		}
		c.stop(c.nodes["a"])
		c.pending.Wait()
	})
}

// A leader does not wait for a successor that has just stopped.
func TestHandOverDoesNotWaitForStoppedNode(t *testing.T) {
	runClusterTest(t, 1, func(c *cluster) {
		nodes := c.startAll("a", "b")
		c.stop(nodes[1])
		began := time.Now()
		c.stop(nodes[0])
		if took := time.Since(began); took > 100*time.Millisecond {
			c.t.Errorf("the stop took %s of fake time", took)
		}
	})
}

// If the leader stops just after a standby has started, the standby takes over without waiting for
// the leader timeout, even if the leader has not received a heartbeat from it yet.
func TestNewStandbyTakesOverWhenLeaderStops(t *testing.T) {
	runClusterTest(t, 1, func(c *cluster) {
		c.timers = Timers{LeaderTimeout: time.Minute}
		leader := c.startAll("a")[0]
		standby := c.start("b")
		c.stop(leader)
		time.Sleep(3 * time.Second)
		if !standby.authority.HasWriter() {
			c.t.Error("the standby does not lead")
		}
	})
}

// A partitioned standby does not depose the leader when it reconnects, no matter how long the
// partition lasted (invariant L3).
func TestPartitionedStandbyDoesNotDeposeLeader(t *testing.T) {
	runClusterTest(t, 1, func(c *cluster) {
		standby := c.startAll("a", "b")[1]
		for d := time.Second; d < 6*time.Second; d += 170 * time.Millisecond {
			c.partition(standby, d)
			time.Sleep(d + 2*time.Second)
		}
		if n := c.countTakeOvers(); n != 1 {
			c.t.Errorf("%d takeovers", n)
		}
	})
}

// With a longer `LeaderTimeout`, the cluster tolerates a longer stall of the leader, but a leader
// that has crashed is still replaced.
func TestLongLeaderTimeoutToleratesStalls(t *testing.T) {
	runClusterTest(t, 1, func(c *cluster) {
		c.timers = Timers{LeaderTimeout: time.Minute}
		nodes := c.startAll("a", "b")
		c.withTraffic(expectSuccess, func() {
			c.pause(nodes[0], 4*time.Second)
			time.Sleep(failoverWaitTime)
		})
		c.pause(nodes[0], 40*time.Second)
		time.Sleep(time.Minute)
		c.kill(nodes[0])
		time.Sleep(40 * time.Second)
		if nodes[1].authority.IsLeader() {
			c.t.Error("the standby took over before the timeout")
		}
		time.Sleep(21 * time.Second)
		c.requireSingleLeader()
	})
}

// A starting node discovers the current leader, and detects when that leader has the same node name
// as itself.
func TestStartingNodeFindsLeader(t *testing.T) {
	runClusterTest(t, 1, func(c *cluster) {
		check := func(node string, wantFound bool, wantErr error) {
			found, err := HasLeader(c.t.Context(), c.client, Identity{LedgerID: rehearsal.LedgerID, Node: node, Incarnation: "other"}, Timers{})
			if found != wantFound || !errors.Is(err, wantErr) {
				c.t.Errorf("node %s finds a leader: %t, %v; want %t, %v", node, found, err, wantFound, wantErr)
			}
		}
		check("b", false, nil)
		leader := c.start("a")
		check("b", true, nil)
		check("a", true, ErrTwin)
		c.pause(leader, 1500*time.Millisecond)
		check("b", true, nil)
	})
}

// A node that starts without trusting the log leaves the requests to a running leader, even before it
// has heard a heartbeat. Its own reply would be "unknown", and would arrive first.
func TestDistrustingNodeLeavesRequestsToLeader(t *testing.T) {
	forEachSchedule(t, 20, func(c *cluster, _ []string) {
		time.Sleep(c.randomDuration(5*time.Second, 6*time.Second)) // idle nodes send few heartbeats
		p, start := c.newProcess("waiting")
		p.distrust = errors.New("an older node is running")
		p.beforeReply = func() { c.t.Error("the distrusting node replied") }
		start()
		for _, isCommand := range []bool{true, false} {
			if code, answered := c.sendRequest(isCommand); !answered || code != "" {
				c.t.Errorf("request (command: %t): answered %t, code %q; want success", isCommand, answered, code)
			}
		}
	})
}
