package effecttest

import (
	"context"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/dispatcher"
	"github.com/effectd/effectd/dispatcher/prooftest"
)

// An expiringAdapter makes a send time out as soon as `reached` returns true, so that the result
// does not depend on the speed of the machine. The contract's timeout must be a minute.
type expiringAdapter struct {
	dispatcher.Adapter
	t       *testing.T
	reached func() bool
}

func (a expiringAdapter) Render(send dispatcher.Send) (dispatcher.Shot, error) {
	shot, err := a.Adapter.Render(send)
	return expiringShot{shot, a}, err
}

type expiringShot struct {
	dispatcher.Shot
	adapter expiringAdapter
}

func (s expiringShot) Fire(_ context.Context, deadline time.Time) aggregate.Result {
	if left := time.Until(deadline); left > time.Minute {
		s.adapter.t.Errorf("the send's deadline is in %s, want at most the contract's timeout of a minute", left)
	}
	return s.Shot.Fire(prooftest.ExpireWhen(s.adapter.t, s.adapter.reached), deadline)
}
