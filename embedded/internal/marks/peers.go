package marks

import (
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A Peer is a running node's reply to [Peers.Ask].
type Peer struct {
	Node    string `json:"node"`
	Trusted bool   `json:"trusted,omitzero"`
	// Marks contains the node's anchor and, if it has one, its backup, even while that is empty. It
	// also contains the node's other marks while they may be ahead of the anchor.
	Marks []Mark `json:"marks,omitempty"`
}

// A Signal asks every running node to do something now, instead of at its next interval.
type Signal string

// The signals.
const (
	CompareNow Signal = "compare"
	BackUpNow  Signal = "back-up"
)

// Peers exchanges marks among the running nodes of a ledger.
type Peers struct {
	Conn   *nats.Conn
	Ledger events.LedgerID
}

func (p Peers) subject() string { return wire.NodeSubject(p.Ledger, "marks") }

// The number of running nodes is unknown, so Ask waits for the first reply for up to
// firstReplyTimeout, and then until no reply has arrived for nextReplyTimeout.
const (
	firstReplyTimeout = 2 * time.Second
	nextReplyTimeout  = 150 * time.Millisecond
)

// Ask returns the replies of the running nodes, including the caller's own if it is one. A node
// that replies too late is left out. If its marks conflict with the log, it reports that itself.
func (p Peers) Ask(ctx context.Context) (all []Peer, err error) {
	sub, err := p.Conn.SubscribeSync(p.Conn.NewInbox())
	if err == nil {
		defer func() { _ = sub.Unsubscribe() }() // fails only if the connection is closed
		err = p.Conn.PublishRequest(p.subject(), sub.Subject, nil)
	}
	for timeout := firstReplyTimeout; err == nil; timeout = nextReplyTimeout {
		within, cancel := context.WithTimeout(ctx, timeout)
		var msg *nats.Msg
		msg, err = sub.NextMsgWithContext(within)
		cancel()
		if peer := (Peer{}); err == nil && json.Unmarshal(msg.Data, &peer) == nil {
			all = append(all, peer)
		}
	}
	if ctx.Err() == nil && (errors.Is(err, context.DeadlineExceeded) || errors.Is(err, nats.ErrNoResponders)) {
		return all, nil
	}
	return all, fmt.Errorf("ask the running nodes for their anchors: %w", err)
}

// Send sends a signal to the running nodes. A lost signal only delays them.
func (p Peers) Send(s Signal) { _ = p.Conn.Publish(p.subject(), []byte(s)) }

// Serve replies to [Peers.Ask] and delivers signals until the returned function is called.
func (p Peers) Serve(self func() Peer, onSignal func(Signal)) (stop func(), err error) {
	sub, err := p.Conn.Subscribe(p.subject(), func(msg *nats.Msg) {
		if strings.HasPrefix(msg.Reply, wire.InboxPrefix) {
			_ = msg.Respond(events.CanonicalOf(self())) // a lost reply is a timeout for the caller
		} else {
			onSignal(Signal(msg.Data))
		}
	})
	if err != nil {
		return nil, fmt.Errorf("subscribe to requests for this node's anchor: %w", err)
	}
	// A request that has already been routed here still needs its reply, or its sender waits for
	// firstReplyTimeout. Drain fails only if the connection is closed.
	return func() { _ = sub.Drain() }, nil
}
