package peer

import (
	"context"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

// deadLeader is a leader that neither replies nor appends.
type deadLeader struct{}

func (deadLeader) RequestWithContext(ctx context.Context, _ string, _ []byte) (*nats.Msg, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

func (deadLeader) Last(context.Context) (uint64, error) { return 0, nil }

func (deadLeader) Tail(ctx context.Context, _ uint64, _ events.Digest, _ func(events.Stored) error) error {
	<-ctx.Done()
	return ctx.Err()
}

// A standby that takes over stops its Remote, possibly before the Remote has read the takeover. A
// pending claim must then fail at once, so that the dispatcher can repeat it with the new writer.
func TestClaimEndsWhenTheRemoteStops(t *testing.T) {
	tiertest.Bubble(t, func(t *testing.T) {
		r := NewRemote(Config{}, deadLeader{}, deadLeader{}, aggregate.New())
		following, stop := context.WithTimeout(t.Context(), time.Second)
		defer stop()
		go r.Run(following)
		began := time.Now()
		o, err := r.Do(t.Context(), events.SystemActor, aggregate.ClaimEffect{EffectID: "effect", DeadlineMS: 60_000})
		if took := time.Since(began); o.Claimed || !isCommitUnknown(err) || took != time.Second {
			t.Errorf("claimed = %t, %v after %v; want commit_unknown after 1s", o.Claimed, err, took)
		}
	})
}
