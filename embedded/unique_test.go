package embedded_test

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// When 200 concurrent requests with the same business key are sent to a ledger's two nodes, exactly
// one is admitted. The key is still held after the standby takes over (invariant A11).
func TestOnlyOneConcurrentDuplicateIsAdmitted(t *testing.T) {
	t.Parallel()
	s := newService(t)
	x, leader, standby := startLeaderAndStandby(t, s, "concurrency: 32", "concurrency: 32\nunique: {key: \"account/${payload.account}\"}")
	producers := []*client.Client{leader.newClient("producer"), dial(t, x.server.ClientURL(), leader.dir, "producer")}
	submit := func(p *client.Client, step string) (wire.Effect, error) {
		return p.Submit(t.Context(), wire.SubmitRequest{PrepareRequest: newChargeRequest(step, step, 1), Wait: wire.WaitTerminal, TimeoutMS: waitTimeout.Milliseconds()})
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
				t.Errorf("request %d: %s, %v", i, formatEffect(e), err)
			}
		})
	}
	group.Wait()
	if admitted.Load() != 1 {
		t.Errorf("%d requests were admitted", admitted.Load())
	}
	x.failOver(t, leader, standby)
	if e, err := submit(producers[1], "later"); !isDuplicate(err) {
		t.Errorf("after the takeover: %s, %v", formatEffect(e), err)
	}
	s.checkSends(t, 1)
}
