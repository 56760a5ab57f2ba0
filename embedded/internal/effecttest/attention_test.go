package effecttest

import (
	"fmt"
	"strings"
	"testing"

	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// wantItems checks the causes and counts of what needs attention, and that the status has a finding for each.
func wantItems(r *testnode.Fixture, want string) []wire.AttentionItem {
	r.Helper()
	reply, err := r.UserClient("operator").Attention(r.Context())
	var got []string
	for _, item := range reply.Items {
		got = append(got, fmt.Sprint(item.Count, " ", item.Cause))
	}
	if err != nil || strings.Join(got, ", ") != want || r.CountFindings("needs_attention") != len(got) {
		r.Fatalf("items = %+v, %v, findings = %+v, want %q in both", reply.Items, err, r.Status().Findings, want)
	}
	return reply.Items
}

func enqueueInvalid(r *testnode.Fixture, step int) {
	r.Enqueue("producer", wire.SubmitRequest{PrepareRequest: testnode.NewChargeRequest("r", fmt.Sprint(step), 0)})
}

func dismissDenials(r *testnode.Fixture, item wire.AttentionItem) {
	r.Helper()
	request := wire.DenialDismissRequest{Operation: item.Operation, Through: item.Through, Reason: "not needed"}
	if _, err := client.Call[any, wire.DenialDismissReply](r.Context(), r.UserClient("operator"), wire.DenialDismiss, request); err != nil {
		r.Fatal(err)
	}
}

func TestDeniedRequestsNeedAttentionAcrossARestart(t *testing.T) {
	t.Parallel()
	r := testnode.Start(t, testnode.NewService(t))
	for _, step := range []int{1, 1, 2, 3} {
		enqueueInvalid(r, step)
	}
	r.Enqueue("producer", testnode.NewQueuedChargeRequest("r", 3))
	r.AwaitEmptyQueue()
	r.AwaitQueuedOutcome("r", "3")
	_, err := r.TrySubmit(testnode.NewChargeRequest("r", "large", 2_000_000), wire.WaitNone)
	testnode.WantRefusal(t, err, wire.BudgetExceeded)
	r.Restart()
	if r.CountFindings("task_refuses") != 1 {
		t.Errorf("findings = %+v, want the task's refusal", r.Status().Findings)
	}
	shown := wantItems(r, "2 denied")[0]
	enqueueInvalid(r, 4)
	r.AwaitEmptyQueue()
	dismissDenials(r, shown)
	dismissDenials(r, wantItems(r, "1 denied")[0])
	wantItems(r, "")
}

func TestLostDenialsAreAWarning(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	r := testnode.Start(t, testnode.NewService(t))
	enqueueInvalid(r, 1)
	r.AwaitEmptyQueue()
	r.Stop()
	r.WriteFile("effectd.yaml", "denial_bytes: 1MiB\n")
	r.Start()
	long := strings.Repeat("x", 240)
	for step := range 1400 {
		r.Enqueue("producer", wire.SubmitRequest{PrepareRequest: testnode.NewChargeRequest(long, fmt.Sprint(long, step), 0)})
		if step%700 == 699 {
			r.AwaitEmptyQueue()
		}
	}
	before := r.CountFindings("denials_lost")
	r.Restart()
	reply, err := r.UserClient("operator").Attention(t.Context())
	if after := r.CountFindings("denials_lost"); err != nil || before != 1 || after != 1 {
		t.Fatalf("%d warnings, and %d after a restart (%+v, %v), want 1", before, after, reply, err)
	}
	dismissDenials(r, reply.Items[0])
	if left := r.Status().Findings; len(left) != 0 {
		t.Errorf("findings = %+v, want none after the dismissal", left)
	}
}
