package embedded_test

import (
	"errors"
	"testing"

	"github.com/effectd/effectd/events/wire"
)

func TestRepeatedRequestIsFlaggedOnWaitTimeout(t *testing.T) {
	t.Parallel()
	s := newService(t)
	_, unblock := s.holdResponses()
	defer close(unblock)
	r := startFixture(t, s)
	r.submitNoWait("run", "slow")
	var refusal *wire.Error
	eventually(t, "the wait times out with the effect's state", func() bool {
		_, err := r.userClient("producer").Submit(t.Context(), wire.SubmitRequest{PrepareRequest: newChargeRequest("run", "slow", 5), Wait: wire.WaitTerminal, TimeoutMS: 100})
		return errors.As(err, &refusal) && refusal.Code == wire.WaitTimeout && refusal.Effect != nil
	})
	if !refusal.Effect.Repeat {
		t.Error(formatEffect(*refusal.Effect))
	}
}
