package effecttest

import (
	"errors"
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// A request that refers to another user's effect, run or task gets the same reply as if the object
// did not exist, and does not write or change anything. This applies to every verb (specification
// section 12).
func TestOtherUsersObjectsAreHidden(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	r := testnode.New(t, s)
	r.AddUser("second", events.RoleProducer)
	seeds := map[events.Principal]string{}
	for name, role := range map[events.Principal]events.Role{"producer": events.RoleProducer, "operator": events.RoleOperator, "auditor": events.RoleAuditor} {
		_, seed, err := r.OpenHome().AddUser(home.NewUser{Tenant: "other", Principal: name, Role: role})
		if err != nil {
			t.Fatal(err)
		}
		seeds[name] = seed
	}
	r.Start()
	r.OpenTask("shop", 1000)
	foreign := func(who events.Principal) *client.Client {
		c, err := client.Dial(r.Node.Ready().NATSURL, seeds[who], "other", who)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(c.Close)
		return c
	}
	held, err := r.UserClient("producer").Prepare(t.Context(), testnode.NewChargeRequest("r", "held", 5))
	if err != nil {
		t.Fatal(err)
	}
	s.SetHandler(testnode.DropConnection)
	lost := r.Submit("r", "lost")
	s.SetHandler(nil)
	testnode.WantUnknown(t, lost, events.ReasonResponseLost)

	ctx, before := t.Context(), r.LastSeq()
	none := wire.Effect{EffectID: "01ARZ3NDEKTSV4RRFFQ69G5FAV", BindingDigest: held.BindingDigest}
	for verb, ask := range map[string]func(c *client.Client, e wire.Effect, run events.RunID, task events.TaskID) (any, error){
		"prepare in a task": func(c *client.Client, _ wire.Effect, _ events.RunID, task events.TaskID) (any, error) {
			request := testnode.NewChargeRequest("mine", "c", 5)
			request.TaskID = task
			return c.Prepare(ctx, request)
		},
		"admit": func(c *client.Client, e wire.Effect, _ events.RunID, _ events.TaskID) (any, error) {
			return c.Admit(ctx, wire.AdmitRequest{EffectID: e.EffectID, BindingDigest: e.BindingDigest, SealedContext: testnode.NewSealedContext("r", "held")})
		},
		"withdraw": func(c *client.Client, e wire.Effect, _ events.RunID, _ events.TaskID) (any, error) {
			return c.Withdraw(ctx, wire.EffectReasonRequest{EffectID: e.EffectID})
		},
		"get": func(c *client.Client, e wire.Effect, _ events.RunID, _ events.TaskID) (any, error) {
			return c.Get(ctx, wire.GetRequest{EffectID: e.EffectID})
		},
		"get by names": func(c *client.Client, _ wire.Effect, run events.RunID, _ events.TaskID) (any, error) {
			return c.Get(ctx, wire.GetRequest{RunID: run, CausalID: "held"})
		},
		"get run": func(c *client.Client, _ wire.Effect, run events.RunID, _ events.TaskID) (any, error) {
			return c.RunGet(ctx, wire.RunRequest{RunID: run})
		},
		"cancel run": func(c *client.Client, _ wire.Effect, run events.RunID, _ events.TaskID) (any, error) {
			return c.RunCancel(ctx, wire.RunRequest{RunID: run})
		},
		"finish run": func(c *client.Client, _ wire.Effect, run events.RunID, _ events.TaskID) (any, error) {
			return c.RunFinish(ctx, wire.RunRequest{RunID: run, Outcome: events.RunRejected})
		},
		"get task": func(c *client.Client, _ wire.Effect, _ events.RunID, task events.TaskID) (any, error) {
			return c.TaskGet(ctx, wire.TaskGetRequest{TaskID: task})
		},
		"list tasks": func(c *client.Client, _ wire.Effect, _ events.RunID, task events.TaskID) (any, error) {
			return c.TaskList(ctx, wire.TaskListRequest{Under: task})
		},
		"close task": func(c *client.Client, _ wire.Effect, _ events.RunID, task events.TaskID) (any, error) {
			return c.TaskClose(ctx, wire.TaskCloseRequest{TaskID: task})
		},
		"open below a task": func(c *client.Client, _ wire.Effect, _ events.RunID, task events.TaskID) (any, error) {
			request := testnode.NewTaskOpenRequest("below", 5)
			request.Parent, request.Holders = task, nil
			return c.TaskOpen(ctx, request)
		},
	} {
		for who, c := range map[string]*client.Client{"another producer": r.UserClient("second"), "another tenant's": foreign("producer")} {
			checkRefusedAsNotFound(t, who+": "+verb, func(e wire.Effect, run events.RunID, task events.TaskID) error {
				_, err := ask(c, e, run, task)
				return err
			}, held, none)
		}
	}
	for verb, ask := range map[string]func(c *client.Client, e wire.Effect) (any, error){
		"revoke": func(c *client.Client, e wire.Effect) (any, error) {
			return c.Revoke(ctx, wire.EffectReasonRequest{EffectID: e.EffectID})
		},
		"reconcile": func(c *client.Client, e wire.Effect) (any, error) {
			return c.Reconcile(ctx, wire.ReconcileRequest{EffectID: e.EffectID})
		},
		"settle": func(c *client.Client, e wire.Effect) (any, error) {
			return c.Settle(ctx, wire.SettleRequest{EffectID: e.EffectID, Outcome: events.OutcomeFailed, Evidence: operatorEvidence})
		},
		"acknowledge": func(c *client.Client, e wire.Effect) (any, error) {
			return c.Acknowledge(ctx, wire.EffectReasonRequest{EffectID: e.EffectID, Reason: "theirs"})
		},
		"get": func(c *client.Client, e wire.Effect) (any, error) {
			return c.Get(ctx, wire.GetRequest{EffectID: e.EffectID})
		},
	} {
		o := foreign("operator")
		for _, e := range []wire.Effect{held, lost} {
			checkRefusedAsNotFound(t, "another tenant's operator: "+verb, func(e wire.Effect, _ events.RunID, _ events.TaskID) error { _, err := ask(o, e); return err }, e, none)
		}
	}
	// A run belongs to one principal, even if another principal sends identical requests.
	for _, causal := range []string{"held", "mine"} {
		_, err := r.UserClient("second").Submit(ctx, wire.SubmitRequest{PrepareRequest: testnode.NewChargeRequest("r", causal, 5)})
		testnode.WantRefusal(t, err, wire.UnknownRun)
	}
	for who, c := range map[string]*client.Client{"second": r.UserClient("second"), "foreign": foreign("auditor")} {
		if page, err := c.List(ctx, wire.ListRequest{}); err != nil || len(page.Items) != 0 {
			t.Errorf("%s is shown %d effects: %v", who, len(page.Items), err)
		}
	}

	if last := r.LastSeq(); last != before {
		t.Fatalf("%d entries of refused requests", last-before)
	}
	r.CheckBudget(5, 0, 5)
	if e, err := r.UserClient("producer").Admit(ctx, wire.AdmitRequest{EffectID: held.EffectID, BindingDigest: held.BindingDigest, SealedContext: testnode.NewSealedContext("r", "held")}); err != nil || e.Repeat {
		t.Fatal(err, testnode.FormatEffect(e))
	}
	testnode.WantSettled(t, r.AwaitOutcome(held.EffectID), events.OutcomeSucceeded)
	testnode.WantSettled(t, reconcile(r, lost.EffectID), events.OutcomeSucceeded)
	s.CheckSends(t, 2)
}

// checkRefusedAsNotFound checks that a request for another user's object is refused exactly like a
// request for a missing object.
func checkRefusedAsNotFound(t testing.TB, what string, ask func(wire.Effect, events.RunID, events.TaskID) error, theirs, none wire.Effect) {
	t.Helper()
	var got, want *wire.Error
	if !errors.As(ask(theirs, "r", "shop"), &got) || !errors.As(ask(none, "none", "none"), &want) {
		t.Errorf("%s: %v; for a missing object: %v", what, got, want)
		return
	}
	switch want.Code {
	case wire.UnknownEffect, wire.UnknownRun, wire.UnknownTask:
	default:
		t.Errorf("%s: %v", what, want)
	}
	if *got != *want {
		t.Errorf("%s: %v; for a missing object: %v", what, got, want)
	}
}

// If a producer tries to prepare ten times as many effects as its quota allows, the excess requests
// are refused and other producers are not affected.
func TestPrepareFloodIsLimitedByQuota(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	r := testnode.New(t, s)
	r.AddUser("second", events.RoleProducer)
	quota := tiertest.Pick(100, 1000, 1000)
	if quota != 1000 { // 1000 is the default quota
		r.WriteFile("effectd.yaml", fmt.Sprintf("limits: {prepared_per_principal: %d}\n", quota))
	}
	r.Start()
	r.OpenTask("shop", 1_000_000)
	task := testnode.NewTaskOpenRequest("flood", 1_000_000)
	task.Holders = []events.Actor{"main/second"}
	if _, err := r.UserClient("operator").TaskOpen(t.Context(), task); err != nil {
		t.Fatal(err)
	}
	var held, refused, during atomic.Int64
	runInParallel(r, 10*quota, func(i int) error {
		// Periodically check that the other producer can still submit effects.
		if i%quota == quota-1 {
			during.Add(1)
			testnode.WantSettled(t, r.Submit("r", fmt.Sprint(i)), events.OutcomeSucceeded)
			return nil
		}
		request := testnode.NewChargeRequest("flood", fmt.Sprint(i), 5)
		request.TaskID = "flood"
		_, err := r.UserClient("second").Prepare(t.Context(), request)
		switch {
		case err == nil:
			held.Add(1)
		case testnode.RefusalCode(err) == wire.QuotaExceeded:
			refused.Add(1)
		default:
			return err
		}
		return nil
	})
	if held.Load() != int64(quota) || held.Load()+refused.Load()+during.Load() != int64(10*quota) {
		t.Fatalf("%d held, %d refused", held.Load(), refused.Load())
	}
	if _, err := r.UserClient("producer").Prepare(t.Context(), testnode.NewChargeRequest("r", "one more", 5)); err != nil {
		t.Fatal(err)
	}
	r.CheckBudget(0, 5*during.Load(), 0)
	s.CheckSends(t, int(during.Load()))
	if n := testnode.CountEvents(testnode.ReadAll(t, r.AttachLog()), events.TypePrepared, ""); n != quota+int(during.Load())+1 {
		t.Errorf("%d effects in the log", n)
	}
}
