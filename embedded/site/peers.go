package site

import (
	"context"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/events/wire"
)

// HealthInterval is how often a node evaluates its health and reports it to the other nodes.
const HealthInterval = time.Second

// RequestMany publishes a request, and passes each reply to `use` until that returns true. Otherwise
// it returns [context.DeadlineExceeded] or [nats.ErrNoResponders] once no more replies arrive.
func RequestMany(ctx context.Context, conn *nats.Conn, subject, body string, timeout time.Duration, use func([]byte) bool) error {
	sub, err := conn.SubscribeSync(conn.NewInbox())
	if err != nil {
		return err
	}
	defer func() { _ = sub.Unsubscribe() }() // fails only if the connection is closed
	for err = conn.PublishRequest(subject, sub.Subject, []byte(body)); err == nil; {
		within, cancel := context.WithTimeout(ctx, timeout)
		var msg *nats.Msg
		msg, err = sub.NextMsgWithContext(within)
		if cancel(); err == nil && use(msg.Data) {
			break
		}
	}
	return err
}

// VerbHealth is the last token of the subject on which every node publishes its [nodeReport]. To
// request the report of a specific node, append "-" and the node's incarnation ID to that subject.
const VerbHealth wire.NodeVerb = "health"
