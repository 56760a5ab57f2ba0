package effecttest

import (
	"fmt"
	"sync/atomic"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// When 200 concurrent requests are sent to a ledger with two nodes, exactly as many effects are
// admitted as the task's limit allows.
func TestLimitUnderConcurrentRequests(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	_, leader, standby := testnode.StartLeaderAndStandby(t, s)
	limits := []events.TaskLimit{{Unit: "effects", Max: 10, Window: "24h"}}
	if _, err := leader.UserClient("operator").TaskAmend(t.Context(), wire.TaskAmendRequest{TaskID: "shop", Limits: &limits}); err != nil {
		t.Fatal(err)
	}
	producers := []*client.Client{leader.UserClient("producer"), testnode.Dial(t, standby.Node.Ready().NATSURL, leader.Dir, "producer")}
	var admitted atomic.Int64
	var requests errgroup.Group
	for i := range 200 {
		requests.Go(func() error {
			_, err := producers[i%len(producers)].Submit(t.Context(), wire.SubmitRequest{PrepareRequest: testnode.NewChargeRequest("r", fmt.Sprint(i), 5), Wait: wire.WaitTerminal,
				TimeoutMS: testnode.WaitTimeout.Milliseconds()})
			if err == nil {
				admitted.Add(1)
			} else if testnode.RefusalCode(err) != wire.LimitExceeded {
				return err
			}
			return nil
		})
	}
	if err := requests.Wait(); err != nil || admitted.Load() != 10 {
		t.Fatalf("%d requests were admitted, %v", admitted.Load(), err)
	}
	s.CheckSends(t, 10)
}
