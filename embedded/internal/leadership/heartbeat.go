package leadership

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/embedded/internal/roster"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
)

// leaveGracePeriod is how long a stopping node waits for its in-flight requests to finish. Unlike
// the other timeouts, it does not scale with [Timers.LeaderTimeout], because a single long-polling
// request is enough to delay shutdown by the whole grace period.
const leaveGracePeriod = time.Second

// Listen subscribes to messages from the other nodes for as long as the connection is open. Call
// Listen only if the log is shared, and then run [Member.Heartbeats].
func (m *Member) Listen(ctx context.Context) error {
	for verb, handle := range map[wire.NodeVerb]func(*nats.Msg){
		wire.NodeBeatVerb: m.onHeartbeat,
		wire.NodeHandOver: func(msg *nats.Msg) { m.onHandOver(ctx, msg) },
		wire.NodeCede:     func(msg *nats.Msg) { m.onCede(ctx, msg) },
	} {
		if _, err := m.cfg.Peers.Subscribe(m.subject(verb), handle); err != nil {
			return fmt.Errorf("subscribe to %s messages from other nodes: %w", verb, err)
		}
	}
	// Find the leader now, so that even the first requests are assigned to the right node.
	if !m.isTrusted() {
		m.updateRoster()
		// This node never leads, so it does not compare its clock with the leader's.
		reply, _ := probe(ctx, m.cfg.Peers, m.cfg.Self.LedgerID, m.cfg.Timers, maxMissedProbes)
		m.recordIfServing(reply)
	} else if !m.ledger.HasWriter() {
		m.updateRoster()
		m.findLeader(ctx)
	}
	m.checkLeaderVacancy(ctx)
	return nil
}

// Heartbeats updates the roster and sends heartbeats until ctx is canceled.
func (m *Member) Heartbeats(ctx context.Context) {
	var probing sync.WaitGroup
	defer probing.Wait()
	probing.Go(func() {
		for wait.For(ctx, m.cfg.Timers.ProbeInterval) {
			for m.isTrusted() && ctx.Err() == nil {
				wait.For(ctx, m.cfg.Timers.untilIdleBeat())
			}
			m.checkLeaderVacancy(ctx)
		}
	})
	var seen uint64
	for i, quiet := 0, 0; ctx.Err() == nil; i++ {
		wasIdle := quiet >= quietPolls
		quiet++
		if seq := m.cfg.Projection.State().Seq(); seq != seen || !m.roster.IsIdle() {
			seen, quiet = seq, 0
		}
		m.updateRoster()
		if i%2 == 0 || wasIdle || quiet >= quietPolls {
			// If the send fails, the next heartbeat includes the same information.
			_ = m.roster.SendHeartbeat(m.sendHeartbeat)
		}
		if quiet < quietPolls {
			m.cfg.Clock.Sleep(ctx, m.cfg.Timers.PollInterval)
			continue
		}
		m.roster.ExpectLateTick()
		m.sleepUntilEntryAfter(ctx, seen, m.cfg.Timers.untilIdleBeat())
	}
}

// checkLeaderVacancy checks whether the ledger currently has a leader. The check is needed only on
// a node that distrusts the log. Such a node never takes over, so it would otherwise keep reporting
// unknown outcomes for as long as there is no leader.
//
// A timeout does not prove that the leader is gone, because a stalled leader is still subscribed to
// probes (invariant L2). Only a "no responders" reply does.
func (m *Member) checkLeaderVacancy(ctx context.Context) {
	if !m.isTrusted() {
		m.setVacant(m.isLeadershipVacant(ctx))
	}
}

func (m *Member) setVacant(vacant bool) {
	m.vacant.Store(vacant)
	m.roster.SetVacant(vacant)
}

func (m *Member) isLeadershipVacant(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, m.cfg.Timers.ProbeTimeout)
	defer cancel()
	_, err := m.cfg.Peers.RequestWithContext(ctx, m.subject(wire.NodeAlive), nil)
	return errors.Is(err, nats.ErrNoResponders)
}

// Join makes this node start handling its share of the requests. Call Join after the node has
// subscribed to requests.
func (m *Member) Join() {
	m.roster.Join()
	m.joined.Store(true)
	m.announce() // so that the leader can hand over to this node immediately
}

// announce sends a heartbeat now. If that fails, the next one includes the same information.
func (m *Member) announce() {
	if m.isShared() {
		_ = m.roster.SendHeartbeat(m.sendHeartbeat)
	}
}

// Leave stops accepting new requests, which the other nodes then handle, and waits briefly for
// in-flight requests to finish.
func (m *Member) Leave() {
	if !m.isShared() {
		return
	}
	m.roster.Leave()
	// If this heartbeat is lost, the other nodes detect the departure by timeout.
	_ = m.roster.SendHeartbeat(m.sendHeartbeat)
	if len(m.roster.Successors()) > 0 {
		waitUntil(context.Background(), leaveGracePeriod, func() bool { return m.roster.Busy() == 0 })
	}
}

// updateRoster tells the roster which node is the leader according to the log, and replies to
// requests that other nodes have missed.
func (m *Member) updateRoster() {
	self := m.cfg.Self
	if !m.isTrusted() {
		m.roster.Leave()
	}
	switch {
	case m.ledger.State().Head().Nodes[self.Node].Incarnation == self.Incarnation:
		m.recorded.Store(true)
	case m.recorded.Load():
		m.ledger.Fail(ErrTwin) // The log contains a newer incarnation of this node.
	}
	// If the log shows this node as the leader, wait until its writer has been installed before
	// telling the roster, because the node cannot serve commands until then.
	if leader := m.leader().Incarnation; leader != self.Incarnation || m.ledger.HasWriter() {
		m.roster.SetLeader(leader)
	}
	m.roster.Tick()
}

func (m *Member) sendHeartbeat(beat wire.NodeBeat) error {
	beat.Node = m.cfg.Self.Node
	msg := &nats.Msg{Subject: m.subject(wire.NodeBeatVerb), Header: nats.Header{programHeader: {m.cfg.Self.Program}}, Data: events.CanonicalOf(beat)}
	if reason := m.ownUnfitReason(); reason != "" {
		msg.Header.Set(unfitHeader, string(reason))
	}
	return m.cfg.Peers.PublishMsg(msg)
}

func (m *Member) onHeartbeat(msg *nats.Msg) {
	beat, refusal := wire.Decode[wire.NodeBeat](msg.Data)
	if refusal != nil {
		return
	}
	if self := m.cfg.Self; beat.Node == self.Node && beat.Incarnation != self.Incarnation && !m.recorded.Load() {
		// If two processes have the same name, the one that started first keeps running.
		m.twin.Store(true)
	}
	m.unfit.record(beat.Incarnation, unfitReason(msg.Header.Get(unfitHeader)), m.roster.Successors)
	m.roster.RecordHeartbeat(beat)
}

// handleStall is called when the roster detects that this process has stalled. Once all requests
// that arrived during the stall have been read, handleStall notifies the roster.
func (m *Member) handleStall() {
	m.cfg.Logger.Warn("this process stalled, and another node may have become the leader; refusing commands received during the stall")
	if err := m.cfg.FlushRequests(m.cfg.Timers.ProbeTimeout); err != nil {
		m.cfg.Logger.Debug("cannot flush the NATS connection after this process stalled", "error", err)
	}
	m.roster.Awake()
}

// Router returns a router that determines which requests this node replies to. Verbs for which
// isRead returns true can be served by any node. All other verbs are served only by the leader.
func (m *Member) Router(isRead func(wire.Verb) bool) endpoint.Shared { return router{m, isRead} }

type router struct {
	member *Member
	isRead func(wire.Verb) bool
}

// needsLeader exempts the confirmation of the clock while this node's takeover waits for it, because
// there is no leader until then.
func (r router) needsLeader(verb wire.Verb) bool {
	if l := r.member.ledger; verb == wire.LedgerConfirm && l.HasWriter() && r.member.isTrusted() {
		return l.HasTakenOver()
	}
	return !r.isRead(verb)
}

func (r router) Hear(reply string, verb wire.Verb, act func(*wire.Error)) {
	r.member.roster.Receive(roster.Request{ID: roster.IDOf(reply), Command: r.needsLeader(verb),
		Act: func(d roster.Duty) {
			if d != roster.Refuse || !r.member.vacant.Load() {
				act(refusalForDuty(d, r.member.ledger))
				return
			}
			// Probe again, in case a leader has connected since the last probe and can commit the
			// request.
			go func() {
				if !r.member.isLeadershipVacant(context.Background()) {
					d = roster.Unknown
				}
				act(refusalForDuty(d, r.member.ledger))
			}()
		}})
}

func (r router) Answered(reply string) { r.member.roster.Answered(roster.IDOf(reply)) }

// refusalForDuty converts the duty that the roster assigned for a request into the refusal to send.
// It returns nil if this node is allowed to serve the request.
func refusalForDuty(d roster.Duty, a *Authority) *wire.Error {
	switch d {
	case roster.Serve:
		return nil
	case roster.Late:
		return wire.NewError(wire.CommitUnknown, "this node stalled, and another node may have committed the request; retry the same request")
	case roster.Unknown:
		return wire.NewError(wire.CommitUnknown, "the leader has not replied, but it may have committed the request; retry "+
			"the same request")
	}
	if a.HasWriter() || a.Distrusted() != "" {
		return nil // the request's handler reports the specific reason
	}
	return wire.NewError(wire.LedgerUnavailable, "the ledger currently has no leader, and nothing was committed; retry the same request")
}
