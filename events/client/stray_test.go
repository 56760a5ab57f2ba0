package client

import (
	"errors"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/events/wire"
)

// Replies that JetStream sends to other requests than a publish to the queue.
var jetStreamReplies = map[string]*nats.Msg{
	"another stream":         {Data: []byte(`{"stream":"ORDERS","seq":7}`)},
	"another stream's error": {Data: []byte(`{"error":{"code":400,"err_code":10054,"description":"too large"},"stream":"ORDERS","seq":0}`)},
	"error of its API":       {Data: []byte(`{"type":"io.nats.jetstream.api.v1.stream_msg_get_response","error":{"code":404,"err_code":10037}}`)},
	"stored message":         {Data: []byte(`{"run_id":"r"}`), Header: nats.Header{"Nats-Stream": {wire.FeedStream}}},
	"pulled message":         {Data: []byte(`{"run_id":"r"}`), Reply: "$JS.ACK.EFFECT_FEED.c.1.1.1.1.0"},
	"empty reply":            {},
}

func newClientThatReceives(m *nats.Msg) *Client {
	return newFakeClient(0, func(*nats.Msg) []*nats.Msg { return []*nats.Msg{m} })
}

// Only the queue's own acknowledgement proves that a request was stored, or that it was not.
func TestQueueChecksAcknowledgedStream(t *testing.T) {
	queue := func(m *nats.Msg) (wire.Queued, error) {
		return newClientThatReceives(m).Queue(t.Context(), wire.SubmitRequest{})
	}
	for name, m := range jetStreamReplies {
		if _, err := queue(m); !errors.Is(err, ErrNoAnswer) {
			t.Errorf("%s: error = %v, want ErrNoAnswer", name, err)
		}
	}
	if _, err := queue(&nats.Msg{Data: []byte(`{"stream":"EFFECT_REQUESTS"}`)}); !errors.Is(err, ErrNoAnswer) {
		t.Errorf("without a sequence number: error = %v, want ErrNoAnswer", err)
	}
	if q, err := queue(&nats.Msg{Data: []byte(`{"stream":"EFFECT_REQUESTS","seq":7}`)}); q.Seq != 7 || err != nil {
		t.Errorf("acknowledgement = %+v, %v, want sequence 7", q, err)
	}
}

// A server with an earlier release's configuration can answer a call with a reply of JetStream.
func TestReplyOfJetStreamCountsAsLost(t *testing.T) {
	replies := map[string]*nats.Msg{"acknowledgement": {Data: []byte(`{"stream":"EFFECT_REQUESTS","seq":7}`)}}
	for name, m := range jetStreamReplies {
		replies[name] = m
	}
	for name, m := range replies {
		c := newClientThatReceives(m)
		if e, err := c.Submit(t.Context(), wire.SubmitRequest{}); !errors.Is(err, ErrNoAnswer) {
			t.Errorf("%s: submit = %q, %v, want ErrNoAnswer", name, e.State, err)
		}
		if _, err := c.Status(t.Context()); !errors.Is(err, ErrNoAnswer) {
			t.Errorf("%s: status = %v, want ErrNoAnswer", name, err)
		}
	}
}
