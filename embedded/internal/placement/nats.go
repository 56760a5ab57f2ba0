package placement

import (
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/eventlog/beside"
	"github.com/effectd/effectd/events/wire"
)

const (
	requestTimeout  = time.Second
	electionTimeout = 2 * time.Second
	// electionPollInterval is also the timeout of each poll, which gets no reply during the election. Once
	// the election is won, the node's own server replies.
	electionPollInterval = 100 * time.Millisecond
)

// NATS implements [Cluster].
type NATS struct {
	JetStream jetstream.JetStream
	// Appends is held while the log's leader moves. An append that is lost in the election would wait
	// much longer for its timeout.
	Appends sync.Locker
}

// Connected implements [Cluster].
func (n NATS) Connected() Server {
	nc := n.JetStream.Conn()
	return Server{Name: nc.ConnectedServerName(), ID: nc.ConnectedServerId()}
}

// Info implements [Cluster].
func (n NATS) Info(ctx context.Context, stream string) (*jetstream.StreamInfo, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	s, err := n.JetStream.Stream(ctx, stream)
	if err != nil {
		return nil, err
	}
	return s.CachedInfo(), nil
}

// Move implements [Cluster].
func (n NATS) Move(ctx context.Context, stream, server string) error {
	if stream == wire.LogStream {
		n.Appends.Lock()
		defer n.Appends.Unlock()
	}
	if err := n.stepDown(ctx, stream, server); err != nil {
		return err
	}
	hasWon := func() bool {
		ctx, cancel := context.WithTimeout(ctx, electionPollInterval)
		defer cancel()
		info, err := n.Info(ctx, stream)
		return err == nil && leaderOf(info) == server
	}
	if !wait.Until(ctx, electionTimeout, electionPollInterval, hasWon) {
		return errors.New("the server was not elected in time")
	}
	return nil
}

func (n NATS) stepDown(ctx context.Context, stream, preferred string) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	subject := beside.APIPrefix(n.JetStream.Options()) + "STREAM.LEADER.STEPDOWN." + stream
	body := events.CanonicalOf(map[string]map[string]string{"placement": {"preferred": preferred}})
	msg, err := n.JetStream.Conn().RequestWithContext(ctx, subject, body)
	if err != nil {
		return fmt.Errorf("no reply on %s; check that the ledger's key may publish to it: %w", subject, err)
	}
	var reply struct {
		Error *jetstream.APIError `json:"error"`
	}
	if err := json.Unmarshal(msg.Data, &reply); err != nil {
		return err
	}
	if reply.Error != nil {
		return reply.Error
	}
	return nil
}
