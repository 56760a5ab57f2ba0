package roster

import (
	"slices"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// due is a request that this node is to act on now.
type due struct {
	act  func(Duty)
	duty Duty
}

func act(all []due) {
	for _, d := range all {
		d.act(d.duty)
	}
}

// Look acts on what other nodes were to answer and cannot, or have missed. It is called
// several times a second.
func (r *Roster) Look() {
	r.mu.Lock()
	r.stood()
	now := r.now()
	var mine []due
	for id, q := range r.kept {
		there, waited := r.there(q.by), now.Sub(q.heard)
		if waited > r.timers.keep || there && r.nodes[q.by].mute && waited > r.timers.missed {
			delete(r.kept, id)
			continue
		}
		if there && (q.taken || waited <= r.timers.missed || q.by == r.successor) {
			continue
		}
		if q.Command && q.duty == Serve {
			q.duty = Unknown // Q3
		}
		q.by, q.heard, q.taken = r.pick(id, q.by), now, false
		if q.by == r.self {
			mine = append(mine, r.claim(q))
		}
	}
	for id, at := range r.over {
		if now.Sub(at) > r.timers.told {
			delete(r.over, id)
		}
	}
	r.mu.Unlock()
	act(mine)
}

// claim takes over a request that another node was to answer.
func (r *Roster) claim(q *request) due {
	delete(r.kept, q.ID)
	r.take(q.ID)
	return due{q.Act, q.duty}
}

// stood notices that this process has stood still. It has heard nothing meanwhile, and
// that proves nothing about the others.
func (r *Roster) stood() {
	now := r.now()
	gap := now.Sub(r.looked)
	if r.looked.IsZero() {
		gap = 0
	}
	r.looked = now
	if gap < r.timers.stall {
		return
	}
	for i, n := range r.nodes {
		n.heard = n.heard.Add(gap)
		r.nodes[i] = n
	}
	for _, q := range r.kept {
		q.heard = q.heard.Add(gap)
	}
	if !r.dubious {
		r.dubious = true
		go r.woken()
	}
}

// Awake says that all is heard that came while this process stood still.
func (r *Roster) Awake() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.dubious = false
}

// Told takes the beat of another node.
func (r *Roster) Told(b wire.NodeBeat) {
	if b.Incarnation == r.self {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.nodes[b.Incarnation] = node{heard: r.now()}
	r.taken(b.Incarnation, b.Taken)
	for _, id := range b.Answered {
		r.forget(id)
	}
	if b.Leaving { // what it has taken it still answers
		r.gone = b.Incarnation
		for id, q := range r.kept {
			if q.by == b.Incarnation && q.taken {
				delete(r.kept, id)
			}
		}
		delete(r.nodes, b.Incarnation)
	}
}

// taken notes that a node answers requests.
func (r *Roster) taken(by events.Incarnation, all []ID) {
	for _, id := range all {
		if q := r.kept[id]; q != nil {
			q.by, q.taken = by, true
		} else if _, own := r.own[id]; !own {
			r.over[id] = r.now()
		}
	}
}

func (r *Roster) forget(id ID) {
	if r.kept[id] == nil {
		r.over[id] = r.now()
	}
	delete(r.kept, id)
}

// Alive notes that a node is there which sends no beats, as those of version 0.1.
func (r *Roster) Alive(i events.Incarnation) {
	r.mu.Lock()
	defer r.mu.Unlock()
	n, known := r.nodes[i]
	if i != r.self {
		r.nodes[i] = node{heard: r.now(), mute: n.mute || !known}
	}
}

// Tell gives the next beat to send. What was not sent is in the one after it.
func (r *Roster) Tell(send func(wire.NodeBeat) error) error {
	r.mu.Lock()
	beat := r.news
	if r.absent && !beat.Leaving {
		r.mu.Unlock()
		return nil // it has not joined yet
	}
	r.news = wire.NodeBeat{Incarnation: r.self}
	r.mu.Unlock()
	err := send(beat)
	if err != nil {
		r.mu.Lock()
		r.news.Taken = append(beat.Taken, r.news.Taken...)
		r.news.Answered = append(beat.Answered, r.news.Answered...)
		r.mu.Unlock()
	}
	return err
}

// Join has this node take its part of the requests. The next beat says so.
func (r *Roster) Join() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.absent = r.left
}

// Leave has this node take nothing any more while others are there. The next beat says so.
func (r *Roster) Leave() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.absent, r.left, r.news.Leaving = true, true, true
}

// Leads says who leads, by the log.
func (r *Roster) Leads(i events.Incarnation) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.leader != i {
		r.leader, r.successor = i, ""
	}
}

// LeaderThere reports whether another node leads that has said a word lately.
func (r *Roster) LeaderThere() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.leader != r.self && r.there(r.leader)
}

// Successors are the nodes that this one can hand over to.
func (r *Roster) Successors() []events.Incarnation {
	r.mu.Lock()
	defer r.mu.Unlock()
	var out []events.Incarnation
	for i, n := range r.nodes {
		if !n.mute && r.there(i) {
			out = append(out, i)
		}
	}
	slices.Sort(out)
	return out
}

// Cede leaves commands to another node from now on. It returns those that this node has
// taken: it answers them itself.
func (r *Roster) Cede(to events.Incarnation) []ID {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.successor = to
	taken := slices.Concat(r.news.Taken, r.news.Answered)
	for id := range r.own {
		taken = append(taken, id)
	}
	return taken
}

// Keep ends a [Roster.Cede] that came to nothing: this node serves what it has left to
// the other one.
func (r *Roster) Keep() {
	r.mu.Lock()
	to := r.successor
	r.successor = ""
	mine := r.inherit(to)
	r.mu.Unlock()
	act(mine)
}

// Succeed has this node lead after another one, which has taken these requests and has
// left all others to it.
func (r *Roster) Succeed(from events.Incarnation, taken []ID) {
	r.mu.Lock()
	r.leader, r.successor = r.self, ""
	r.taken(from, taken)
	mine := r.inherit(from)
	r.mu.Unlock()
	act(mine)
}

// inherit claims the commands that another node has left.
func (r *Roster) inherit(from events.Incarnation) []due {
	var mine []due
	for _, q := range r.kept {
		if q.Command && q.duty == Serve && q.by == from && !q.taken {
			mine = append(mine, r.claim(q))
		}
	}
	return mine
}
