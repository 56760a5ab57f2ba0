package client

import (
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/wire"
)

// ErrNoIntake is returned by [Client.Queue] when the ledger has no request queue, or a cluster has
// elected no leader for it in time. The call had no effect.
var ErrNoIntake = fmt.Errorf("%w: the ledger has no request queue", ErrUnreachable)

const (
	// fullQueueDelayMS is the time to wait before publishing to a full queue again.
	fullQueueDelayMS = 100
	// The servers begin an election at most 9 seconds after they lose a stream's leader.
	electionTimeout, electionPoll = 10 * time.Second, 100 * time.Millisecond
)

// Queue publishes a request to the ledger's request queue, and returns as soon as the request has
// been stored. It ignores the request's wait time. The ledger processes the request later, so learn
// the result from [Client.Wait] or [Client.Changes].
//
// If Queue returns [ErrNoAnswer], call it again with the same request. This is safe, because
// repeating a request cannot create a second effect. To retry a step, set [wire.SubmitRequest.RetryOf].
// To correct one, set [wire.SubmitRequest.Replaces].
//
// If the queue is full, Queue returns a [*wire.Error] with the code "capacity_exhausted" and with
// RetryAfterMS set. The request was not stored, so wait for that long, and call Queue again.
func (c *Client) Queue(ctx context.Context, r wire.SubmitRequest) (wire.Queued, error) {
	body, err := json.Marshal(r)
	if err != nil {
		return wire.Queued{}, fmt.Errorf("queue: encode request: %w", err)
	}
	m, err := c.publishToQueue(ctx, body)
	if err != nil {
		return wire.Queued{}, fmt.Errorf("queue: %w", err)
	}
	var ack struct {
		wire.Queued
		Error *struct {
			ErrCode     int    `json:"err_code"`
			Description string `json:"description"`
		} `json:"error"`
	}
	// The server can deliver JetStream's reply to another request, and even an error then proves nothing.
	if err := json.Unmarshal(m.Data, &ack); err != nil || ack.Stream != wire.RequestStream || ack.Error == nil && ack.Seq == 0 {
		return wire.Queued{}, fmt.Errorf("queue: %w: the reply is not an acknowledgement of %s", ErrNoAnswer, wire.RequestStream)
	}
	if ack.Error != nil {
		return wire.Queued{}, convertPublishError(ack.Error.ErrCode, ack.Error.Description)
	}
	return ack.Queued, nil
}

// publishToQueue returns the server's reply to a publish. Only a stream's leader subscribes to its
// subjects, so a cluster reports "no responders" during an election. That reply proves that nothing
// was stored, and publishing again cannot add a copy.
func (c *Client) publishToQueue(ctx context.Context, body []byte) (*nats.Msg, error) {
	for waited := time.Duration(0); ; waited += electionPoll {
		m, err := c.roundTrip(ctx, wire.RequestsSubject(c.tenant, c.principal), body, Patience)
		if !errors.Is(err, nats.ErrNoResponders) {
			return m, err
		}
		if c.conn.ConnectedClusterName() == "" {
			return nil, ErrNoIntake
		}
		if waited >= electionTimeout || !wait.For(ctx, electionPoll) {
			return nil, fmt.Errorf("%w, or the NATS servers have elected no leader for it", ErrNoIntake)
		}
	}
}

// convertPublishError converts a JetStream publish error into a refusal.
func convertPublishError(code int, description string) error {
	const tooLarge, notStored = 10054, 10077
	if code == tooLarge {
		return wire.NewError(wire.RecordTooLarge, "the request exceeds the queue's limit, which is 16384 bytes more than the "+
			"ledger's record size limit (65536 bytes by default)")
	}
	// The server has one code for all failures of its store, and names a limit as "maximum … exceeded".
	if code == notStored && strings.Contains(description, "maximum") {
		full := wire.NewError(wire.CapacityExhausted, "the queue is full ("+description+"), and has not stored the request; "+
			"wait, and publish the same request again")
		full.RetryAfterMS = fullQueueDelayMS
		return full
	}
	return wire.NewError(wire.CapacityExhausted, "the queue rejected the request: "+description)
}
