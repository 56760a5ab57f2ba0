package aggregate_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// removeUsers returns a command that replaces the user list with the default test users, minus the
// given ones.
func removeUsers(gone ...aggregate.Caller) aggregate.ChangeAccess {
	return aggregate.ChangeAccess{Users: slices.DeleteFunc(rehearsal.Users(), func(u events.User) bool {
		return slices.Contains(gone, aggregate.Caller{Tenant: u.Tenant, Principal: u.Principal})
	})}
}

// revocationCommands returns the commands that revoke the authority to resubmit an effect.
func revocationCommands() map[string]struct {
	by   aggregate.Command
	code wire.Code
} {
	type ending = struct {
		by   aggregate.Command
		code wire.Code
	}
	forbids := func(what string) aggregate.Command {
		return aggregate.ChangePolicy{Text: rehearsal.Policy + `forbid(principal, action == Action::"` + what + `", resource);`}
	}
	return map[string]ending{
		"run cancelled":             {aggregate.CancelRun{Caller: rehearsal.Producer, RunID: "run"}, wire.RunCancelled},
		"run finished as cancelled": {aggregate.FinishRun{Caller: rehearsal.Producer, RunID: "run", Outcome: events.RunOutcomeCancelled}, wire.RunCancelled},
		"task closed":               {aggregate.CloseTask{Caller: rehearsal.Operator, TaskID: "t"}, wire.TaskClosed},
		"commit forbidden":          {forbids("commit"), wire.PolicyDenied},
		"resubmit forbidden":        {forbids("resubmit"), wire.PolicyDenied},
		"resubmit not permitted": {aggregate.ChangePolicy{Text: strings.Replace(rehearsal.Policy, `permit(principal in Role::"operator", action, resource)`,
			`permit(principal in Role::"operator", action == Action::"reconcile", resource)`, 1)}, wire.PolicyDenied},
		"operation retired": {aggregate.RetireOperation{Name: "charge", Version: 1}, wire.OperationRetired},
		"producer removed":  {removeUsers(rehearsal.Producer), wire.PolicyDenied},
	}
}

// A resubmission may be the first request to reach the service, so it requires the same
// authorization as a claim. A query does not require that authorization.
func TestResubmitRequiresAuthorization(t *testing.T) {
	for name, ending := range revocationCommands() {
		t.Run(name, func(t *testing.T) {
			w := rehearsal.New()
			id := createUnknownCharge(t, w, "1")
			mustSucceed(t, w.Do(ending.by))
			wantRefusal(t, w.Do(w.Start(rehearsal.Operator, id, events.MethodResubmitSameKey)), ending.code)
			mustSucceed(t, w.Do(w.Start(rehearsal.Operator, id, events.MethodQuery)))
		})
	}
}

func TestRefusedResubmissionSuggestsOnlyAQueryThatExists(t *testing.T) {
	for version, hasQuery := range map[int64]bool{1: true, 2: false} {
		w := rehearsal.New()
		if !hasQuery {
			text, _, _ := strings.Cut(w.State.Operation("charge", 1).Contract.Text, "reconcile:")
			text = strings.Replace(text, "version: 1", "version: 2", 1) + "reconcile: {resubmit_same_key: true}\n"
			mustSucceed(t, w.Do(aggregate.RegisterOperation{Contract: rehearsal.Contract(text)}))
		}
		id := createUnknownCharge(t, w, "1")
		mustSucceed(t, w.Do(aggregate.RetireOperation{Name: "charge", Version: version}))
		d := w.Do(w.Start(rehearsal.Operator, id, events.MethodResubmitSameKey))
		wantRefusal(t, d, wire.OperationRetired)
		if got := strings.Contains(d.Refusal.Message, `"query"`); got != hasQuery {
			t.Errorf("refusal = %q, want it to suggest a query: %t", d.Refusal.Message, hasQuery)
		}
	}
}

// A running resubmission ends when its authorization is revoked, and any reconciliation attempt
// ends when the operator who started it is removed. A result that arrives after that is still
// recorded.
func TestAttemptEndsWhenAuthorizationIsRevoked(t *testing.T) {
	all := revocationCommands()
	all["operator removed"] = struct {
		by   aggregate.Command
		code wire.Code
	}{by: removeUsers(rehearsal.Operator)}
	for name, ending := range all {
		for _, method := range []events.Method{events.MethodResubmitSameKey, events.MethodQuery} {
			t.Run(name+" "+string(method), func(t *testing.T) {
				w := rehearsal.New()
				id := createUnknownCharge(t, w, "1")
				mustSucceed(t, w.Do(w.Start(rehearsal.Operator, id, method)))
				if why := w.State.Revoked(w.State.Effect(id), w.At); why != "" {
					t.Fatal(why)
				}
				mustSucceed(t, w.Do(ending.by))
				ends := method == events.MethodResubmitSameKey || name == "operator removed"
				if why := w.State.Revoked(w.State.Effect(id), w.At); (why != "") != ends {
					t.Fatalf("revoked: %q", why)
				}
				if name == "run finished as cancelled" {
					// Finishing the run does not end any other effect, so it does not trigger a
					// recheck.
					return
				}
				mustSucceed(t, w.Do(aggregate.Sweep{Limit: 10, Recheck: true}))
				if e := w.State.Effect(id); (e.Running() == nil) != ends || e.State != wire.StateUnknown {
					t.Fatalf("%s %+v", e.State, e.Attempts)
				}
				mustSucceed(t, w.Do(w.End(id, events.OutcomeSucceeded, false)))
				if e := w.State.Effect(id); e.State != wire.StateSettled {
					t.Fatalf("%s: the attempt's result was lost", e.State)
				}
			})
		}
	}
}

// A resubmission does not outlive its task.
func TestResubmitEndsWithTask(t *testing.T) {
	w := rehearsal.New()
	brief := w.OpenTask(rehearsal.Operator, "brief", "", events.Amounts{"usd_cents": 1000}, rehearsal.Producer)
	brief.ExpiresAt = w.At.Add(20 * time.Second)
	mustSucceed(t, w.Do(brief))
	cmd := rehearsal.Submit(rehearsal.Producer, "charge", `{"account":"a","amount":5}`, "brief", "1")
	cmd.Request.TaskID = "brief"
	id := mustSucceed(t, w.Do(cmd)).EffectID
	mustSucceed(t, w.Do(w.Claim(id)))
	mustSucceed(t, w.Do(w.Report(id, events.OutcomeUnknown, nil)))
	mustSucceed(t, w.Do(w.Start(rehearsal.Operator, id, events.MethodResubmitSameKey)))
	if got := w.State.Effect(id).Running().Deadline; got != brief.ExpiresAt {
		t.Fatalf("deadline = %s, want %s", got, brief.ExpiresAt)
	}
	mustSucceed(t, w.Do(w.End(id, events.OutcomeUnknown, false)))
	w.Tick(time.Minute)
	wantRefusal(t, w.Do(w.Start(rehearsal.Operator, id, events.MethodResubmitSameKey)), wire.Expired)
}
