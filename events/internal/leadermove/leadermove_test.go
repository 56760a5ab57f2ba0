package leadermove

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/events/testkit/tiertest"
)

func TestReadOutlastsOnlyAMove(t *testing.T) {
	noLeader := &jetstream.APIError{ErrorCode: codeNoLeader}
	for name, c := range map[string]struct {
		lasts       time.Duration
		reply, want error // without a reply, the request is dropped
	}{
		"refused":        {time.Second, noLeader, nil},
		"dropped":        {time.Second, nil, nil},
		"lost quorum":    {time.Minute, noLeader, noLeader},
		"missing stream": {time.Second, jetstream.ErrStreamNotFound, jetstream.ErrStreamNotFound},
	} {
		tiertest.Bubble(t, func(t *testing.T) {
			began := time.Now()
			_, err := Retry(t.Context(), func(ctx context.Context) (bool, error) {
				switch {
				case time.Since(began) >= c.lasts:
					return true, nil
				case c.reply != nil:
					return false, c.reply
				}
				<-ctx.Done()
				return false, ctx.Err()
			})
			if !errors.Is(err, c.want) {
				t.Errorf("%s: error = %v, want %v", name, err, c.want)
			}
		})
	}
}
