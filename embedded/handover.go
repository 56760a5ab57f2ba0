package embedded

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/embedded/internal/roster"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wait"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
)

const (
	lookAroundEvery = 100 * time.Millisecond // at the requests of other nodes
	beatEvery       = 2                      // looks
	// handOverWithin is how long a leader waits for the standby that is to take over, and
	// drainWithin for what it still decides itself.
	handOverWithin = 3 * time.Second
	drainWithin    = time.Second
)

// hearOthers listens to the nodes that hear the same requests.
func (n *leadership) hearOthers(ctx context.Context) error {
	for verb, take := range map[wire.NodeVerb]func(*nats.Msg){
		wire.NodeBeatVerb: n.beaten,
		wire.NodeHandOver: func(m *nats.Msg) { n.handedOver(ctx, m) },
		wire.NodeCede:     func(m *nats.Msg) { n.askedToCede(ctx, m) },
	} {
		if _, err := n.connections.ledger.Subscribe(wire.NodeSubject(n.home.LedgerID(), verb), take); err != nil {
			return fmt.Errorf("hear the other nodes: %s: %w", verb, err)
		}
	}
	if !n.ledger.writes() && n.ledger.Distrusted() == "" {
		n.look()
		n.findsLeader(ctx) // whom it leaves commands to
	}
	return nil
}

// lookAround keeps the roster of those nodes, and tells them of this one, until ctx ends.
func (n *leadership) lookAround(ctx context.Context) {
	for i := 0; ctx.Err() == nil; i++ {
		n.look()
		if i%beatEvery == 0 {
			_ = n.roster.Tell(n.beat) // what was not sent is in the next one
		}
		wait.For(ctx, lookAroundEvery)
	}
}

// look brings the roster up to the log, and acts on what other nodes have missed.
func (n *leadership) look() {
	if n.ledger.Distrusted() != "" {
		n.roster.Leave()
	}
	switch own := n.ledger.State().Head().Nodes[n.Name()]; {
	case own.Incarnation == n.incarnation:
		n.known.Store(true)
	case n.known.Load():
		n.ledger.Distrust(ErrTwin.Error()) // a later life of this node is in the log
	}
	// A node that has opened the ledger leads only once its own writer is in place.
	if leader := n.leader(); leader != n.incarnation || n.ledger.writes() {
		n.roster.Leads(leader)
	}
	n.roster.Look()
}

// leader is the life that has opened the ledger last, as far as this node knows.
func (n *leadership) leader() events.Incarnation {
	decided, read := n.ledger.State().Head().Writer(), n.projection.State().Head().Writer()
	if read.Follows(decided) {
		return read.Incarnation
	}
	return decided.Incarnation
}

func (n *leadership) beat(b wire.NodeBeat) error {
	b.Node = n.Name()
	return n.connections.ledger.Publish(wire.NodeSubject(n.home.LedgerID(), wire.NodeBeatVerb), events.CanonicalOf(b))
}

func (n *leadership) beaten(m *nats.Msg) {
	b, refusal := wire.Decode[wire.NodeBeat](m.Data)
	if refusal != nil {
		return
	}
	if b.Node == n.Name() && b.Incarnation != n.incarnation && !n.known.Load() {
		n.twin.Store(true) // who came first stays
	}
	n.roster.Told(b)
}

// refusal is what a node says to a request that it does not serve; nil if it does.
func (n *leadership) refusal(d roster.Duty) *wire.Error {
	switch d {
	case roster.Serve:
		return nil
	case roster.Late:
		return wire.NewError(wire.CommitUnknown, "the node has stood still, and another one may have decided: ask again with the same request")
	case roster.Unknown:
		return wire.NewError(wire.CommitUnknown, "the node that led has not answered: ask again with the same request")
	}
	if n.ledger.writes() || n.ledger.Distrusted() != "" {
		return nil // it serves the request, and says itself why it does not decide
	}
	return wire.NewError(wire.LedgerUnavailable, "no node leads the ledger at present, and nothing was decided: ask again with the same request")
}

// shares is this node as one of several that hear the same requests: the roster says which of them
// answers.
type shares struct {
	*leadership
	reads map[wire.Verb]endpoint.Serve // any node answers them; all others the leader
}

func (s shares) Hear(reply string, verb wire.Verb, act func(*wire.Error)) {
	s.roster.Hear(roster.Request{ID: roster.IDOf(reply), Command: s.reads[verb] == nil, Act: func(d roster.Duty) { act(s.refusal(d)) }})
}

func (s shares) Answered(reply string) { s.roster.Answered(roster.IDOf(reply)) }

// handOver has a standby take over from this node, which leads. Commands that come from
// now on are the other's; if it does not take over they are served here after all.
func (n *leadership) handOver(ctx context.Context, to events.Incarnation) bool {
	n.handing.Lock()
	defer n.handing.Unlock()
	own := n.ledger.own.Load()
	if own == nil || !n.leads() {
		return false
	}
	request := wire.HandOver{From: n.incarnation, To: to, Taken: n.roster.Cede(to)}
	within(n.scaled(drainWithin), func() bool { return own.Asking() == 0 })
	ctx, cancel := context.WithTimeout(ctx, n.scaled(handOverWithin))
	defer cancel()
	_, err := n.connections.ledger.RequestWithContext(ctx, wire.NodeSubject(n.home.LedgerID(), wire.NodeHandOver), events.CanonicalOf(request))
	if err != nil {
		n.opts.Logger.Warn("a standby does not take over", "standby", to, "error", err)
		n.roster.Keep()
		return false
	}
	return true
}

// handedOver takes over from the leader that asks this node to.
func (n *leadership) handedOver(ctx context.Context, m *nats.Msg) {
	request, refusal := wire.Decode[wire.HandOver](m.Data)
	if refusal != nil || request.To != n.incarnation || !strings.HasPrefix(m.Reply, wire.InboxPrefix) || n.ledger.Distrusted() != "" {
		return
	}
	go func() {
		ctx, cancel := context.WithTimeout(ctx, n.scaled(handOverWithin))
		defer cancel()
		if n.want(ctx, &request) == nil {
			_ = m.Respond([]byte("{}")) // who does not hear it sees it in the log
		}
	}()
}

// asksToCede asks the leader to hand over to this node; false if none says that it does.
func (n *leadership) asksToCede(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, n.scaled(askWithin))
	defer cancel()
	_, err := n.connections.ledger.RequestWithContext(ctx, wire.NodeSubject(n.home.LedgerID(), wire.NodeCede), events.CanonicalOf(wire.HandOver{From: n.incarnation}))
	return err == nil
}

// askedToCede hands over to the standby that asks.
func (n *leadership) askedToCede(ctx context.Context, m *nats.Msg) {
	request, refusal := wire.Decode[wire.HandOver](m.Data)
	if refusal != nil || !n.leads() || !strings.HasPrefix(m.Reply, wire.InboxPrefix) {
		return
	}
	_ = m.Respond([]byte("{}")) // who does not hear it takes over by itself
	go n.handOver(ctx, request.From)
}

// handOverToAny has any other node take over, before this one stops.
func (n *leadership) handOverToAny(ctx context.Context) {
	for _, successor := range n.roster.Successors() {
		if n.handOver(ctx, successor) {
			within(n.scaled(handOverWithin), func() bool { return !n.ledger.writes() })
			return
		}
	}
}

// leave takes no requests any more, if other nodes are there, and lets what it has taken
// come to its answers for a moment.
func (n *leadership) leave() {
	n.roster.Leave()
	_ = n.roster.Tell(n.beat) // else the others find out
	if len(n.roster.Successors()) > 0 {
		within(n.scaled(drainWithin), func() bool { return n.roster.Busy() == 0 })
	}
}

// within waits until something is so, or the time is up.
func within(d time.Duration, so func() bool) {
	ctx, cancel := context.WithTimeout(context.Background(), d)
	defer cancel()
	for !so() && wait.For(ctx, 5*time.Millisecond) {
	}
}
