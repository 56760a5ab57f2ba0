package main

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

func TestUnansweredRequestIsQueuedAgain(t *testing.T) {
	t.Parallel()
	for reopensAfter, want := range map[time.Duration]error{20 * time.Second: nil, time.Hour: client.ErrNoAnswer} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			_, err := queueUntilAnswered(t.Context(), func(ctx context.Context, _ wire.SubmitRequest) (wire.Queued, error) {
				switch age := time.Since(began); {
				case age == 0:
					<-ctx.Done()
					return wire.Queued{}, client.ErrNoAnswer
				case age < reopensAfter:
					return wire.Queued{}, client.ErrNoIntake
				}
				return wire.Queued{}, nil
			}, wire.SubmitRequest{})
			if !errors.Is(err, want) {
				t.Errorf("queue that reopens after %v: error = %v, want %v", reopensAfter, err, want)
			}
		})
	}
}
