package repair

import (
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/events/eventlog/beside"
	"github.com/effectd/effectd/events/wire"
)

// This file sends direct gets, which are the only reads that a stream without a leader serves. A random
// replica answers each, and a message trace reveals which one.

const (
	// maxStatusBytes separates the headers of a status from those of a stored message, to which the server
	// adds more than that. The header Status proves nothing, because a producer can set it.
	maxStatusBytes = 120
	// maxTriesPerReplica makes it very unlikely that chance alone keeps a replica from being asked.
	maxTriesPerReplica = 25
)

// errSilent means that a replica does not serve direct gets.
var errSilent = errors.New("does not answer")

type directRequest struct {
	Seq       uint64    `json:"seq,omitzero"`
	StartTime time.Time `json:"start_time,omitzero"`
	NextFor   string    `json:"next_by_subj,omitzero"`
	Batch     int       `json:"batch"`
	MaxBytes  int       `json:"max_bytes,omitzero"`
}

type directReply struct {
	server   string
	messages []*nats.Msg
	last     uint64 // the sequence number of the last message, from the server's own status
}

// getDirect sends one batched direct get.
func getDirect(ctx context.Context, js jetstream.JetStream, r directRequest) (reply directReply, _ error) {
	ctx, cancel := context.WithTimeout(ctx, apiTimeout)
	defer cancel()
	body, err := json.Marshal(r)
	if err != nil {
		return reply, err
	}
	conn, received := js.Conn(), make(chan *nats.Msg, r.Batch+256) // with room for the traces
	inbox := conn.NewInbox()
	sub, err := conn.ChanSubscribe(inbox+".*", received)
	if err != nil {
		return reply, err
	}
	defer sub.Unsubscribe() //nolint:errcheck // fails only on a closed connection
	request := &nats.Msg{Subject: beside.APIPrefix(js.Options()) + "DIRECT.GET." + wire.RequestStream, Reply: inbox + ".reply",
		Header: nats.Header{"Nats-Trace-Dest": {inbox + ".trace"}}, Data: body}
	if err := conn.PublishMsg(request); err != nil {
		return reply, err
	}
	for hasEnded := false; !hasEnded || reply.server == ""; {
		select {
		case <-ctx.Done():
			return reply, fmt.Errorf("%s: %w", request.Subject, context.Cause(ctx))
		case m := <-received:
			switch status := m.Header.Get("Status"); {
			case m.Subject != request.Reply:
				reply.noteTrace(m.Data)
			case headerBytes(m) > maxStatusBytes:
				reply.messages = append(reply.messages, m)
			case status == "204", status == "404":
				reply.last, _ = strconv.ParseUint(m.Header.Get(jetstream.LastSequenceHeader), 10, 64)
				hasEnded = true
			default:
				return reply, fmt.Errorf("%s: status %s", request.Subject, status)
			}
		}
	}
	return reply, nil
}

// noteTrace records the server that has passed the request to its replica. That server's trace is the one
// without an egress to another server or to a client.
func (r *directReply) noteTrace(body []byte) {
	var trace struct {
		Server struct {
			Name string `json:"name"`
		} `json:"server"`
		Events []struct {
			Type string `json:"type"`
		} `json:"events"`
	}
	_ = json.Unmarshal(body, &trace) // without a trace, the request times out
	for _, e := range trace.Events {
		if e.Type == "eg" {
			return
		}
	}
	r.server = trace.Server.Name
}

// headerBytes returns the size of the headers as they were received.
func headerBytes(m *nats.Msg) int { return m.Size() - len(m.Subject) - len(m.Reply) - len(m.Data) }

// parseDirect returns a stored message, and the sequence number of its predecessor in the batch. The
// server appends its headers to the producer's, so the last values are the server's. If malformed headers
// may have hidden those, parseDirect returns nil.
func parseDirect(m *nats.Msg) (stored *jetstream.RawStreamMsg, previous uint64) {
	if headerBytes(m)-minBytes(m.Header) > maxStatusBytes {
		return nil, 0
	}
	last := func(key string) string {
		if all := m.Header[key]; len(all) > 0 {
			return all[len(all)-1]
		}
		return ""
	}
	seq, seqErr := strconv.ParseUint(last(jetstream.SequenceHeader), 10, 64)
	previous, previousErr := strconv.ParseUint(last(jetstream.LastSequenceHeader), 10, 64)
	at, timeErr := time.Parse(time.RFC3339Nano, last(jetstream.TimeStampHeaer))
	if errors.Join(seqErr, previousErr, timeErr) != nil {
		return nil, 0
	}
	return &jetstream.RawStreamMsg{Subject: last(jetstream.SubjectHeader), Sequence: seq, Time: at, Header: m.Header, Data: m.Data}, previous
}

// minBytes returns the size of the shortest encoding of headers.
func minBytes(h nats.Header) (n int) {
	for key, values := range h {
		for _, v := range values {
			n += len(key) + len(v) + len(":\n")
		}
	}
	return n
}
