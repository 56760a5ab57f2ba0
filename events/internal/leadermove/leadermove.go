// Package leadermove retries JetStream reads that fail while a stream's leader moves to another server.
package leadermove

import (
	"context"
	"errors"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/events/base/wait"
)

const (
	codeNoLeader jetstream.ErrorCode = 10008

	firstTimeout  = 2 * time.Second
	retryInterval = 100 * time.Millisecond
	maxMoveTime   = 5 * time.Second
)

// Retry calls read, which must be safe to repeat, until the stream has a leader or a move should have
// ended. The servers can also drop a request during a move, so the first attempt has a short timeout.
//
//nolint:forbidigo // The clock only bounds the retries.
func Retry[T any](ctx context.Context, read func(context.Context) (T, error)) (T, error) {
	began := time.Now()
	first, cancel := context.WithTimeout(ctx, firstTimeout)
	defer cancel()
	result, err := read(first)
	if errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil {
		result, err = read(ctx)
	}
	for isLeaderless(err) && time.Since(began) < maxMoveTime && wait.For(ctx, retryInterval) {
		result, err = read(ctx)
	}
	return result, err
}

func isLeaderless(err error) bool {
	var refusal *jetstream.APIError
	return errors.As(err, &refusal) && refusal.ErrorCode == codeNoLeader
}

// JetStream applies [Retry] to the lookup of a stream.
type JetStream struct{ jetstream.JetStream }

// Stream implements [jetstream.StreamManager].
func (js JetStream) Stream(ctx context.Context, name string) (jetstream.Stream, error) {
	return Retry(ctx, func(ctx context.Context) (jetstream.Stream, error) { return js.JetStream.Stream(ctx, name) })
}
