package roster

import (
	"slices"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// assignment is a request that this node must act on now.
type assignment struct {
	act  func(Duty)
	duty Duty
}

func runAssignments(all []assignment) {
	for _, d := range all {
		d.act(d.duty)
	}
}

// Tick reassigns each request whose assigned node has failed or did not receive it. Call Tick
// several times per second.
func (r *Roster) Tick() {
	r.mu.Lock()
	r.detectStall()
	r.slack = 0
	now := r.now()
	var mine []assignment
	for id, q := range r.kept {
		alive, waited := r.isAlive(q.assignee), now.Sub(q.assignedAt)
		if waited > r.timers.keep {
			delete(r.kept, id)
			continue
		}
		if alive && (q.taken || waited <= r.timers.missed || q.assignee == r.successor) {
			continue
		}
		if q.Command && q.duty == Serve {
			q.duty = Unknown // The leader may have decided the command (invariant Q3).
		}
		q.assignee, q.assignedAt, q.taken = r.pickNode(id, q.assignee), now, false
		if q.assignee == r.self {
			mine = append(mine, r.claim(q))
		}
	}
	for id, at := range r.takenByOthers {
		if now.Sub(at) > r.timers.remember {
			delete(r.takenByOthers, id)
		}
	}
	r.received.expire(now, r.timers.remember)
	r.mu.Unlock()
	runAssignments(mine)
}

// IsIdle reports whether this node has no request to watch for another node, and none to report.
func (r *Roster) IsIdle() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.kept)+len(r.nextBeat.Taken)+len(r.nextBeat.Answered) == 0
}

// ExpectLateTick announces, right after a heartbeat, that the next [Roster.Tick] comes up to a quarter of
// the silence timeout later. A gap that includes this sleep counts as a stall a little later than usual,
// but still before another node could notice it.
func (r *Roster) ExpectLateTick() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.slack = r.timers.silence / 6
}

// claim assigns a buffered request to this node.
func (r *Roster) claim(q *bufferedRequest) assignment {
	delete(r.kept, q.ID)
	r.take(q.ID)
	return assignment{q.Act, q.duty}
}

// detectStall checks whether this process has stalled. If so, it extends all timeouts, because this
// process could not receive heartbeats during the stall and would otherwise assume that the other
// nodes had failed.
func (r *Roster) detectStall() {
	now := r.now()
	gap := now.Sub(r.lastTick)
	if r.lastTick.IsZero() {
		gap = 0
	}
	r.lastTick = now
	if gap < r.timers.stall+r.slack {
		return
	}
	for i, heard := range r.nodes {
		r.nodes[i] = heard.Add(gap)
	}
	for _, q := range r.kept {
		q.assignedAt = q.assignedAt.Add(gap)
	}
	if !r.draining {
		r.draining = true
		go r.onStallEnd()
	}
}

// Awake records that all requests that arrived during a stall have been read.
func (r *Roster) Awake() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.draining = false
}

// RecordHeartbeat records another node's heartbeat.
func (r *Roster) RecordHeartbeat(b wire.NodeBeat) {
	if b.Incarnation == r.self {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if b.Incarnation != r.gone { // A delayed heartbeat must not revive a node that has left.
		r.nodes[b.Incarnation] = r.now()
	}
	r.markTaken(b.Incarnation, b.Taken)
	for _, id := range b.Answered {
		r.forget(id)
	}
	if b.Leaving { // A leaving node still replies to the requests that it has taken.
		r.gone = b.Incarnation
		next := r.leader
		if next == r.gone {
			next = r.heir
		}
		for id, q := range r.kept {
			switch {
			case q.assignee != r.gone:
			case q.taken:
				delete(r.kept, id)
			case q.Command && q.duty == Serve && r.isAlive(next):
				// The command was handed over to the next leader.
				q.assignee = next
			}
		}
		delete(r.nodes, b.Incarnation)
	}
}

// markTaken records that another node will reply to the given requests.
func (r *Roster) markTaken(by events.Incarnation, all []ID) {
	for _, id := range all {
		if q := r.kept[id]; q != nil {
			q.assignee, q.taken = by, true
		} else if _, own := r.own[id]; !own {
			r.expectTaken(id)
		}
	}
}

func (r *Roster) forget(id ID) {
	if r.kept[id] == nil {
		r.expectTaken(id)
	}
	delete(r.kept, id)
}

// expectTaken makes this node ignore a request whose report has overtaken it. A report that follows
// its request says nothing about the next one with that ID (invariant Q5).
func (r *Roster) expectTaken(id ID) {
	if !r.received.has(id) {
		r.takenByOthers[id] = r.now()
	}
}

// SendHeartbeat calls `send` with the next heartbeat. If `send` fails, the unsent information is
// included in the following heartbeat.
func (r *Roster) SendHeartbeat(send func(wire.NodeBeat) error) error {
	r.mu.Lock()
	beat := r.nextBeat
	if r.absent && !beat.Leaving {
		r.mu.Unlock()
		return nil // This node has not joined yet.
	}
	r.nextBeat = wire.NodeBeat{Incarnation: r.self}
	r.mu.Unlock()
	err := send(beat)
	if err != nil {
		r.mu.Lock()
		r.nextBeat.Taken = append(beat.Taken, r.nextBeat.Taken...)
		r.nextBeat.Answered = append(beat.Answered, r.nextBeat.Answered...)
		r.mu.Unlock()
	}
	return err
}

// Join marks this node as a member of the roster, so that it starts to send heartbeats and to take
// its share of the requests.
func (r *Roster) Join() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.absent = r.left
}

// Leave stops this node from taking new requests, unless it is the only node left. The other nodes
// learn that it is leaving from its next heartbeat.
func (r *Roster) Leave() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.absent, r.left, r.nextBeat.Leaving = true, true, true
}

// SetLeader records which node the log identifies as the leader.
func (r *Roster) SetLeader(i events.Incarnation) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.leader != i {
		r.leader, r.successor, r.heir = i, "", ""
	}
}

// SetVacant records whether the NATS server has confirmed that there is no leader, not even a
// stalled one.
func (r *Roster) SetVacant(vacant bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.vacant = vacant
}

// Successors returns the nodes to which this node can hand over leadership.
func (r *Roster) Successors() []events.Incarnation {
	r.mu.Lock()
	defer r.mu.Unlock()
	var out []events.Incarnation
	for i := range r.nodes {
		if r.isAlive(i) {
			out = append(out, i)
		}
	}
	slices.Sort(out)
	return out
}

// HasLeft reports whether i is the node that most recently announced that it is leaving.
func (r *Roster) HasLeft(i events.Incarnation) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return i == r.gone
}

// Cede starts a handover by assigning all new commands to the node `to`. It returns the IDs of the
// requests that this node has already accepted and remains responsible for replying to.
func (r *Roster) Cede(to events.Incarnation) []ID {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.successor = to
	taken := slices.Concat(r.nextBeat.Taken, r.nextBeat.Answered)
	for id := range r.own {
		taken = append(taken, id)
	}
	return taken
}

// HandingOver records that the current leader, which is not this node, has asked another standby to
// take over.
func (r *Roster) HandingOver(from, to events.Incarnation) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if from == r.leader {
		r.heir = to
	}
}

// CancelCede cancels the handover that [Roster.Cede] started. This node then serves the commands
// that it had assigned to its intended successor.
func (r *Roster) CancelCede() {
	r.mu.Lock()
	to := r.successor
	r.successor = ""
	mine := r.takeOverCommands(to)
	r.mu.Unlock()
	runAssignments(mine)
}

// TakeOver makes this node the leader after a handover. This node then serves the commands that the
// previous leader did not take.
func (r *Roster) TakeOver(from events.Incarnation, taken []ID) {
	r.mu.Lock()
	r.leader, r.successor, r.heir = r.self, "", ""
	r.markTaken(from, taken)
	mine := r.takeOverCommands(from)
	r.mu.Unlock()
	runAssignments(mine)
}

// takeOverCommands claims the commands that were assigned to the node `from`, except for those that
// it has already taken.
func (r *Roster) takeOverCommands(from events.Incarnation) []assignment {
	var mine []assignment
	for _, q := range r.kept {
		if q.Command && q.duty == Serve && q.assignee == from && !q.taken {
			mine = append(mine, r.claim(q))
		}
	}
	return mine
}
