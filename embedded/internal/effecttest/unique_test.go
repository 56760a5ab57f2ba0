package effecttest

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// When 200 concurrent requests with the same business key are sent to a ledger's two nodes, exactly
// one is admitted. The key is still held after the standby takes over (invariant A11).
func TestOnlyOneConcurrentDuplicateIsAdmitted(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	x, leader, standby := testnode.StartLeaderAndStandby(t, s, "concurrency: 32", "concurrency: 32\nunique: {key: \"account/${payload.account}\"}")
	producers := []*client.Client{leader.NewClient("producer"), testnode.Dial(t, x.Server.ClientURL(), leader.Dir, "producer")}
	submit := func(p *client.Client, step string) (wire.Effect, error) {
		return p.Submit(t.Context(), wire.SubmitRequest{PrepareRequest: testnode.NewChargeRequest(step, step, 1), Wait: wire.WaitTerminal, TimeoutMS: testnode.WaitTimeout.Milliseconds()})
	}
	isDuplicate := func(err error) bool {
		var refusal *wire.Error
		return errors.As(err, &refusal) && refusal.Code == wire.DuplicateEffect && refusal.Effect.DuplicateOf != ""
	}
	var admitted atomic.Int64
	var group sync.WaitGroup
	for i := range 200 {
		group.Go(func() {
			if e, err := submit(producers[i%2], fmt.Sprint(i)); err == nil && e.Outcome == events.OutcomeSucceeded {
				admitted.Add(1)
			} else if !isDuplicate(err) {
				t.Errorf("request %d: %s, %v", i, testnode.FormatEffect(e), err)
			}
		})
	}
	group.Wait()
	if admitted.Load() != 1 {
		t.Errorf("%d requests were admitted", admitted.Load())
	}
	x.FailOver(t, leader, standby)
	if e, err := submit(producers[1], "later"); !isDuplicate(err) {
		t.Errorf("after the takeover: %s, %v", testnode.FormatEffect(e), err)
	}
	s.CheckSends(t, 1)
}
