package embedded_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// wantItems checks the causes and counts of what needs attention, and that the status has a finding for each.
func (r *fixture) wantItems(want string) []wire.AttentionItem {
	r.Helper()
	reply, err := r.userClient("operator").Attention(r.Context())
	var got []string
	for _, item := range reply.Items {
		got = append(got, fmt.Sprint(item.Count, " ", item.Cause))
	}
	if err != nil || strings.Join(got, ", ") != want || r.countFindings("needs_attention") != len(got) {
		r.Fatalf("items = %+v, %v, findings = %+v, want %q in both", reply.Items, err, r.status().Findings, want)
	}
	return reply.Items
}

func (r *fixture) countFindings(id string) int {
	return len(slices.DeleteFunc(r.status().Findings, func(f wire.Finding) bool { return f.ID != id }))
}

func (r *fixture) enqueueInvalid(step int) {
	r.enqueue("producer", wire.SubmitRequest{PrepareRequest: newChargeRequest("r", fmt.Sprint(step), 0)})
}

func (r *fixture) dismissDenials(item wire.AttentionItem) {
	r.Helper()
	request := wire.DenialDismissRequest{Operation: item.Operation, Through: item.Through, Reason: "not needed"}
	if _, err := client.Call[any, wire.DenialDismissReply](r.Context(), r.userClient("operator"), wire.DenialDismiss, request); err != nil {
		r.Fatal(err)
	}
}

func TestDeniedRequestsNeedAttentionAcrossARestart(t *testing.T) {
	t.Parallel()
	r := startFixture(t, newService(t))
	for _, step := range []int{1, 1, 2, 3} {
		r.enqueueInvalid(step)
	}
	r.enqueue("producer", newQueuedChargeRequest("r", 3))
	r.awaitEmptyQueue()
	r.awaitQueuedOutcome("r", "3")
	_, err := r.trySubmit(newChargeRequest("r", "large", 2_000_000), wire.WaitNone)
	wantRefusal(t, err, wire.BudgetExceeded)
	r.restart()
	if r.countFindings("task_refuses") != 1 {
		t.Errorf("findings = %+v, want the task's refusal", r.status().Findings)
	}
	shown := r.wantItems("2 denied")[0]
	r.enqueueInvalid(4)
	r.awaitEmptyQueue()
	r.dismissDenials(shown)
	r.dismissDenials(r.wantItems("1 denied")[0])
	r.wantItems("")
}

func TestLostDenialsAreAWarning(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	r := startFixture(t, newService(t))
	r.enqueueInvalid(1)
	r.awaitEmptyQueue()
	r.stop()
	r.writeFile("effectd.yaml", "denial_bytes: 1MiB\n")
	r.start()
	long := strings.Repeat("x", 240)
	for step := range 1400 {
		r.enqueue("producer", wire.SubmitRequest{PrepareRequest: newChargeRequest(long, fmt.Sprint(long, step), 0)})
		if step%700 == 699 {
			r.awaitEmptyQueue()
		}
	}
	before := r.countFindings("denials_lost")
	r.restart()
	reply, err := r.userClient("operator").Attention(t.Context())
	if after := r.countFindings("denials_lost"); err != nil || before != 1 || after != 1 {
		t.Fatalf("%d warnings, and %d after a restart (%+v, %v), want 1", before, after, reply, err)
	}
	r.dismissDenials(reply.Items[0])
	if left := r.status().Findings; len(left) != 0 {
		t.Errorf("findings = %+v, want none after the dismissal", left)
	}
}
