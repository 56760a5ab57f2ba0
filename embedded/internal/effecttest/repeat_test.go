package effecttest

import (
	"errors"
	"testing"

	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events/wire"
)

func TestRepeatedRequestIsFlaggedOnWaitTimeout(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	_, unblock := s.HoldResponses()
	defer close(unblock)
	r := testnode.Start(t, s)
	r.SubmitNoWait("run", "slow")
	var refusal *wire.Error
	testnode.Eventually(t, "the wait times out with the effect's state", func() bool {
		_, err := r.UserClient("producer").Submit(t.Context(), wire.SubmitRequest{PrepareRequest: testnode.NewChargeRequest("run", "slow", 5), Wait: wire.WaitTerminal, TimeoutMS: 100})
		return errors.As(err, &refusal) && refusal.Code == wire.WaitTimeout && refusal.Effect != nil
	})
	if !refusal.Effect.Repeat {
		t.Error(testnode.FormatEffect(*refusal.Effect))
	}
}
