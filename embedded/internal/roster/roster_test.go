package roster

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A cluster is a set of rosters that share a clock. Heartbeats are delivered instantly.
type cluster struct {
	*testing.T
	time    time.Time
	nodes   map[events.Incarnation]*Roster
	stalled map[events.Incarnation]bool // stalled nodes neither send nor receive
	mu      sync.Mutex
	acts    map[ID][]string
}

func newCluster(t *testing.T, names ...events.Incarnation) *cluster {
	w := &cluster{T: t, time: time.Unix(1_800_000_000, 0), nodes: map[events.Incarnation]*Roster{}, stalled: map[events.Incarnation]bool{}, acts: map[ID][]string{}}
	for _, name := range names {
		w.nodes[name] = New(name, 2*time.Second, func() time.Time { return w.time }, func() {})
		w.nodes[name].Join()
		w.nodes[name].SetLeader(names[0])
	}
	w.advance(time.Second)
	return w
}

// advance moves the clock forward and exchanges heartbeats.
func (c *cluster) advance(d time.Duration) {
	c.Helper()
	const step = 100 * time.Millisecond
	for ; d > 0; d -= step {
		c.time = c.time.Add(step)
		for name, r := range c.nodes {
			if c.stalled[name] {
				continue
			}
			r.Tick()
			_ = r.SendHeartbeat(func(b wire.NodeBeat) error {
				for to, other := range c.nodes {
					if !c.stalled[to] {
						other.RecordHeartbeat(b)
					}
				}
				return nil
			})
		}
	}
}

// deliver delivers a request to every node that is not stalled or excluded.
func (c *cluster) deliver(reply string, command bool, but ...events.Incarnation) ID {
	id := IDOf(reply)
	for name, r := range c.nodes {
		if c.stalled[name] || len(but) > 0 && but[0] == name {
			continue
		}
		r.Receive(c.newRequest(name, id, command))
	}
	return id
}

func (c *cluster) newRequest(name events.Incarnation, id ID, command bool) Request {
	return Request{ID: id, Command: command, Act: func(d Duty) {
		c.mu.Lock()
		c.acts[id] = append(c.acts[id], fmt.Sprint(name, d))
		c.mu.Unlock()
		c.nodes[name].Answered(id)
	}}
}

func (c *cluster) assertActions(id ID, want ...string) {
	c.Helper()
	c.mu.Lock()
	defer c.mu.Unlock()
	if got := c.acts[id]; fmt.Sprint(got) != fmt.Sprint(want) {
		c.Errorf("got actions %v, want %v", got, want)
	}
}

// Each request gets exactly one reply. Commands go to the leader, and reads are spread across the
// nodes (invariants Q1 and Q2).
func TestExactlyOneNodeReplies(t *testing.T) {
	w := newCluster(t, "a", "b", "c")
	w.assertActions(w.deliver("command", true), fmt.Sprint("a", Serve))
	by := map[string]int{}
	for i := range 300 {
		id := w.deliver(fmt.Sprint(i), false)
		if len(w.acts[id]) != 1 {
			t.Fatalf("%v", w.acts[id])
		}
		by[w.acts[id][0]]++
	}
	for who, n := range by {
		if n < 50 {
			t.Errorf("%s has %d of 300 reads", who, n)
		}
	}
	w.advance(5 * time.Second)
	if len(by) != 3 || len(w.acts) != 301 {
		t.Errorf("%v, %d requests", by, len(w.acts))
	}
	for id, acts := range w.acts {
		if len(acts) != 1 {
			t.Errorf("%d: %v", id, acts)
		}
	}
}

// If the leader stalls, another node replies to the requests that were assigned to it (invariant
// Q3). When the leader resumes, it refuses the commands that arrived during the stall (invariant
// Q4).
func TestOtherNodeRepliesForStalledLeader(t *testing.T) {
	w := newCluster(t, "a", "b")
	w.stalled["a"] = true
	before, read := w.deliver("before", true), w.deliver("read 1", false)
	w.advance(2500 * time.Millisecond)
	w.assertActions(before, fmt.Sprint("b", Unknown))
	w.assertActions(read, fmt.Sprint("b", Serve))
	w.assertActions(w.deliver("while the leader is silent", true), fmt.Sprint("b", Unknown))
	w.nodes["b"].SetLeader("b")
	w.assertActions(w.deliver("the next", true), fmt.Sprint("b", Serve))
	w.stalled["a"] = false
	w.nodes["a"].Receive(w.newRequest("a", IDOf("late"), true))
	w.assertActions(IDOf("late"), fmt.Sprint("a", Late))
}

// If a live node misses a request, another node replies.
func TestMissedRequestIsReassigned(t *testing.T) {
	w := newCluster(t, "a", "b")
	command := w.deliver("command", true, "a")
	w.advance(1800 * time.Millisecond)
	w.assertActions(command, fmt.Sprint("b", Unknown))
}

// During a handover, the old leader replies to the requests that it has already taken, and the new
// leader replies to the rest. Each request gets exactly one reply, even if the handover is
// canceled.
func TestEachRequestGetsOneReplyDuringHandover(t *testing.T) {
	w := newCluster(t, "a", "b")
	slow := IDOf("slow")
	w.nodes["a"].Receive(Request{ID: slow, Command: true, Act: func(Duty) {}})
	w.nodes["b"].Receive(w.newRequest("b", slow, true))
	taken := w.nodes["a"].Cede("b")
	between := w.deliver("between", true)
	w.assertActions(between)
	w.nodes["b"].TakeOver("a", taken)
	w.assertActions(between, fmt.Sprint("b", Serve))
	w.nodes["a"].SetLeader("b")
	w.assertActions(w.deliver("after", true), fmt.Sprint("b", Serve))

	w.nodes["b"].Cede("a")
	kept := w.deliver("kept", true)
	w.nodes["b"].CancelCede()
	w.assertActions(kept, fmt.Sprint("b", Serve))
	w.advance(5 * time.Second)
	w.assertActions(slow)
	w.assertActions(between, fmt.Sprint("b", Serve))
	w.assertActions(kept, fmt.Sprint("b", Serve))
}

// A node that is leaving does not take any new requests.
func TestLeavingNodeTakesNoRequests(t *testing.T) {
	w := newCluster(t, "a", "b")
	w.nodes["b"].Leave()
	for i := range 20 {
		w.deliver(fmt.Sprint(i), false)
	}
	w.advance(time.Second)
	for i := range 20 {
		w.assertActions(IDOf(fmt.Sprint(i)), fmt.Sprint("a", Serve))
	}
	for i := range 20 {
		w.assertActions(w.deliver(fmt.Sprint("later ", i), false), fmt.Sprint("a", Serve))
	}
}

// Once a node has left, a delayed message from it does not make it eligible to become the leader
// again.
func TestLateHeartbeatDoesNotReviveNode(t *testing.T) {
	r := newCluster(t, "a", "b").nodes["a"]
	r.RecordHeartbeat(wire.NodeBeat{Incarnation: "b", Leaving: true})
	r.RecordHeartbeat(wire.NodeBeat{Incarnation: "b"})
	if got := r.Successors(); len(got) != 0 || r.hasPeers() {
		t.Errorf("the node is present again; successors: %v", got)
	}
}
