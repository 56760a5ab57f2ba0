package roster

import (
	"hash/fnv"
	"sync"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A Duty is what a node must do with a request.
type Duty int

const (
	Serve   Duty = iota // serve the request
	Refuse              // refuse the request, because there is no leader
	Late                // refuse the request, because it arrived while this process was stalled
	Unknown             // report an unknown outcome, because the leader has not replied
)

// An ID identifies a request across all nodes. It recurs if a client reuses a reply subject. It is
// limited to 53 bits so that it fits in a JSON number.
type ID = int64

// IDOf returns the ID of the request with the given reply subject.
func IDOf(reply string) ID { return ID(hashString(reply) >> 11) }

func hashString(s string) uint64 {
	h := fnv.New64a()
	_, _ = h.Write([]byte(s))
	return mix64(h.Sum64())
}

// A Request is one request that a node has received. Act is called at most once, with no lock held.
type Request struct {
	ID      ID
	Command bool // whether the request is a command, which only the leader can serve
	Act     func(Duty)
}

// maxBufferedRequests limits how many requests are buffered in case their assigned node fails.
const maxBufferedRequests = 1 << 14

// timeouts contains a roster's timeouts, all of which are derived from the `silence` timeout.
type timeouts struct {
	silence time.Duration // a node is considered gone after this long without a heartbeat
	// missed is how long to wait for a live node to report that it has taken a request. After that,
	// the node is assumed not to have received the request.
	missed   time.Duration
	stall    time.Duration // the shortest stall of this process that other nodes might notice
	keep     time.Duration // how long a request assigned to another node is buffered
	remember time.Duration // how long to remember that another node took a request
}

func newTimeouts(silence time.Duration) timeouts {
	return timeouts{silence: silence, missed: silence * 3 / 4, stall: silence / 2, keep: 300 * silence, remember: 5 * silence}
}

// A Roster tracks the other nodes and their requests. It is safe for concurrent use.
type Roster struct {
	self       events.Incarnation
	timers     timeouts
	now        func() time.Time
	onStallEnd func() // called in a new goroutine after this process has stalled

	mu            sync.Mutex
	absent        bool // if set, this node replies only when no other node is present
	left          bool // this node has left permanently
	vacant        bool // the NATS server has confirmed that there is no leader
	leader        events.Incarnation
	gone          events.Incarnation               // the last node that announced that it is leaving
	successor     events.Incarnation               // the next leader, if this node is handing over leadership
	heir          events.Incarnation               // the next leader, if another node is handing over leadership
	nodes         map[events.Incarnation]time.Time // when each other node was last heard
	kept          map[ID]*bufferedRequest
	takenByOthers map[ID]time.Time // when other nodes reported taking requests that have yet to arrive
	received      recentIDs        // requests that have arrived
	own           map[ID]struct{}  // requests that this node has taken but not yet replied to
	nextBeat      wire.NodeBeat    // the next heartbeat
	lastTick      time.Time        // when this process last ran
	slack         time.Duration    // see [Roster.ExpectLateTick]
	// requests that arrived during a stall may not have been read yet
	draining bool
}

// A bufferedRequest is a request that is assigned to another node, and is kept in case that node
// fails.
type bufferedRequest struct {
	Request
	duty       Duty
	assignee   events.Incarnation
	assignedAt time.Time // when the request was assigned to its current assignee
	taken      bool      // the assignee has reported that it will reply
}

// New returns the roster of a node that has not joined yet. A node is considered gone after it has
// been silent for the given time. The `woken` callback is called after this process has stalled,
// and must call [Roster.Awake] once the requests that arrived during the stall have been read.
func New(self events.Incarnation, silence time.Duration, now func() time.Time, woken func()) *Roster {
	return &Roster{self: self, timers: newTimeouts(silence), now: now, onStallEnd: woken, absent: true, nodes: map[events.Incarnation]time.Time{}, kept: map[ID]*bufferedRequest{},
		takenByOthers: map[ID]time.Time{}, own: map[ID]struct{}{}, nextBeat: wire.NodeBeat{Incarnation: self}}
}

// Receive assigns a request to a node. If the request is assigned to this node, now or after a
// reassignment, q.Act is called.
func (r *Roster) Receive(q Request) {
	r.mu.Lock()
	r.detectStall()
	r.received.add(q.ID)
	if _, over := r.takenByOthers[q.ID]; over {
		delete(r.takenByOthers, q.ID)
		r.mu.Unlock()
		return
	}
	by, duty := r.assign(q)
	if by == r.self {
		r.take(q.ID)
		r.mu.Unlock()
		q.Act(duty)
		return
	}
	if len(r.kept) < maxBufferedRequests {
		r.kept[q.ID] = &bufferedRequest{Request: q, duty: duty, assignee: by, assignedAt: r.now()}
	}
	r.mu.Unlock()
}

// assign returns the node to which a new request is assigned, and what that node must do with the
// request.
func (r *Roster) assign(q Request) (events.Incarnation, Duty) {
	switch {
	case !q.Command:
		return r.pickNode(q.ID, ""), Serve
	case r.successor != "":
		return r.successor, Serve
	case r.leader == r.self && r.draining && len(r.nodes) > 0:
		// The command may have arrived during a stall (invariant Q4).
		return r.self, Late
	case r.leader == r.self || r.isAlive(r.leader):
		return r.leader, Serve
	}
	// The old leader has handed over leadership, but this node has not yet seen the new leader in
	// the log.
	if r.leader == r.gone && r.isAlive(r.heir) {
		return r.heir, Serve
	}
	// The outcome is unknown if another node could decide the command. A leader that has stopped
	// sending heartbeats may still receive it, or another standby may have just taken over.
	if r.leader != "" && r.leader != r.gone && !r.vacant || r.hasPeers() {
		return r.pickNode(q.ID, ""), Unknown
	}
	return r.pickNode(q.ID, ""), Refuse
}

// take records that this node will reply to a request.
func (r *Roster) take(id ID) {
	r.own[id] = struct{}{}
	r.nextBeat.Taken = append(r.nextBeat.Taken, id)
}

// Busy returns the number of requests that this node has taken and not replied to.
func (r *Roster) Busy() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.own)
}

// Answered records that this node has replied to a request.
func (r *Roster) Answered(id ID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.own, id)
	r.nextBeat.Answered = append(r.nextBeat.Answered, id)
}

// isAlive reports whether another node has sent a message recently.
func (r *Roster) isAlive(i events.Incarnation) bool {
	heard, known := r.nodes[i]
	return known && r.now().Sub(heard) < r.timers.silence
}

// hasPeers reports whether any other node is present.
func (r *Roster) hasPeers() bool {
	for i := range r.nodes {
		if r.isAlive(i) {
			return true
		}
	}
	return false
}

// pickNode chooses a live node by rendezvous hashing, avoiding the excluded node if possible. All
// nodes make the same choice, and requests are spread evenly.
func (r *Roster) pickNode(id ID, exclude events.Incarnation) events.Incarnation {
	var best events.Incarnation
	var maxWeight uint64
	consider := func(i events.Incarnation) {
		if weight := mix64(hashString(string(i)) ^ uint64(id)); best == "" || weight > maxWeight {
			best, maxWeight = i, weight
		}
	}
	for i := range r.nodes {
		if i != exclude && r.isAlive(i) {
			consider(i)
		}
	}
	if best == "" || !r.absent && exclude != r.self {
		consider(r.self)
	}
	return best
}

// mix64 is the splitmix64 finalizer.
func mix64(x uint64) uint64 {
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}
