package roster

import (
	"hash/fnv"
	"sync"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// Duty is what a node is to do with a request.
type Duty int

const (
	Serve   Duty = iota // serve the request
	Refuse              // refuse it, because no node leads
	Late                // refuse it, because it came while this process stood still
	Unknown             // say that nobody knows what became of it: the node that led has not answered
)

// ID names a request among those of some minutes, for all nodes alike: 53 bits, which a
// JSON number holds.
type ID = int64

// IDOf is the id of the request with this reply subject.
func IDOf(reply string) ID { return ID(digest(reply) >> 11) }

func digest(s string) uint64 {
	h := fnv.New64a()
	_, _ = h.Write([]byte(s))
	return mix(h.Sum64())
}

// Request is one request as a node hears it. Act is called at most once, without a lock.
type Request struct {
	ID      ID
	Command bool // the leader alone serves it
	Act     func(Duty)
}

// mostKept bounds the number of requests that are kept for other nodes.
const mostKept = 1 << 14

// timers are the timeouts of a roster. All derive from silence.
type timers struct {
	silence time.Duration // a node without a heartbeat for this long is gone
	missed  time.Duration // a live node that has not reported a request by then has missed it
	stall   time.Duration // other nodes may notice a stall of this length
	keep    time.Duration // how long a request is kept for another node
	told    time.Duration // how long to remember that another node took a request
}

func newTimers(silence time.Duration) timers {
	return timers{silence: silence, missed: silence * 3 / 4, stall: silence / 2, keep: 300 * silence, told: 5 * silence}
}

// Roster is what a node knows of the others. It is safe for concurrent use.
type Roster struct {
	self   events.Incarnation
	timers timers
	now    func() time.Time
	woken  func() // called, on its own, when this process has stood still

	mu        sync.Mutex
	absent    bool // this node answers only if nobody else is there
	left      bool // for good
	leader    events.Incarnation
	gone      events.Incarnation // the last one that said that it leaves
	successor events.Incarnation // whom this node, the leader, hands over to
	nodes     map[events.Incarnation]node
	kept      map[ID]*request
	over      map[ID]time.Time // taken or answered by others, by when it was said
	own       map[ID]struct{}  // what this node has taken and not answered
	news      wire.NodeBeat    // what the next beat says
	looked    time.Time        // when Look was called last
	dubious   bool             // since this process stood still
}

// node is another node.
type node struct {
	heard time.Time
	mute  bool // its beats do not name requests, as those of version 0.1
}

// request is one that another node is to answer.
type request struct {
	Request
	duty  Duty
	by    events.Incarnation
	heard time.Time // when this node heard it, or when the node "by" became the one to answer it
	taken bool      // the node "by" has said that it answers it
}

// New returns the roster of a node that knows nobody yet, and has not joined. woken is called when this
// process has stood still; it calls [Roster.Awake] when all is read that came meanwhile.
func New(self events.Incarnation, silence time.Duration, now func() time.Time, woken func()) *Roster {
	return &Roster{self: self, timers: newTimers(silence), now: now, woken: woken, absent: true, nodes: map[events.Incarnation]node{}, kept: map[ID]*request{},
		over: map[ID]time.Time{}, own: map[ID]struct{}{}, news: wire.NodeBeat{Incarnation: self}}
}

// Hear has a request acted on, by this node now or later, or by another one.
func (r *Roster) Hear(q Request) {
	r.mu.Lock()
	r.stood()
	if _, over := r.over[q.ID]; over {
		r.mu.Unlock()
		return
	}
	by, duty := r.first(q)
	if by == r.self {
		r.take(q.ID)
		r.mu.Unlock()
		q.Act(duty)
		return
	}
	if len(r.kept) < mostKept {
		r.kept[q.ID] = &request{Request: q, duty: duty, by: by, heard: r.now()}
	}
	r.mu.Unlock()
}

// first names who answers a request that nobody has heard before.
func (r *Roster) first(q Request) (events.Incarnation, Duty) {
	switch {
	case !q.Command:
		return r.pick(q.ID, ""), Serve
	case r.successor != "":
		return r.successor, Serve
	case r.leader == r.self && r.dubious && len(r.nodes) > 0: // Q4
		return r.self, Late
	case r.leader == r.self || r.there(r.leader):
		return r.leader, Serve
	}
	if r.leader != "" && r.leader != r.gone { // it may hear this request, and not be heard
		return r.pick(q.ID, ""), Unknown
	}
	return r.pick(q.ID, ""), Refuse
}

// take notes that this node answers a request.
func (r *Roster) take(id ID) {
	r.own[id] = struct{}{}
	r.news.Taken = append(r.news.Taken, id)
}

// Busy is how many requests this node has taken and not answered.
func (r *Roster) Busy() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.own)
}

// Answered notes that this node has.
func (r *Roster) Answered(id ID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.own, id)
	r.news.Answered = append(r.news.Answered, id)
}

// there reports whether another node has said a word lately.
func (r *Roster) there(i events.Incarnation) bool {
	n, known := r.nodes[i]
	return known && r.now().Sub(n.heard) < r.timers.silence
}

// pick names one of those who are there, the same for all, and each equally often.
func (r *Roster) pick(id ID, but events.Incarnation) events.Incarnation {
	var best events.Incarnation
	var most uint64
	consider := func(i events.Incarnation) {
		if weight := mix(digest(string(i)) ^ uint64(id)); best == "" || weight > most {
			best, most = i, weight
		}
	}
	for i, n := range r.nodes {
		if i != but && !n.mute && r.there(i) {
			consider(i)
		}
	}
	if best == "" || !r.absent && but != r.self {
		consider(r.self)
	}
	return best
}

// mix spreads a number over all its bits (splitmix64).
func mix(x uint64) uint64 {
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}
