package leadership

import (
	"context"
	"slices"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/wire"
)

// HandOverTo asks the given standby to take over, if that standby is available, and reports whether
// the takeover succeeded. This node keeps running, and steps down even if its projection cannot
// apply the standby's ledger-opened event.
func (m *Member) HandOverTo(ctx context.Context, standby events.Incarnation) bool {
	term := m.term.Load()
	if !slices.Contains(m.roster.Successors(), standby) || !m.mayChoose(standby) || !m.handOverTo(ctx, standby) {
		return false
	}
	m.term.CompareAndSwap(term, term+1)
	return true
}

// handOverTo asks a standby to take over, and reports whether the takeover succeeded. While
// waiting, this node leaves new commands for the standby to serve. If the takeover fails, this node
// serves those commands itself.
func (m *Member) handOverTo(ctx context.Context, to events.Incarnation) bool {
	select {
	case m.handingOver <- struct{}{}:
	case <-ctx.Done():
		return false
	}
	defer func() { <-m.handingOver }()
	writer := m.ledger.Writer()
	if writer == nil || !m.ledger.IsLeader() {
		return false
	}
	term := writer.State().Head().Nodes[m.cfg.Self.Node]
	if term == m.cededTerm { // This node has not stepped down yet.
		return false
	}
	request := wire.HandOver{From: m.cfg.Self.Incarnation, To: to, Taken: m.roster.Cede(to)}
	waitUntil(ctx, m.cfg.Timers.DrainTimeout, func() bool { return writer.Asking() == 0 })
	ctx, cancel := context.WithTimeout(ctx, m.cfg.Timers.HandOverTimeout)
	defer cancel()
	go func() { // Stop waiting if the standby leaves, as it may be shutting down too.
		waitUntil(ctx, m.cfg.Timers.HandOverTimeout, func() bool { return m.roster.HasLeft(to) })
		cancel()
	}()
	if _, err := m.cfg.Peers.RequestWithContext(ctx, m.subject(wire.NodeHandOver), events.CanonicalOf(request)); err != nil {
		m.cfg.Logger.Warn("the standby did not take over as the leader", "standby", to, "error", err)
		m.roster.CancelCede()
		return false
	}
	m.cededTerm = term
	return true
}

// onHandOver handles a handover message from the leader. If the leader has chosen this node as its
// successor, this node takes over.
func (m *Member) onHandOver(ctx context.Context, msg *nats.Msg) {
	request, refusal := wire.Decode[wire.HandOver](msg.Data)
	if refusal != nil || !hasInbox(msg) || !m.isTrusted() {
		return
	}
	if request.To != m.cfg.Self.Incarnation {
		m.roster.HandingOver(request.From, request.To)
		return
	}
	if m.leaving.Load() {
		return
	}
	go func() {
		ctx, cancel := context.WithTimeout(ctx, m.cfg.Timers.HandOverTimeout)
		defer cancel()
		if m.forceTakeOver(ctx, &request) == nil {
			m.acknowledge(msg)
		}
	}()
}

// requestHandOver asks the given leader, or any if it is empty, to hand over to this node. It reports
// whether the leader agreed.
func (m *Member) requestHandOver(ctx context.Context, leader events.Incarnation) bool {
	ctx, cancel := context.WithTimeout(ctx, m.cfg.Timers.ProbeTimeout)
	defer cancel()
	request := wire.HandOver{From: m.cfg.Self.Incarnation, To: leader}
	_, err := m.cfg.Peers.RequestWithContext(ctx, m.subject(wire.NodeCede), events.CanonicalOf(request))
	return err == nil
}

// onCede handles a standby's handover request. It does nothing unless this node is the leader.
func (m *Member) onCede(ctx context.Context, msg *nats.Msg) {
	request, refusal := wire.Decode[wire.HandOver](msg.Data)
	if refusal != nil || !m.ledger.IsLeader() || !hasInbox(msg) {
		return
	}
	if request.To != "" && request.To != m.cfg.Self.Incarnation { // It was meant for this node's predecessor.
		return
	}
	// Record the standby as present, because its first heartbeat may not have arrived yet.
	m.roster.RecordHeartbeat(wire.NodeBeat{Incarnation: request.From})
	m.acknowledge(msg)
	go m.handOverTo(ctx, request.From)
}

// acknowledge sends an empty reply. If the reply is lost, the sender times out and learns the
// outcome from the log.
func (m *Member) acknowledge(request *nats.Msg) {
	_ = m.cfg.Peers.PublishMsg(&nats.Msg{Subject: request.Reply, Data: []byte("{}")})
}

// waitUntil polls `done` until it returns true, the timeout passes or ctx is canceled. It polls at
// short intervals, because user requests are delayed in the meantime.
func waitUntil(ctx context.Context, timeout time.Duration, done func() bool) {
	wait.Until(ctx, timeout, 5*time.Millisecond, done)
}
