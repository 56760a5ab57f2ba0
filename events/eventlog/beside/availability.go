package beside

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// retryInterval is the minimum time between checks of a stream that did not respond.
const retryInterval = time.Second

// Availability tracks whether a stream is usable. A stream that does not respond, for example
// during cluster startup, or that is misconfigured, is checked again later. A missing stream stays
// unusable, except for a work queue on a cluster, which the leader may be replacing.
type Availability struct {
	probe         func() error
	isReplaceable bool

	mu     sync.Mutex
	reason string
	retry  <-chan time.Time // fires when the next check is due; nil if no retry is needed
}

// Attach checks that a stream exists and has the desired configuration, and returns an
// [Availability] that tracks whether the stream is usable.
func Attach(ctx context.Context, js jetstream.JetStream, want jetstream.StreamConfig, log *slog.Logger) *Availability {
	ctx = context.WithoutCancel(ctx)
	a := &Availability{probe: func() error { _, err := Open(ctx, js, want, log); return err }}
	a.isReplaceable = want.Retention == jetstream.WorkQueuePolicy && js.Conn().ConnectedClusterName() != ""
	a.refresh()
	return a
}

// Off returns the reason why the stream is unusable, or "" if it is usable.
func (a *Availability) Off() string {
	a.mu.Lock()
	defer a.mu.Unlock()
	select {
	case <-a.retry:
		a.refresh()
	default:
	}
	return a.reason
}

func (a *Availability) refresh() {
	a.reason, a.retry = "", nil
	if err := a.probe(); err != nil {
		a.reason = err.Error()
		if _, isMisconfigured := errors.AsType[configError](err); isMisconfigured || a.isReplaceable || errors.Is(err, ErrAway) {
			a.retry = time.After(retryInterval)
		}
	}
}
