package beside

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/go-json-experiment/json"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// Request names one message of a stream.
type Request struct {
	Seq     uint64 `json:"seq,omitzero"`
	NextFor string `json:"next_by_subj,omitzero"` // the first one of this subject from Seq on
	LastFor string `json:"last_by_subj,omitzero"` // the newest one of this subject
}

// AtLeader gets a message as the leader of the stream has it; [jetstream.ErrMsgNotFound]
// if it has none. A direct get is answered by any replica and by mirrors, and those may be
// behind: what it does not find may be there all the same.
func AtLeader(ctx context.Context, js jetstream.JetStream, stream string, r Request) (*jetstream.RawStreamMsg, error) {
	body, err := json.Marshal(r)
	if err != nil {
		return nil, err
	}
	reply, err := js.Conn().RequestWithContext(ctx, APIPrefix(js.Options())+"STREAM.MSG.GET."+stream, body)
	if err != nil {
		return nil, fmt.Errorf("get message: %w", err)
	}
	var answer struct {
		Error   *jetstream.APIError `json:"error"`
		Message *struct {
			Subject string    `json:"subject"`
			Seq     uint64    `json:"seq"`
			Header  []byte    `json:"hdrs"`
			Data    []byte    `json:"data"`
			Time    time.Time `json:"time"`
		} `json:"message"`
	}
	switch err := json.Unmarshal(reply.Data, &answer); {
	case err != nil:
		return nil, errors.New("get message: malformed answer")
	case answer.Error != nil && answer.Error.ErrorCode == jetstream.JSErrCodeMessageNotFound:
		return nil, jetstream.ErrMsgNotFound
	case answer.Error != nil:
		return nil, fmt.Errorf("get message: %w", answer.Error)
	case answer.Message == nil:
		return nil, errors.New("get message: malformed answer")
	}
	m := &jetstream.RawStreamMsg{Subject: answer.Message.Subject, Sequence: answer.Message.Seq, Data: answer.Message.Data, Time: answer.Message.Time}
	if len(answer.Message.Header) > 0 {
		// The server stores malformed headers from producers. They must not block the queue or a backup.
		m.Header, _ = nats.DecodeHeadersMsg(answer.Message.Header)
	}
	return m, nil
}

// A leader that lost its followers does not know it for some seconds, and a new one may
// not have applied all that it holds: in a cluster one answer does not prove an absence.
const (
	Looks    = 12
	Interval = time.Second
)

// Find is [AtLeader] for what was stored: with several replicas that it is missing takes as
// many looks as prove it.
func Find(ctx context.Context, js jetstream.JetStream, stream string, replicas int, r Request) (*jetstream.RawStreamMsg, error) {
	for n := 1; ; n++ {
		m, err := AtLeader(ctx, js, stream, r)
		if !errors.Is(err, jetstream.ErrMsgNotFound) || replicas <= 1 || n == Looks {
			return m, err
		}
		select {
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		case <-time.After(Interval):
		}
	}
}

// APIPrefix begins the subjects of the JetStream API, with the last dot.
func APIPrefix(o jetstream.JetStreamOptions) string {
	switch {
	case o.Domain != "":
		return "$JS." + o.Domain + ".API."
	case o.APIPrefix != "":
		return strings.TrimSuffix(o.APIPrefix, ".") + "."
	}
	return jetstream.DefaultAPIPrefix
}
