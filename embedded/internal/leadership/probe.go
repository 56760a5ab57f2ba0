package leadership

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// maxMissedProbes is the number of consecutive failed probes after which the leader is considered
// failed. A single probe is not enough, because a stalled standby can miss a healthy leader's
// reply.
const maxMissedProbes = 3

// A header in the probe reply indicates whether the leader has started serving requests.
const (
	phaseHeader   = "Effectd-Phase"
	phaseStarting = "starting"
	phaseServing  = "serving"

	// blockedHeader is present if the leader cannot append (invariant L7).
	blockedHeader = "Effectd-Blocked"

	// probeBody is not empty, because a starting leader of an earlier release ignores an empty probe.
	probeBody = "{}"
)

// probeReply is the leader's reply to a probe.
type probeReply struct {
	leader    wire.AliveReply
	phase     string
	isBlocked bool
	clock     leaderClock
	qualifies bool // see [Member.compareClocks]
}

func (r probeReply) isDuplicateNode(self Identity) bool {
	return r.leader.Node == self.Node && r.leader.Incarnation != self.Incarnation
}

// probe sends up to the given number of probes, and returns the first reply. It gives up early if
// no node is subscribed.
func probe(ctx context.Context, peers Peers, id events.LedgerID, timers Timers, attempts int) (probeReply, bool) {
	for range attempts {
		attempt, cancel := context.WithTimeout(ctx, timers.ProbeTimeout)
		msg, err := peers.RequestWithContext(attempt, wire.NodeSubject(id, wire.NodeAlive), []byte(probeBody))
		cancel()
		if errors.Is(err, nats.ErrNoResponders) {
			break
		}
		if err != nil {
			continue
		}
		if leader, refusal := wire.Decode[wire.AliveReply](msg.Data); refusal == nil {
			return probeReply{leader: leader, phase: msg.Header.Get(phaseHeader), isBlocked: msg.Header.Get(blockedHeader) != "",
				clock: parseClockHeaders(msg.Header)}, true
		}
	}
	return probeReply{}, false
}

// HasLeader reports whether another process is the ledger's leader. It returns [ErrTwin] if that
// process runs under the same node name. HasLeader does not require access to the log.
func HasLeader(ctx context.Context, peers Peers, self Identity, timers Timers) (bool, error) {
	reply, found := probe(ctx, peers, self.LedgerID, timers.withDefaults(), maxMissedProbes)
	if found && reply.isDuplicateNode(self) {
		return true, ErrTwin
	}
	return found, nil
}

// findLeader reports whether another node is the leader. It retries probes that time out.
func (m *Member) findLeader(ctx context.Context) bool {
	_, found := m.probeLeader(ctx, maxMissedProbes)
	return found
}

// probeLeader probes the leader up to the given number of times and reports whether it replied. If
// it did, the member's state is updated from the reply.
func (m *Member) probeLeader(ctx context.Context, attempts int) (probeReply, bool) {
	before := m.ledger.clock.check()
	reply, found := probe(ctx, m.cfg.Peers, m.cfg.Self.LedgerID, m.cfg.Timers, attempts)
	if !found {
		return reply, false
	}
	if reply.isDuplicateNode(m.cfg.Self) {
		m.twin.Store(true)
	}
	m.recordLeaderContact()
	reply.qualifies = m.compareClocks(before, reply.clock)
	m.recordIfServing(reply)
	return reply, true
}

// recordIfServing lets the roster assign requests to the leader that has replied to a probe. A
// starting leader is not receiving requests yet.
func (m *Member) recordIfServing(reply probeReply) {
	if reply.phase == phaseServing {
		m.roster.RecordHeartbeat(wire.NodeBeat{Incarnation: reply.leader.Incarnation})
	}
}

// startAnsweringProbes starts replying to probes (invariant L2). The subscription does not use a
// queue group, because a stalled former leader would remain in the group, and the probes routed to
// it would go unanswered.
func (m *Member) startAnsweringProbes() error {
	if !m.isShared() || m.stopAnswering != nil {
		return nil
	}
	body := events.CanonicalOf(wire.AliveReply{Node: m.cfg.Self.Node, Incarnation: m.cfg.Self.Incarnation})
	stop, err := m.cfg.Peers.Subscribe(m.subject(wire.NodeAlive), func(request *nats.Msg) {
		phase := phaseStarting
		if m.joined.Load() {
			phase = phaseServing
		}
		if hasInbox(request) && m.isTrusted() {
			header := nats.Header{phaseHeader: {phase}, programHeader: {m.cfg.Self.Program}}
			if m.ledger.IsLeader() && m.appends.isBlocked() {
				header.Set(blockedHeader, "true")
			}
			if m.ledger.IsLeader() {
				m.addClockHeaders(header)
			}
			// Ignore the error, because a standby that does not get a reply sends another probe.
			_ = m.cfg.Peers.PublishMsg(&nats.Msg{Subject: request.Reply, Header: header, Data: body})
		}
	})
	if err != nil {
		return fmt.Errorf("subscribe to probes from other nodes: %w", err)
	}
	m.stopAnswering = stop
	return nil
}

func (m *Member) stopAnsweringProbes() {
	if m.stopAnswering != nil {
		m.stopAnswering()
		m.stopAnswering = nil
	}
}

// hasInbox reports whether a message's reply subject is an inbox. Replying to any other subject
// could write to a stream.
func hasInbox(msg *nats.Msg) bool { return strings.HasPrefix(msg.Reply, wire.InboxPrefix) }
