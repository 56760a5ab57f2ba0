package beside

import (
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/internal/leadermove"
)

// A Request selects one message of a stream.
type Request struct {
	Seq uint64 `json:"seq,omitzero"`
	// NextFor selects the first message on this subject at or after Seq.
	NextFor string `json:"next_by_subj,omitzero"`
	LastFor string `json:"last_by_subj,omitzero"` // selects the last message on this subject
}

// AtLeader reads a message from the stream leader, or returns [jetstream.ErrMsgNotFound]. A direct
// get cannot prove that a message is missing, because a lagging replica or mirror may serve it.
//
// If ctx has no deadline, the default timeout of js applies, because a stream that has no leader
// never replies.
func AtLeader(ctx context.Context, js jetstream.JetStream, stream string, r Request) (*jetstream.RawStreamMsg, error) {
	body, err := json.Marshal(r)
	if err != nil {
		return nil, err
	}
	if _, hasDeadline := ctx.Deadline(); !hasDeadline {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, js.Options().DefaultTimeout)
		defer cancel()
	}
	return leadermove.Retry(ctx, func(ctx context.Context) (*jetstream.RawStreamMsg, error) { return getMessage(ctx, js, stream, body) })
}

func getMessage(ctx context.Context, js jetstream.JetStream, stream string, body []byte) (*jetstream.RawStreamMsg, error) {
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
		return nil, errors.New("get message: malformed reply")
	case answer.Error != nil && answer.Error.ErrorCode == jetstream.JSErrCodeMessageNotFound:
		return nil, jetstream.ErrMsgNotFound
	case answer.Error != nil:
		return nil, fmt.Errorf("get message: %w", answer.Error)
	case answer.Message == nil:
		return nil, errors.New("get message: malformed reply")
	}
	m := &jetstream.RawStreamMsg{Subject: answer.Message.Subject, Sequence: answer.Message.Seq, Data: answer.Message.Data, Time: answer.Message.Time}
	if len(answer.Message.Header) > 0 {
		// Ignore the decoding error. The server stores a producer's headers even if they are
		// malformed, and one such message must not block the request queue or a backup.
		m.Header, _ = nats.DecodeHeadersMsg(answer.Message.Header)
	}
	return m, nil
}

// In a cluster, a message is considered absent only after [Looks] reads, spaced [Interval] apart,
// have all failed to find it. One read is not enough, because a leader takes several seconds to
// notice that it has lost its followers, and a new leader may not have applied all of its entries
// yet.
const (
	Looks    = 12
	Interval = time.Second
)

// Find is like [AtLeader], but for a message that is expected to exist. On a replicated stream, it
// retries until the message is found or confirmed to be absent.
func Find(ctx context.Context, js jetstream.JetStream, stream string, replicas int, r Request) (*jetstream.RawStreamMsg, error) {
	for n := 1; ; n++ {
		m, err := AtLeader(ctx, js, stream, r)
		if !errors.Is(err, jetstream.ErrMsgNotFound) || replicas <= 1 || n == Looks {
			return m, err
		}
		if !wait.For(ctx, Interval) {
			return nil, context.Cause(ctx)
		}
	}
}

// APIPrefix returns the subject prefix of the JetStream API, including the final dot.
func APIPrefix(o jetstream.JetStreamOptions) string {
	switch {
	case o.Domain != "":
		return "$JS." + o.Domain + ".API."
	case o.APIPrefix != "":
		return strings.TrimSuffix(o.APIPrefix, ".") + "."
	}
	return jetstream.DefaultAPIPrefix
}
