package embedded_test

import (
	"errors"
	"testing"

	"github.com/effectd/effectd/events/wire"
)

func TestWaitTimeoutReportsRepeat(t *testing.T) {
	t.Parallel()
	s := newService(t)
	_, unblock := s.holdResponses()
	defer close(unblock)
	r := startRig(t, s)
	r.submitNoWait("run", "slow")
	var refusal *wire.Error
	eventually(t, "the wait times out with the effect's state", func() bool {
		_, err := r.as("producer").Submit(t.Context(), wire.SubmitRequest{PrepareRequest: charge("run", "slow", 5), Wait: wire.WaitTerminal, TimeoutMS: 100})
		return errors.As(err, &refusal) && refusal.Code == wire.WaitTimeout && refusal.Effect != nil
	})
	if !refusal.Effect.Repeat {
		t.Error(show(*refusal.Effect))
	}
}
