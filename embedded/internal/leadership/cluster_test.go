package leadership

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// maxReplyTime is the longest that a request is allowed to wait for its reply (invariant L5).
const maxReplyTime = 5 * time.Second

// baseLedger returns the initial ledger that every test cluster starts from.
var baseLedger = sync.OnceValue(rehearsal.New)

// A cluster simulates a set of processes and one client in fake time. It fails the test if a
// superseded leader writes, an acknowledged command is lost, or a healthy leader is deposed.
type cluster struct {
	t       *testing.T
	rng     *rand.Rand // used only by the test goroutine
	began   time.Time
	timers  Timers
	net     *network
	client  *link
	nodes   map[string]*process // the running incarnation of each node
	pending sync.WaitGroup      // requests in flight
	// anyTakeOver turns off the check that a healthy leader is not deposed.
	anyTakeOver bool
	hasJumps    bool // a clock has jumped

	mu          sync.Mutex
	trace       []string
	started     int
	leader      events.Incarnation // the current leader according to the log
	takeOvers   int
	lastEntry   uint64
	isConfirmed bool // the log has a confirmation of the clock
	// for each leader, the time until which it can legitimately be replaced
	replaceBy map[events.Incarnation]time.Time
	// invited is the process that an operator has told to take over.
	invited    events.Incarnation
	sent       int
	replies    map[events.TaskID]wire.Code
	onTakeOver func()
}

// runClusterTest creates a cluster with no running processes and passes it to the test function,
// all within a synctest bubble.
func runClusterTest(t *testing.T, seed uint64, test func(*cluster)) {
	t.Helper()
	base := baseLedger()
	tiertest.Bubble(t, func(t *testing.T) {
		net := &network{log: eventlog.NewMemory(rehearsal.LedgerID, time.Now()), changed: make(chan struct{}),
			subscriptions: map[string][]*subscription{}, inboxes: map[string]func(*nats.Msg){}, lostReplies: map[string]bool{}}
		for _, entry := range base.Entries {
			if err := net.log.Append(t.Context(), entry); err != nil {
				t.Fatal(err)
			}
		}
		c := &cluster{t: t, rng: rand.New(rand.NewPCG(seed, 0)), began: time.Now(), net: net, client: &link{net: net, latency: time.Millisecond},
			nodes: map[string]*process{}, replaceBy: map[events.Incarnation]time.Time{}, replies: map[events.TaskID]wire.Code{}}
		net.log.After = c.checkEntry
		defer c.shutDown()
		test(c)
	})
}

// addTrace adds a line to the trace that is printed if the test fails.
func (c *cluster) addTrace(format string, args ...any) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.addTraceLocked(format, args...)
}

func (c *cluster) addTraceLocked(format string, args ...any) {
	c.trace = append(c.trace, fmt.Sprintf("%8.3fs ", time.Since(c.began).Seconds())+fmt.Sprintf(format, args...))
}

// checkEntry is called for each entry that is appended to the log. It checks that the entry was
// written by the current leader and that any takeover was justified (invariants L1, L3 and L4).
func (c *cluster) checkEntry(entry events.Stored) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if entry.Seq <= c.lastEntry {
		return nil
	}
	c.lastEntry = entry.Seq
	if opened, ok := entry.Events[0].Data.(events.LedgerOpened); ok && !opened.Standby {
		c.addTraceLocked("%s takes over", opened.Writer)
		justified := c.leader == "" || c.leader == opened.Writer || time.Now().Before(c.replaceBy[c.leader])
		if !justified && !c.anyTakeOver && c.invited != opened.Writer {
			c.t.Errorf("%s deposed the healthy leader %s at %s", opened.Writer, c.leader, time.Since(c.began))
		}
		c.leader, c.invited = opened.Writer, ""
		c.takeOvers++
		if c.onTakeOver != nil {
			c.onTakeOver()
		}
	}
	c.isConfirmed = c.isConfirmed || slices.ContainsFunc(entry.Events, func(ev events.Event) bool { return ev.Type == events.TypeClockConfirmed })
	if ahead := entry.Time.Sub(baseLedger().At) - time.Since(c.began); ahead > ledger.MaxClockStep && !c.isConfirmed {
		c.t.Errorf("%s wrote entry %d with a clock that is %s ahead, want no jump without a confirmation", entry.Writer, entry.Seq, ahead)
	}
	if entry.Writer != c.leader {
		c.t.Errorf("the former leader %s wrote entry %d after %s had taken over", entry.Writer, entry.Seq, c.leader)
	}
	return nil
}

func (c *cluster) countTakeOvers() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.takeOvers
}

func (c *cluster) hasConfirmedClock() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.isConfirmed
}

// allowTakeOver permits another node to take over from p within the duration d without failing the
// test.
func (c *cluster) allowTakeOver(p *process, d time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.replaceBy[p.self.Incarnation] = time.Now().Add(d)
}

func (c *cluster) randomDuration(least, most time.Duration) time.Duration {
	return least + time.Duration(c.rng.Int64N(int64(most-least)))
}

// newProcess returns the next incarnation of a node, and the function that starts it.
func (c *cluster) newProcess(node string) (p *process, start func()) {
	c.started++
	p = &process{link: &link{net: c.net, latency: c.randomDuration(100*time.Microsecond, 5*time.Millisecond)}, loadTime: c.randomDuration(0, time.Second),
		self: Identity{LedgerID: rehearsal.LedgerID, Node: node, Incarnation: events.Incarnation(fmt.Sprintf("%s%02d", node, c.started)), Program: "test"}}
	// Add a random offset to simulate clock skew between machines.
	origin := baseLedger().At.Add(c.randomDuration(0, 200*time.Millisecond))
	c.nodes[node] = p
	return p, func() {
		c.addTrace("%s starts", p.self.Incarnation)
		err := p.start(baseLedger().State, func() ledger.Reading {
			return ledger.Reading{Wall: origin.Add(time.Since(c.began) + time.Duration(p.clockError.Load())), Mono: time.Since(c.began)}
		}, c.timers)
		if err != nil {
			panic(err) // A process that failed to start cannot be cleaned up.
		}
	}
}

func (c *cluster) start(node string) *process {
	p, start := c.newProcess(node)
	start()
	return p
}

// startAll starts the nodes in order, and waits until they have discovered each other. The first
// node is the leader.
func (c *cluster) startAll(nodes ...string) (all []*process) {
	for _, node := range nodes {
		all = append(all, c.start(node))
	}
	time.Sleep(time.Second)
	return all
}

func (c *cluster) kill(p *process) {
	c.addTrace("%s is killed", p.self.Incarnation)
	c.allowTakeOver(p, time.Hour)
	delete(c.nodes, p.self.Node)
	p.kill()
}

func (c *cluster) stop(p *process) {
	c.addTrace("%s stops", p.self.Incarnation)
	c.allowTakeOver(p, time.Hour)
	delete(c.nodes, p.self.Node)
	p.stop()
}

// takeOver makes p the leader, as an operator would.
func (c *cluster) takeOver(p *process) {
	c.addTrace("%s is told to take over", p.self.Incarnation)
	c.mu.Lock()
	c.invited = p.self.Incarnation
	c.mu.Unlock()
	ctx, cancel := context.WithTimeout(c.t.Context(), time.Minute)
	defer cancel()
	if err := p.member.TakeOver(ctx); err != nil {
		c.t.Errorf("%s did not take over: %v", p.self.Incarnation, err)
	}
}

func (c *cluster) pause(p *process, d time.Duration) { c.isolate(p, "paused", &p.link.paused, d) }
func (c *cluster) partition(p *process, d time.Duration) {
	c.net.update(func() { p.link.isPartitionBrief = d < c.timers.withDefaults().LeaderTimeout })
	c.isolate(p, "partitioned", &p.link.partitioned, d)
}

// isolate pauses or partitions p for the duration d, and returns without waiting. If the fault
// lasts long enough for p to miss three probes, another node is allowed to take over until the last
// probe sent during the fault has timed out.
func (c *cluster) isolate(p *process, name string, fault *bool, d time.Duration) {
	c.addTrace("%s is %s for %s", p.self.Incarnation, name, d)
	if probe := c.timers.withDefaults().ProbeTimeout; d >= (maxMissedProbes-1)*probe {
		c.allowTakeOver(p, d+probe+100*time.Millisecond)
	}
	c.injectFault(fault, d)
}

func (c *cluster) stallLog(d time.Duration) {
	c.addTrace("the log is down for %s", d)
	c.injectFault(&c.net.logDown, d)
}

func (c *cluster) injectFault(fault *bool, d time.Duration) {
	c.net.update(func() { *fault = true })
	time.AfterFunc(d, func() { c.net.update(func() { *fault = false }) })
}

// replyLost is the code of a request that is unanswered because of [errReplyLost].
const replyLost wire.Code = "reply lost"

// sendRequest sends a command or a read request. The `answered` result is false if no reply arrives
// within `maxReplyTime`.
func (c *cluster) sendRequest(isCommand bool) (code wire.Code, answered bool) {
	var id events.TaskID
	if isCommand {
		c.mu.Lock()
		c.sent++
		id = events.TaskID(fmt.Sprint("task-", c.sent))
		c.mu.Unlock()
	}
	ctx, cancel := context.WithTimeout(context.Background(), maxReplyTime)
	defer cancel()
	reply, err := c.client.RequestWithContext(ctx, requestSubject, []byte(id))
	if errors.Is(err, errReplyLost) {
		return replyLost, false
	}
	if err != nil {
		return "", false
	}
	if isCommand {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.replies[id] = wire.Code(reply.Data)
	}
	return wire.Code(reply.Data), true
}

// An expectation specifies which results are acceptable for a client's requests.
type expectation int

const (
	expectNothing expectation = iota
	expectReply               // every request gets a reply within `maxReplyTime`, and reads succeed
	expectSuccess
)

// withTraffic calls f while a client sends requests at random times, and waits for the replies.
func (c *cluster) withTraffic(want expectation, f func()) {
	ctx, cancel := context.WithCancel(c.t.Context())
	rng := rand.New(rand.NewPCG(c.rng.Uint64(), 0))
	c.pending.Go(func() {
		for wait.For(ctx, time.Duration(rng.Int64N(int64(400*time.Millisecond)))) {
			isCommand, sent := rng.IntN(2) == 0, time.Since(c.began)
			c.pending.Go(func() {
				switch code, answered := c.sendRequest(isCommand); {
				case want == expectNothing:
				case code == replyLost: // no node can know (invariant L5)
				case !answered:
					c.t.Errorf("the request at %s (command: %t) had no reply within %s", sent, isCommand, maxReplyTime)
				case code != "" && (want == expectSuccess || !isCommand):
					c.t.Errorf("the request at %s (command: %t) failed with %s", sent, isCommand, code)
				}
			})
		}
	})
	defer c.pending.Wait()
	defer cancel()
	f()
}

// requireSingleLeader checks that exactly one process is the leader and that it can commit a
// command. It returns that process.
func (c *cluster) requireSingleLeader() (leader *process) {
	c.t.Helper()
	for _, p := range c.nodes {
		if reason := p.authority.Distrusted(); reason != "" {
			c.t.Fatalf("%s distrusts the log: %s", p.self.Incarnation, reason)
		}
		if p.authority.IsLeader() {
			if leader != nil {
				c.t.Fatalf("both %s and %s lead", leader.self.Incarnation, p.self.Incarnation)
			}
			leader = p
		}
	}
	if code, answered := c.sendRequest(true); leader == nil || !answered || code != "" {
		c.t.Fatalf("no leader commits commands at %s: answered %t, code %q", time.Since(c.began), answered, code)
	}
	return leader
}

// shutDown kills all processes and then checks that the replies the client received are consistent
// with the log.
func (c *cluster) shutDown() {
	for _, p := range c.nodes {
		c.kill(p)
	}
	time.Sleep(time.Hour) // Wait for faults to end and for requests to time out.
	reader := ledger.New(ledger.Config{Read: readClocks}, c.net.log, baseLedger().State.Branch())
	if err := reader.CatchUp(context.Background()); err != nil {
		c.t.Error(err)
	}
	for id, code := range c.replies {
		switch committed := reader.State().Task(rehearsal.Operator.Tenant, id) != nil; {
		case code == "" && !committed:
			c.t.Errorf("%s was acknowledged, but is not in the log", id)
		case code == wire.ClockUntrusted && c.hasJumps && !committed:
		case code == wire.LedgerUnavailable && committed:
			c.t.Errorf("%s was reported as not committed, but is in the log", id)
		case code != "" && code != wire.LedgerUnavailable && code != wire.CommitUnknown:
			c.t.Errorf("%s was refused with %s", id, code)
		}
	}
	if c.t.Failed() {
		c.t.Log("trace:\n" + strings.Join(c.trace, "\n"))
	}
}
