package embedded

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger/peer"
	"github.com/effectd/effectd/embedded/internal/roster"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
)

// self is this start of the node, as the log and the other nodes know it. A claim of a node counts as
// ended once the log knows a later start of it.
type self struct {
	*store
	incarnation events.Incarnation
	roster      *roster.Roster                 // of the nodes that hear the same requests
	taken       atomic.Bool                    // it has taken the ledger over, and decides commands
	known       atomic.Bool                    // the log has this start of the node
	twin        atomic.Bool                    // another process runs as this node
	led         atomic.Int64                   // when another node has said last that it leads, since the start of the process
	life        atomic.Pointer[aggregate.Life] // what the log says of it since it has last opened the ledger
	consoleURL  string                         // as people open it; empty: nobody signs in on this node; set before it announces itself
	consoleAt   string                         // as this machine reaches it
}

func newSelf(s *store) *self {
	n := &self{store: s, incarnation: events.Incarnation(newID())}
	n.roster = roster.New(n.incarnation, time.Duration(s.config.FailoverTimeout), time.Now, n.awake)
	return n
}

// dispatcher is what claims of this node name.
func (n *self) dispatcher() events.Dispatcher {
	return events.Dispatcher{Node: n.Name(), Incarnation: n.incarnation}
}

// leads reports whether this node leads, and decides commands.
func (n *self) leads() bool { return n.ledger.writes() && n.taken.Load() }

// leaderless reports whether this node neither leads nor has heard of a leader for longer than it takes
// another node to take over.
func (n *self) leaderless() bool {
	if n.ledger.writes() {
		return !n.taken.Load()
	}
	return time.Since(started)-time.Duration(n.led.Load()) > n.scaled(5*time.Second)
}

func (n *self) hearsLeader() { n.led.Store(int64(time.Since(started))) }

// findsLeader asks whether another node leads, and again if there was no answer in time.
func (n *self) findsLeader(ctx context.Context) bool {
	for range unanswered {
		if leads, certain := n.otherLeads(ctx); leads || certain {
			return leads
		}
	}
	return false
}

// otherLeads asks whether another node leads. It is certain that none does when nobody
// listens.
func (n *self) otherLeads(ctx context.Context) (leads, certain bool) {
	ctx, cancel := context.WithTimeout(ctx, n.scaled(askWithin))
	defer cancel()
	leader, err := peer.Writer(ctx, n.connections.ledger, n.home.LedgerID())
	if err == nil && leader.Node == n.Name() && leader.Incarnation != n.incarnation {
		n.twin.Store(true)
	}
	if err == nil {
		n.hearsLeader()
		n.roster.Alive(leader.Incarnation)
	}
	return err == nil, errors.Is(err, nats.ErrNoResponders)
}

// ErrTwin: another process runs as this node. That is refused because a claim of a node counts as
// ended once the log has a later start of the node, while the other process would go on sending.
var ErrTwin = errors.New("another process runs as this node, on a copy of its data directory: make the directory of a further node with effectd join")

// awake is called when this process has stood still. Requests that came meanwhile are all read once
// the server has answered a later message.
func (n *self) awake() {
	n.opts.Logger.Warn("this process has stood still: commands that came meanwhile are refused, since another node may lead by now")
	if err := n.connections.answer.FlushTimeout(time.Second); err != nil {
		n.opts.Logger.Debug("the server has not answered behind what came while this process stood still", "error", err)
	}
	n.roster.Awake()
}

// upgrade has the log go on in the newest format that this program writes. An operator
// asks for it once every node runs a program that reads it.
func (n *self) upgrade(ctx context.Context, r endpoint.Request) (any, *wire.Error) {
	if _, refusal := wire.Decode[wire.EmptyRequest](r.Body); refusal != nil {
		return nil, refusal
	}
	caller := aggregate.Caller{Tenant: r.Caller.Tenant, Principal: r.Caller.Principal}
	if u, ok := n.ledger.State().User(caller.Actor()); !ok || u.Role != events.RoleOperator {
		return nil, wire.NewError(wire.Forbidden, "an operator upgrades the ledger")
	}
	l := n.ledger.own.Load()
	if l == nil {
		return nil, isStandby()
	}
	if l.State().Format() < events.LogFormat {
		if err := n.openLedger(context.WithoutCancel(ctx), l, true); err != nil {
			return nil, wire.NewError(wire.LedgerUnavailable, "the ledger was not upgraded: "+err.Error())
		}
	}
	return wire.UpgradeReply{Format: n.ledger.State().Format()}, nil
}
