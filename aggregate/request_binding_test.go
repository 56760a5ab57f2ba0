package aggregate_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// prepareWithService prepares an effect whose context has a service, and does not admit it.
func (w retryFixture) prepareWithService(step, tokenID string) events.EffectID {
	w.t.Helper()
	held := submitCharge(step)
	held.Admit, held.TokenID, held.Request.Service = false, tokenID, new("secret-till")
	return w.mustDo(held)
}

func TestAdmissionWithoutContextChangesNothing(t *testing.T) {
	w := newRetryFixture(t)
	id := w.prepareWithService("held", "")
	bare := w.Admit(rehearsal.Producer, id)
	bare.Request.SealedContext = wire.SealedContext{}
	d := w.Do(bare)
	wantRefusal(t, d, wire.InvalidRequest)
	if len(d.Events) > 0 {
		t.Errorf("events = %v, want none", d.Events)
	}
	const fields = `"run_id" and "causal_id" and "service"`
	if text := d.Refusal.Message; !strings.Contains(text, fields) || strings.Contains(text, "secret-till") {
		t.Errorf("message = %q, want %s without their values", text, fields)
	}
	w.mustDo(w.Admit(rehearsal.Producer, id))
	if d := w.Do(bare); d.Refusal != nil || !d.Repeat {
		t.Errorf("after the admission: refusal = %v, repeat = %v; want a repeat", d.Refusal, d.Repeat)
	}
}

func TestContextMismatchEndsTheEffectAndNamesTheFields(t *testing.T) {
	w := newRetryFixture(t)
	add := newAddTokenCommand(w.World, rehearsal.Producer, "secret", 0)
	w.mustDo(add)
	for _, c := range []struct {
		step, tokenID, fields string
		change                func(*wire.SealedContext)
	}{
		{"omitted", "", `in "service"`, func(c *wire.SealedContext) { c.Service = nil }},
		{"other", "", `in "service"`, func(c *wire.SealedContext) { c.Service = new("secret-other") }},
		{"partial", "", `in "run_id" and "causal_id"`, func(c *wire.SealedContext) { c.RunID, c.CausalID = nil, nil }},
		{"source", add.Token.ID, `in "auth.source"`, func(*wire.SealedContext) {}},
		{"source, no context", add.Token.ID, `"service" and "auth.source"`, func(c *wire.SealedContext) { *c = wire.SealedContext{} }},
	} {
		id := w.prepareWithService(c.step, c.tokenID)
		admit := w.Admit(rehearsal.Producer, id)
		c.change(&admit.Request.SealedContext)
		d := w.Do(admit)
		wantRefusal(t, d, wire.EffectContextMismatch)
		if text := d.Refusal.Message; !strings.Contains(text, c.fields) || strings.Contains(text, "secret-") {
			t.Errorf("%s: message = %q, want %s without values", c.step, text, c.fields)
		}
		admit.Request.SealedContext = wire.SealedContext{}
		wantRefusal(t, w.Do(admit), wire.EffectContextMismatch) // the stored refusal
	}
}

// The subject in a request's sealed context is visible both to the policy and to the audit. A
// request that does not specify a subject does not get the permissions of any subject.
func TestSubjectIsVisibleToPolicyAndAudit(t *testing.T) {
	w := rehearsal.New()
	mustSucceed(t, w.Do(aggregate.ChangePolicy{Text: `permit(principal, action == Action::"commit", resource) when { context.subject == "alice" };`}))
	ask := func(causal events.CausalID, subject *string) aggregate.Decision {
		c := rehearsal.Submit(rehearsal.Producer, "charge", plainPayload, "run", causal)
		c.Request.Subject = subject
		return w.Do(c)
	}
	alice, bob := "alice", "bob"
	wantRefusal(t, ask("none", nil), wire.PolicyDenied)
	wantRefusal(t, ask("bob", &bob), wire.PolicyDenied)
	id := mustSucceed(t, ask("alice", &alice)).EffectID
	if x := w.State.View(w.State.Effect(id), w.At); x.Subject != alice {
		t.Errorf("effect = %+v, want the subject alice", x)
	}
	hold := rehearsal.Prepare(rehearsal.Producer, "charge", plainPayload, "run", "held")
	hold.Request.Subject = &alice
	held := mustSucceed(t, w.Do(hold)).EffectID
	other := w.Admit(rehearsal.Producer, held)
	other.Request.Subject = &bob
	wantRefusal(t, w.Do(other), wire.EffectContextMismatch)
	a := audit.New()
	for _, s := range w.Entries {
		a.Entry(s)
	}
	if r := a.Report(); r.First != nil || r.Digest != w.State.Digest() {
		t.Errorf("first finding = %+v, want none and the digest of the state", r.First)
	}
}

// withUserExpiry returns a user list in which one user expires at the given time.
func withUserExpiry(who aggregate.Caller, at events.Instant) aggregate.ChangeAccess {
	users := rehearsal.Users()
	for i := range users {
		if events.ActorOf(users[i].Tenant, users[i].Principal) == who.Actor() {
			users[i].ExpiresAt = at
		}
	}
	return aggregate.ChangeAccess{Users: users}
}

// After a user expires, the user's effects are not sent and new requests are refused, even if the
// expiry was set after the effects were requested.
func TestUserExpiryStopsEffectsAndRequests(t *testing.T) {
	w := rehearsal.New()
	early := mustSucceed(t, w.Do(submitCharge("early"))).EffectID
	ends := w.At.Add(30 * time.Second)
	mustSucceed(t, w.Do(withUserExpiry(rehearsal.Producer, ends)))
	hold := submitCharge("held")
	hold.Admit = false
	held, late := mustSucceed(t, w.Do(hold)).EffectID, mustSucceed(t, w.Do(submitCharge("late"))).EffectID
	for _, id := range []events.EffectID{held, late} {
		if e := w.State.Effect(id); e.ExpiresAt() > ends || e.Permit != nil && e.Permit.ExpiresAt > ends {
			t.Errorf("%s expires at %s, after its user", id, e.ExpiresAt())
		}
	}
	w.At = ends
	wantRefusal(t, w.Do(submitCharge("after")), wire.Forbidden)
	wantRefusal(t, w.Do(w.Admit(rehearsal.Producer, held)), wire.Forbidden)
	for _, id := range []events.EffectID{early, late} {
		if d := w.Do(w.Claim(id)); d.Claimed {
			t.Errorf("%s was claimed after its user expired", id)
		}
	}
	mustSucceed(t, w.Do(aggregate.Sweep{Limit: 10, Recheck: true}))
	for _, id := range []events.EffectID{early, late, held} {
		if e := w.State.Effect(id); !e.State.Terminal() {
			t.Errorf("%s is %s", id, e.State)
		}
	}
	mustSucceed(t, w.Do(withUserExpiry(rehearsal.Producer, ends.Add(time.Hour))))
	mustSucceed(t, w.Do(submitCharge("after")))
	a := audit.New()
	for _, s := range w.Entries {
		a.Entry(s)
	}
	if r := a.Report(); r.First != nil || r.Digest != w.State.Digest() {
		t.Errorf("first finding = %+v, want none and the digest of the state", r.First)
	}
}

// An attempt is revoked when the operator who authorized it expires.
func TestOperatorExpiryRevokesAttempt(t *testing.T) {
	for _, method := range []events.Method{events.MethodQuery, events.MethodResubmitSameKey} {
		w := rehearsal.New()
		id := createUnknownCharge(t, w, "1")
		ends := w.At.Add(5 * time.Second)
		mustSucceed(t, w.Do(withUserExpiry(rehearsal.Operator, ends)))
		mustSucceed(t, w.Do(w.Start(rehearsal.Operator, id, method)))
		if why := w.State.Revoked(w.State.Effect(id), ends-1); why != "" {
			t.Errorf("%s: %s", method, why)
		}
		if w.State.Revoked(w.State.Effect(id), ends) == "" {
			t.Errorf("%s: the attempt was not revoked when its operator expired", method)
		}
	}
}

// A permit expires no later than the user who requested the effect, even if the owner moves the
// user's expiry to an earlier time while the effect is waiting for approval.
func TestPermitExpiresWithItsUser(t *testing.T) {
	w := rehearsal.New()
	id := mustSucceed(t, w.Do(rehearsal.Submit(rehearsal.Producer, "wire", plainPayload, "run", "w"))).EffectID
	ends := w.At.Add(20 * time.Second)
	mustSucceed(t, w.Do(withUserExpiry(rehearsal.Producer, ends)))
	mustSucceed(t, w.Do(w.Approve(rehearsal.Approver, id)))
	if p := w.State.Effect(id).Permit; p.ExpiresAt != ends {
		t.Errorf("permit expiry = %s, want the user's expiry %s", p.ExpiresAt, ends)
	}
	checkAudit(t, w)
}

// A duration in a request is measured from the timestamp of the entry that records the decision.
// Any other reading of the clock could be later, and the audit would then reject the entry.
func TestDurationsStartAtTheEntryTime(t *testing.T) {
	w := rehearsal.New()
	open := w.OpenTask(rehearsal.Operator, "hour", "", events.Amounts{"usd_cents": 1}, rehearsal.Producer)
	open.Request.ExpiresAt, open.Request.ExpiresInMS, open.ExpiresAt = "", time.Hour.Milliseconds(), 0
	mustSucceed(t, w.Do(open))
	if got, want := w.State.Task(open.Tenant, "hour").ExpiresAt, w.At.Add(time.Hour); got != want {
		t.Errorf("task expiry = %s, want %s", got, want)
	}
	w.Tick(time.Minute)
	if d := mustSucceed(t, w.Do(open)); !d.Repeat {
		t.Error("the same request a minute later opened a task, want a repeat")
	}

	direct, queued := submitCharge("direct"), submitCharge("queued")
	direct.Request.ExpiresInMS, queued.Request.ExpiresInMS, queued.Queued = 20_000, 20_000, w.At.Add(-5*time.Second)
	decided := w.Batch(direct, queued)
	for i, want := range []events.Instant{w.At.Add(20 * time.Second), queued.Queued.Add(20 * time.Second)} {
		e := w.State.Effect(mustSucceed(t, decided[i]).EffectID)
		if got := e.Prepared.Binding.ExpiresAt; got != want {
			t.Errorf("expiry of the %s effect = %s, want %s", e.Prepared.Context.CausalID, got, want)
		}
	}
	checkAudit(t, w)
}

func TestAttemptDeadlineIsCappedByOperatorExpiry(t *testing.T) {
	w := rehearsal.New()
	id := mustSucceed(t, w.Do(submitCharge("1"))).EffectID
	mustSucceed(t, w.Do(w.Claim(id)))
	mustSucceed(t, w.Do(w.Report(id, events.OutcomeUnknown, nil)))
	users, expires := rehearsal.Users(), w.At.Add(time.Minute)
	for i := range users {
		if events.ActorOf(users[i].Tenant, users[i].Principal) == rehearsal.Operator.Actor() {
			users[i].ExpiresAt = expires
		}
	}
	mustSucceed(t, w.Do(aggregate.ChangeAccess{Users: users}))
	start := w.Start(rehearsal.Operator, id, events.MethodQuery)
	start.DeadlineMS = aggregate.MaxAttemptDeadline.Milliseconds()
	mustSucceed(t, w.Do(start))
	if got := w.State.Effect(id).Running().Deadline; got != expires {
		t.Errorf("attempt deadline = %s, want the operator's expiry %s", got, expires)
	}
}

// A ledger that has lost its record of a request creates a new effect for the repeated request, but
// reuses the same idempotency key (specification section 3).
func TestIdempotencyKeyIsStableAcrossRestores(t *testing.T) {
	submit := func(causal string, age time.Duration) *events.Binding {
		w := rehearsal.New()
		w.Tick(age)
		return &w.State.Effect(mustSucceed(t, w.Do(submitCharge(causal))).EffectID).Prepared.Binding
	}
	first, again, other := submit("1", 0), submit("1", time.Hour), submit("2", 0)
	if first.EffectID == again.EffectID {
		t.Fatal("both ledgers created the same effect id")
	}
	if first.IdempotencyKey != again.IdempotencyKey {
		t.Errorf("the same request has the keys %s and %s", first.IdempotencyKey, again.IdempotencyKey)
	}
	if first.IdempotencyKey == other.IdempotencyKey {
		t.Error("another request has the same key")
	}
}

const approvalPolicy = `permit(principal, action in [Action::"request_approval", Action::"preview"], resource);`

func prepareTransfer(causal string) aggregate.Prepare {
	return rehearsal.Prepare(rehearsal.Producer, "transfer", `{"from":"a-1"}`, "run", events.CausalID(causal))
}

// If an effect will be reviewed before it is committed, a preview is fetched first. The preview is
// stored with the binding and shown to the producer and to approvers (specification section 13).
func TestReviewedEffectGetsPreview(t *testing.T) {
	for name, policy := range map[string]string{"reviewed by the producer": `permit(principal, action, resource);`, "reviewed by an approver": approvalPolicy} {
		w := rehearsal.TransferWorld(policy)
		cmd := prepareTransfer("1")
		cmd.Admit = policy == approvalPolicy
		d := mustSucceed(t, w.Do(cmd))
		if d.Preview == nil || len(d.Events) > 0 || d.EffectID != "" {
			t.Fatalf("%s: %+v", name, d)
		}
		cmd.Reading = w.Reading(d, `{"balance":7}`)
		cmd.Reading.By = "another contract"
		if again := mustSucceed(t, w.Do(cmd)); again.Preview == nil || len(again.Events) > 0 {
			t.Fatalf("%s: accepted a preview for another contract: %+v", name, again)
		}
		cmd.Reading = w.Reading(d, `{"balance":7}`)
		d = mustSucceed(t, w.Do(cmd))
		e := w.State.Effect(d.EffectID)
		if v := w.State.View(e, w.At); string(v.Preview) != `{"balance":7}` || v.Previewed.CheckedAgain != "the balance, by the service" || v.Previewed.Guarantees != "nothing" {
			t.Errorf("%s: %s", name, events.CanonicalOf(v))
		}
		if policy == approvalPolicy {
			if p := w.State.Pending(rehearsal.Approver, e, w.At); p == nil || string(p.Preview) != `{"balance":7}` || p.Previewed == nil {
				t.Errorf("the approver sees %+v", p)
			}
		}
		if r := mustSucceed(t, w.Do(prepareTransfer("1"))); !r.Repeat || r.Preview != nil {
			t.Errorf("%s: a repeat requested another preview: %+v", name, r)
		}
	}
}

// No preview is fetched if the effect will not be reviewed or the policy forbids the preview.
func TestPreviewIsSkippedUnlessReviewedAndPermitted(t *testing.T) {
	w := rehearsal.TransferWorld(`permit(principal, action, resource);`)
	cmd := prepareTransfer("1")
	cmd.Admit = true
	d := mustSucceed(t, w.Do(cmd))
	if e := w.State.Effect(d.EffectID); d.Preview != nil || e.State != wire.StateAdmitted || e.Prepared.Previewed != nil {
		t.Errorf("committed at once: %+v", d)
	}
	mustSucceed(t, w.Do(aggregate.ChangePolicy{Text: `permit(principal, action == Action::"request_approval", resource);`}))
	d = mustSucceed(t, w.Do(prepareTransfer("2")))
	if e := w.State.Effect(d.EffectID); d.Preview != nil || e.Prepared.Preview != nil || e.Prepared.Previewed.Failed != aggregate.NotPreviewed {
		t.Errorf("forbidden: %+v", d)
	}
	mustSucceed(t, w.Do(aggregate.ChangePolicy{Text: `permit(principal, action == Action::"preview", resource);`}))
	d = mustSucceed(t, w.Do(prepareTransfer("3")))
	if e := w.State.Effect(d.EffectID); d.Preview != nil || e.State != wire.StateRefused || e.Prepared.Previewed != nil {
		t.Errorf("denied: %+v", d)
	}
}

// guaranteeSet is the set of guarantees that a test contract is intended to provide.
type guaranteeSet struct{ query, absence, key, cost bool }

func (g guaranteeSet) has(x events.Guarantee) bool {
	return map[events.Guarantee]bool{events.GuaranteeQuery: g.query, events.GuaranteeConclusiveAbsence: g.absence,
		events.GuaranteeKeyEnforced: g.key, events.GuaranteeFiniteCost: g.cost}[x]
}

func (g guaranteeSet) newRegisterCommand(name string) aggregate.RegisterOperation {
	text := "name: " + name + "\nversion: 1\ninput: {type: object}\nresource: " + name + "\nadapter: {kind: http, method: POST, url: \"http://127.0.0.1:8099/x\"}\n"
	if g.cost {
		text += "cost: {}\n"
	}
	if g.key {
		text += "idempotency: {scope: all, retention: 24h, concurrent: true, mismatch_rejected: true}\n"
	}
	if g.query {
		text += fmt.Sprintf("reconcile:\n  query: {url: \"http://127.0.0.1:8099/x\"}\n  rules: [{when: response.status == 404, not_found: true}]\n  not_found_is_conclusive: %t\n", g.absence)
	}
	return aggregate.RegisterOperation{Contract: rehearsal.Contract(text)}
}

// guaranteePolicies lists the Cedar policies that the test chooses from. Some of them depend on a
// contract's guarantees.
var guaranteePolicies = []string{
	`permit(principal, action, resource);`,
	`permit(principal, action == Action::"request_approval", resource);`,
	`permit(principal, action, resource) when { context.supports.contains("key_enforced") }; permit(principal, action == Action::"request_approval", resource);`,
	`permit(principal, action, resource); forbid(principal, action == Action::"commit", resource) unless { context.supports.containsAny(["query", "finite_cost"]) };`,
	rehearsal.DenyAll,
}

// strictTask is the ID of a task that requires two guarantees for itself and its descendants.
const strictTask events.TaskID = "strict"

// TestRequiredGuarantees generates random combinations of policies, tasks, requests and contracts.
// It checks that an effect is admitted only if its contract provides the required guarantees.
func TestRequiredGuarantees(t *testing.T) {
	admitted, withheld := 0, 0
	rapid.Check(t, func(t *rapid.T) {
		w, pick := rehearsal.New(), newUniformPicker(t)
		some := func() (out []events.Guarantee) {
			for _, g := range []events.Guarantee{events.GuaranteeConclusiveAbsence, events.GuaranteeFiniteCost, events.GuaranteeKeyEnforced, events.GuaranteeQuery} {
				if pick(6) == 0 {
					out = append(out, g)
				}
			}
			return out
		}
		contracts, tasks := map[events.OperationName]guaranteeSet{}, []events.TaskID{"t", strictTask}
		wanted := map[events.TaskID][]events.Guarantee{strictTask: {events.GuaranteeConclusiveAbsence, events.GuaranteeQuery}}
		required := map[events.EffectID][]events.Guarantee{}
		open := w.OpenTask(rehearsal.Operator, strictTask, "", events.Amounts{}, rehearsal.Producer)
		open.Request.Require = wanted[strictTask]
		if d := w.Do(open); d.Refusal != nil {
			t.Fatalf("opening the task was refused: %v", d.Refusal)
		}
		for range 40 + pick(80) {
			switch pick(8) {
			case 0:
				name := fmt.Sprintf("op-%d", len(contracts))
				g := guaranteeSet{query: pick(3) > 0, key: pick(2) == 0, cost: pick(2) == 0}
				g.absence = g.query && pick(2) == 0
				if d := w.Do(g.newRegisterCommand(name)); d.Refusal != nil {
					t.Fatalf("registering the operation was refused: %v", d.Refusal)
				}
				contracts[events.OperationName(name)] = g
			case 1:
				w.Do(aggregate.ChangePolicy{Text: guaranteePolicies[pick(len(guaranteePolicies))]})
			case 2:
				id, parent := events.TaskID(fmt.Sprintf("task-%d", len(tasks))), tasks[pick(len(tasks))]
				child := w.OpenTask([]aggregate.Caller{rehearsal.Producer, rehearsal.Operator}[pick(2)], id, parent, events.Amounts{}, rehearsal.Producer)
				child.Request.Require = some()
				if w.Do(child).Refusal == nil {
					tasks, wanted[id] = append(tasks, id), slices.Concat(child.Request.Require, wanted[parent])
				}
			case 3:
				w.State.EachEffect(func(e *aggregate.Effect) bool {
					if e.State == wire.StatePrepared {
						w.Do(w.Approve(rehearsal.Approver, e.ID))
						return false
					}
					return true
				})
			case 4:
				w.State.EachEffect(func(e *aggregate.Effect) bool {
					if e.State == wire.StatePermitted {
						w.Do(w.Admit(rehearsal.Producer, e.ID))
						return false
					}
					return true
				})
			default:
				r := wire.PrepareRequest{TaskID: tasks[pick(len(tasks))], Operation: events.OperationName(fmt.Sprintf("op-%d", pick(len(contracts)+1))),
					Payload: events.Raw(`{}`), Require: some(), SealedContext: rehearsal.Sealed("run", events.CausalID(fmt.Sprint(len(w.Entries))))}
				cmd := rehearsal.PrepareAs(rehearsal.Producer, r)
				cmd.Admit = pick(2) == 0
				d := w.Do(cmd)
				if d.Refusal != nil && d.Refusal.Code == wire.Unsupported {
					withheld++
					if len(d.Events) > 0 {
						t.Fatal("the refused request emitted events")
					}
				}
				if d.EffectID != "" {
					required[d.EffectID] = slices.Concat(r.Require, wanted[r.TaskID])
				}
			}
			w.State.EachEffect(func(e *aggregate.Effect) bool {
				g := contracts[e.Operation()]
				for _, want := range required[e.ID] {
					if !g.has(want) {
						t.Fatalf("%s was prepared in %s without %s", e.Operation(), e.TaskID(), want)
					}
				}
				if e.Admission != nil && w.State.Under(w.State.Task("main", e.TaskID()), strictTask) {
					admitted++
					if !g.query || !g.absence {
						t.Fatalf("%s was admitted below a task that requires query and conclusive_absence: %+v", e.Operation(), g)
					}
				}
				return true
			})
		}
		a := audit.New()
		for _, s := range w.Entries {
			a.Entry(s)
		}
		if r := a.Report(); r.First != nil {
			t.Fatalf("first finding = %+v, want none", r.First)
		}
	})
	if admitted == 0 || withheld == 0 {
		t.Errorf("%d admitted, %d refused; want some of both", admitted, withheld)
	}
}

// The audit detects an effect that was prepared without the guarantees that its task requires.
func TestRequiredGuaranteesAreAudited(t *testing.T) {
	w := rehearsal.New()
	open := w.OpenTask(rehearsal.Operator, strictTask, "", events.Amounts{"usd_cents": 100}, rehearsal.Producer)
	open.Request.Require = []events.Guarantee{events.GuaranteeQuery}
	mustSucceed(t, w.Do(open))
	if again := mustSucceed(t, w.Do(open)); !again.Repeat {
		t.Error("reopening the task was not a repeat")
	}
	other := open
	other.Request.Require = nil
	wantRefusal(t, w.Do(other), wire.TaskExists)
	r := wire.PrepareRequest{TaskID: strictTask, Operation: "note", Payload: events.Raw(`{}`), SealedContext: rehearsal.Sealed("r", "1")}
	d := w.Do(rehearsal.PrepareAs(rehearsal.Producer, r))
	if wantRefusal(t, d, wire.Unsupported); d.Refusal != nil && d.Refusal.Message != "note v1 does not guarantee query (required by task strict)" {
		t.Error(d.Refusal)
	}
	r.Operation, r.Payload, r.Require = "charge", events.Raw(`{"account":"a","amount":1}`), []events.Guarantee{events.GuaranteeKeyEnforced}
	e := w.State.Effect(mustSucceed(t, w.Do(rehearsal.PrepareAs(rehearsal.Producer, r))).EffectID)
	if !slices.Equal(e.Prepared.Require, []events.Guarantee{events.GuaranteeKeyEnforced, events.GuaranteeQuery}) {
		t.Errorf("%v", e.Prepared.Require)
	}
	for name, forge := range map[string]func(*events.Prepared){
		"a task requires the guarantee query": func(p *events.Prepared) { p.Require = nil },
		"required guarantee [audit]":          func(p *events.Prepared) { p.Require = append([]events.Guarantee{"audit"}, p.Require...) },
	} {
		a := audit.New()
		for _, s := range w.Entries {
			s.Events = slices.Clone(s.Events)
			for i := range s.Events {
				if p, ok := s.Events[i].Data.(events.Prepared); ok {
					forge(&p)
					s.Events[i].Data = p
				}
			}
			a.Entry(s)
		}
		if first := a.Report().First; first == nil || !strings.Contains(first.Message, name) {
			t.Errorf("%s: %+v", name, first)
		}
	}
}
