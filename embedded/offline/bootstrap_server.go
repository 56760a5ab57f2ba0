package offline

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/embedded/natsserver"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
)

// A serverState describes what an external server had of a ledger at one moment.
type serverState struct {
	conns *site.Connections
	js    jetstream.JetStream

	streams   []string // effectd's streams
	hasLog    bool
	ledger    events.LedgerID
	firstKeys string // see [FirstKeysEntry]
	last      uint64
	// hasLedger is set if the log has a policy, which is the last step of creating a ledger.
	hasLedger bool
}

func inspectServer(ctx context.Context, conns *site.Connections) (s *serverState, err error) {
	if err := conns.CheckMaxPayload(natsserver.MaxPayload); err != nil {
		return nil, err
	}
	s = &serverState{conns: conns, js: conns.JS}
	if err := s.read(ctx); err != nil {
		return nil, fmt.Errorf("cannot tell whether the NATS server has a ledger: %w", err)
	}
	return s, nil
}

func (s *serverState) read(ctx context.Context) error {
	names := s.js.StreamNames(ctx)
	for name := range names.Name() {
		if name == wire.LogStream || strings.HasPrefix(name, "EFFECT_") {
			s.streams = append(s.streams, name)
		}
	}
	s.hasLog = slices.Contains(s.streams, wire.LogStream)
	if names.Err() != nil || !s.hasLog {
		return names.Err()
	}
	stream, err := s.js.Stream(ctx, wire.LogStream)
	if err != nil {
		return err
	}
	info := stream.CachedInfo()
	s.firstKeys, s.last = info.Config.Metadata[site.FirstKeysEntry], info.State.LastSeq
	if s.ledger, err = eventlog.MadeFor(ctx, s.js); err != nil || s.last == 0 {
		return err
	}
	s.hasLedger = info.State.FirstSeq > 1
	if s.hasLedger {
		return nil
	}
	log, err := eventlog.Attach(ctx, s.js, eventlog.Config{LedgerID: s.ledger})
	for seq := uint64(1); err == nil && !s.hasLedger && seq <= s.last; seq++ {
		var entry events.Stored
		entry, err = eventlog.Seen(ctx, log, seq)
		for i := range entry.Events {
			_, isPolicy := entry.Events[i].Data.(events.PolicyChanged)
			s.hasLedger = s.hasLedger || isPolicy
		}
	}
	return err
}

var errOtherNodesTurn = errors.New("another node is creating or restoring the ledger")

// turnTimeout is how long a node waits for an objection to its turn.
const turnTimeout = 500 * time.Millisecond

// takeTurn fails if another node is creating or restoring the ledger, or has done so since s was
// read. A turn ends with its node's connection. It only avoids wasted work: if a stalled node loses
// its turn, the stream's name and the log's sequence numbers still admit only one history.
func (s *serverState) takeTurn(ctx context.Context) (release func(), err error) {
	conn, subject, self := s.conns.Ledger, wire.NodeSubject("bootstrap", "turn"), site.NewID()
	sub, err := conn.Subscribe(subject, func(msg *nats.Msg) {
		if string(msg.Data) != self && strings.HasPrefix(msg.Reply, wire.InboxPrefix) {
			_ = msg.Respond(nil) // a lost objection is like a stall
		}
	})
	if err != nil {
		return nil, err
	}
	release = func() { _ = sub.Unsubscribe() } // fails only if the connection is closed
	err = site.RequestMany(ctx, conn, subject, self, turnTimeout, func([]byte) bool { return true })
	if err == nil {
		err = errOtherNodesTurn
	} else if errors.Is(err, context.DeadlineExceeded) {
		var now *serverState
		if now, err = inspectServer(ctx, s.conns); err == nil && (now.last != s.last || now.ledger != s.ledger || len(now.streams) != len(s.streams)) {
			err = errOtherNodesTurn
		}
	}
	if err != nil {
		release()
		return nil, err
	}
	return release, nil
}

// checkNoNodeRuns listens for the periodic messages of a node of any ledger, which it sends even if
// its log is gone.
func (s *serverState) checkNoNodeRuns(ctx context.Context) error {
	conn, heard := s.conns.Ledger, make(chan *nats.Msg, 8)
	reconnects := conn.Stats().Reconnects
	for _, verb := range []wire.NodeVerb{site.VerbHealth, wire.NodeBeatVerb} {
		sub, err := conn.ChanSubscribe(wire.NodeSubject("*", verb), heard)
		if err != nil {
			return err
		}
		defer func() { _ = sub.Unsubscribe() }() // fails only if the connection is closed
	}
	for range 5 { // a stall of the machine silences its nodes too, and uses up only one of these waits
		select {
		case msg := <-heard:
			ledger, _, _ := strings.Cut(strings.TrimPrefix(msg.Subject, wire.NodePrefix), ".")
			return fmt.Errorf("a node of ledger %s is running", ledger)
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(site.HealthInterval / 2):
		}
	}
	if err := conn.Flush(); err != nil || conn.Stats().Reconnects != reconnects || len(heard) > 0 {
		return errors.New("a running node cannot be ruled out")
	}
	return nil
}
