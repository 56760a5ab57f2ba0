package effecttest

import (
	"fmt"
	"slices"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// Closing a task or changing the policy can end thousands of effects. The change applies
// immediately, but the refusals are recorded in small batches, so that no single entry delays other
// commands (specification section 5).
func TestMassRefusalsAreBatched(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	held, admitted := tiertest.Pick(0, 900, 4500), tiertest.Pick(0, 100, 500)
	for name, c := range map[string]struct {
		end       func(*testnode.Fixture) error
		typ       events.Type
		reason    events.Reason
		permanent bool
	}{
		"task closed": {func(r *testnode.Fixture) error {
			_, err := r.UserClient("operator").TaskClose(r.Context(), wire.TaskCloseRequest{TaskID: "shop", Reason: "enough"})
			return err
		}, events.TypeTaskClosed, events.ReasonTaskClosed, true},
		"policy changed": {func(r *testnode.Fixture) error {
			r.WriteFile("policy.cedar", `permit (principal, action == Action::"observe", resource);`)
			return r.Node.Reload(r.Context())
		}, events.TypePolicyChanged, events.ReasonPolicyDenied, false},
	} {
		t.Run(name, func(t *testing.T) {
			s := testnode.NewService(t)
			arrived, unblock := s.HoldResponses()
			r := testnode.New(t, s, "concurrency: 32", "concurrency: 1", "timeout: 60s", "timeout: 10m")
			r.WriteFile("effectd.yaml", fmt.Sprintf("limits: {prepared_per_principal: %d}\n", held+1))
			r.Start()
			r.OpenTask("shop", 1_000_000)
			child := testnode.NewTaskOpenRequest("shelf", 1_000_000)
			child.Parent = "shop"
			if _, err := r.UserClient("operator").TaskOpen(t.Context(), child); err != nil {
				t.Fatal(err)
			}
			sent := r.SubmitNoWait("r", "sent")
			testnode.Receive(t, "the first send arrives", arrived)
			runInParallel(r, held+admitted, func(i int) error {
				request := testnode.NewChargeRequest("r", fmt.Sprint(i), 5)
				request.TaskID = "shelf"
				if i < held {
					_, err := r.UserClient("producer").Prepare(t.Context(), request)
					return err
				}
				_, err := r.UserClient("producer").Submit(t.Context(), wire.SubmitRequest{PrepareRequest: request})
				return err
			})
			if err := c.end(r); err != nil {
				t.Fatal(err)
			}

			asRefused := func() {
				t.Helper()
				if n := len(listByState(r, wire.StatePermitted)); n != 0 {
					t.Fatalf("%d show as permitted after the end", n)
				}
				refused := listByState(r, wire.StateRefused)
				if len(refused) != held || slices.ContainsFunc(refused, func(e wire.Effect) bool { return e.Reason != c.reason || e.Permit.State != wire.PermitRevoked }) {
					t.Fatalf("%d show as refused, the first %s", len(refused), testnode.FormatEffect(refused[0]))
				}
			}
			// A permanent change is visible to reads at once. If the change can be undone, reads do
			// not show an effect as refused until its refusal has been recorded.
			if c.permanent {
				asRefused()
			}
			// Whether or not the change is permanent, attempts to admit the effects are refused
			// immediately.
			for _, i := range []int{0, held / 2, held - 1} {
				e, err := r.UserClient("producer").Get(t.Context(), wire.GetRequest{RunID: "r", CausalID: events.CausalID(fmt.Sprint(i))})
				if err == nil {
					_, err = r.UserClient("producer").Admit(t.Context(), wire.AdmitRequest{EffectID: e.EffectID, BindingDigest: e.BindingDigest, SealedContext: testnode.NewSealedContext("r", fmt.Sprint(i))})
				}
				testnode.WantRefusal(t, err, wire.Code(c.reason))
			}
			testnode.Eventually(t, "all is recorded", func() bool {
				states := r.Status().Effects
				return states[wire.StateRefused] == int64(held) && states[wire.StateSettled] == int64(admitted)
			})
			asRefused()
			close(unblock)
			// This effect was sent before the change.
			testnode.WantSettled(t, r.AwaitOutcome(sent.EffectID), events.OutcomeSucceeded)
			r.CheckBudget(0, 5, 0)
			s.CheckSends(t, 1)

			largest, ends, withCause := 0, 0, 0
			for _, entry := range testnode.ReadAll(t, r.AttachLog()) {
				n := 0
				for _, ev := range entry.Events {
					if ev.Type == c.typ {
						withCause = len(entry.Events) - 1
					}
					if ev.Actor == events.SystemActor && (ev.Type == events.TypeRefused || ev.Type == events.TypeSettled) {
						n++
					}
				}
				largest, ends = max(largest, n), ends+n
			}
			// The expected total includes the one effect that was sent. An entry can contain a full
			// batch from the sweep plus one more effect, which was ended by one of the Admit calls
			// above.
			const share = 32
			if ends != held+admitted+1 || largest > share+1 || withCause > share+1 {
				t.Errorf("%d ends, up to %d in an entry; %d in the entry of their cause", ends, largest, withCause)
			}
		})
	}
}

// runInParallel calls f for each index from 0 to n-1, with limited concurrency.
func runInParallel(r *testnode.Fixture, n int, f func(i int) error) {
	r.Helper()
	var group errgroup.Group
	group.SetLimit(512)
	for i := range n {
		group.Go(func() error { return f(i) })
	}
	if err := group.Wait(); err != nil {
		r.Fatal(err)
	}
}

// listByState returns every effect in the given state.
func listByState(r *testnode.Fixture, state wire.State) (all []wire.Effect) {
	r.Helper()
	request := wire.ListRequest{State: string(state), Limit: 500}
	for {
		page, err := r.UserClient("operator").List(r.Context(), request)
		if err != nil {
			r.Fatal(err)
		}
		all = append(all, page.Items...)
		request.Cursor = page.Cursor
		if request.Cursor == "" {
			return all
		}
	}
}
