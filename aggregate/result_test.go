package aggregate_test

import (
	"bytes"
	"net/url"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A command to claim an effect, abandon it or report its result is refused unless it identifies the
// exact intent that was admitted (specification section 3).
func TestCommandsRequireAdmittedIntent(t *testing.T) {
	w := rehearsal.New()
	id := mustSucceed(t, w.Do(submitCharge("1"))).EffectID
	unknown := func(c aggregate.Command) {
		t.Helper()
		d := w.Do(c)
		if wantRefusal(t, d, wire.UnknownEffect); len(d.Events) > 0 || d.Claimed {
			t.Errorf("%T left events", c)
		}
	}
	claim, abandon := w.Claim(id), w.Abandon(id)
	claim.IntentSHA256, abandon.IntentSHA256 = events.ZeroDigest, ""
	unknown(claim)
	unknown(abandon)
	mustSucceed(t, w.Do(w.Claim(id)))
	report := w.Report(id, events.OutcomeSucceeded, nil)
	report.IntentSHA256 = events.ZeroDigest
	unknown(report)
	mustSucceed(t, w.Do(w.Report(id, events.OutcomeSucceeded, nil)))
}

// If a result had to be spooled, the effect records that fact even when the result is inconclusive
// (specification section 8).
func TestInconclusiveSpooledResultMarksEffect(t *testing.T) {
	for _, spooled := range []bool{true, false} {
		w := rehearsal.New()
		id := mustSucceed(t, w.Do(submitCharge("1"))).EffectID
		mustSucceed(t, w.Do(w.Claim(id)))
		report := w.Report(id, events.OutcomeUnknown, nil)
		report.AuditIncomplete = spooled
		mustSucceed(t, w.Do(report))
		e := w.State.Effect(id)
		if v := w.State.View(e, w.At); e.State != wire.StateUnknown || e.Unknown.AuditIncomplete != spooled || v.AuditIncomplete != spooled {
			t.Errorf("spooled %v: %+v", spooled, e.Unknown)
		}
	}
}

// However large a reported result is, its evidence is trimmed to fit in a record and its outcome is
// preserved (specification sections 13, 14).
func TestEvidenceIsBounded(t *testing.T) {
	for _, outcome := range []events.Outcome{events.OutcomeSucceeded, events.OutcomeUnknown} {
		w := rehearsal.New()
		id := mustSucceed(t, w.Do(submitCharge("1"))).EffectID
		mustSucceed(t, w.Do(w.Claim(id)))
		report := w.Report(id, outcome, nil)
		large := strings.Repeat("ä", 1<<20)
		report.Result.Evidence.Detail, report.Result.Evidence.Reference, report.Result.ProviderRef = large, large, large
		report.Result.Evidence.Named = events.CanonicalOf(large)
		d := mustSucceed(t, w.Do(report))
		for _, record := range d.Encoded {
			if limit := w.State.Head().Limits.RecordBytes; limit == 0 || int64(len(record)) > limit {
				t.Errorf("%q: a record of %d bytes, the limit is %d", outcome, len(record), limit)
			}
			if bytes.Contains(record, []byte("\ufffd")) {
				t.Error("a string was truncated inside a character")
			}
		}
		if e := w.State.Effect(id); outcome == events.OutcomeSucceeded && (e.Settled == nil || e.Settled.Outcome != outcome || e.Settled.ProviderRef != "") {
			t.Errorf("%+v", e.Settled)
		}
	}
}

// [aggregate.Follows] accepts an entry only if it is the next entry of the same log.
func TestFollowsAcceptsOnlyNextEntry(t *testing.T) {
	w := rehearsal.New()
	before := w.State
	mustSucceed(t, w.Do(submitCharge("1")))
	next := w.Entries[len(w.Entries)-1]
	if err := aggregate.Follows(before, &next); err != nil {
		t.Fatal(err)
	}
	for what, change := range map[string]func(*events.Stored){
		"a gap":          func(e *events.Stored) { e.Seq++ },
		"a repeat":       func(e *events.Stored) { e.Seq-- },
		"another chain":  func(e *events.Stored) { e.Prev = events.ZeroDigest },
		"another ledger": func(e *events.Stored) { e.LedgerID = "01K0000000000000000000ELSE" },
	} {
		e := next
		if change(&e); aggregate.Follows(before, &e) == nil {
			t.Errorf("Follows accepted %s", what)
		}
	}
	first := w.Entries[0]
	if err := aggregate.Follows(aggregate.New(), &first); err != nil {
		t.Errorf("the first entry: %v", err)
	}
}

// A producer that becomes an operator cannot reconcile, settle or acknowledge its own effect
// (specification section 9).
func TestOperatorCannotActOnOwnEffect(t *testing.T) {
	w := rehearsal.New()
	id := mustSucceed(t, w.Do(submitCharge("1"))).EffectID
	mustSucceed(t, w.Do(w.Claim(id)))
	mustSucceed(t, w.Do(w.Report(id, events.OutcomeUnknown, nil)))
	users := rehearsal.Users()
	for i := range users {
		if users[i].Principal == rehearsal.Producer.Principal && users[i].Tenant == rehearsal.Producer.Tenant {
			users[i].Role = events.RoleOperator
		}
	}
	mustSucceed(t, w.Do(aggregate.ChangeAccess{Users: users}))
	wantRefusal(t, w.Do(w.Start(rehearsal.Producer, id, "")), wire.Forbidden)
	wantRefusal(t, w.Do(w.Settle(rehearsal.Producer, id, events.OutcomeSucceeded)), wire.Forbidden)
	wantRefusal(t, w.Do(aggregate.Acknowledge{Caller: rehearsal.Producer, EffectID: id}), wire.Forbidden)
	mustSucceed(t, w.Do(w.Start(rehearsal.Operator, id, "")))
}

// A producer that becomes an approver cannot approve or deny its own effect (specification section
// 11).
func TestApproverCannotApproveOwnEffect(t *testing.T) {
	w := rehearsal.New()
	id := mustSucceed(t, w.Do(rehearsal.Prepare(rehearsal.Producer, "wire", plainPayload, "run", "1"))).EffectID
	users := rehearsal.Users()
	for i := range users {
		if users[i].Principal == rehearsal.Producer.Principal && users[i].Tenant == rehearsal.Producer.Tenant {
			users[i].Role = events.RoleApprover
		}
	}
	mustSucceed(t, w.Do(aggregate.ChangeAccess{Users: users}))
	wantRefusal(t, w.Do(w.Approve(rehearsal.Producer, id)), wire.SelfApproval)
	wantRefusal(t, w.Do(w.Deny(rehearsal.Producer, id)), wire.SelfApproval)
}

// A claim or attempt is orphaned only after a later incarnation of its node has opened the ledger.
func TestOrphansRequireLaterIncarnation(t *testing.T) {
	w := rehearsal.New()
	id := mustSucceed(t, w.Do(submitCharge("1"))).EffectID
	nothing := func() {
		t.Helper()
		if d := mustSucceed(t, w.Do(aggregate.Orphaned{EffectID: id})); len(d.Events) > 0 || len(w.State.Orphans()) > 0 {
			t.Fatalf("%+v", d)
		}
	}
	mustSucceed(t, w.Do(w.Claim(id)))
	nothing()
	mustSucceed(t, w.Do(w.Report(id, events.OutcomeUnknown, nil)))
	nothing()
	mustSucceed(t, w.Do(w.Start(rehearsal.Operator, id, "")))
	nothing()
	mustSucceed(t, w.Restart())
	if o := w.State.Orphans(); len(o) != 1 || o[0] != id {
		t.Fatal(o)
	}
	if d := mustSucceed(t, w.Do(aggregate.Orphaned{EffectID: id})); len(d.Events) != 1 {
		t.Fatalf("%+v", d)
	}
}

// A record is not collected while the service may still retain the effect's idempotency key
// (specification section 14).
func TestCollectWaitsForKeyRetention(t *testing.T) {
	w := rehearsal.New()
	w.Tick(time.Hour)
	id := mustSucceed(t, w.Do(submitCharge("1"))).EffectID
	mustSucceed(t, w.Do(w.Claim(id)))
	mustSucceed(t, w.Do(w.Report(id, events.OutcomeSucceeded, nil)))
	until := w.State.Effect(id).Claim.IdempotencyUntil
	if task := w.State.Task("main", "t"); until <= task.ExpiresAt {
		t.Fatal("the window ends before the task")
	}
	w.At = until - events.Instant(time.Second)
	if d := mustSucceed(t, w.Do(aggregate.Collect{Limit: 10})); len(d.Events) > 0 {
		t.Fatal("collected while the service still retains the key")
	}
	w.At = until
	if d := mustSucceed(t, w.Do(aggregate.Collect{Limit: 10})); len(d.Events) != 1 || w.State.Effect(id) != nil {
		t.Fatal("not collected after the retention window")
	}
}

// Collection deletes an effect's claim, so the state can no longer tell which claim was the last.
func TestLastClaimIsUnknownAfterCollection(t *testing.T) {
	w := rehearsal.New()
	first, second := mustSucceed(t, w.Do(submitCharge("1"))).EffectID, mustSucceed(t, w.Do(submitCharge("2"))).EffectID
	if last, isKnown := w.State.LastClaimed(); last != nil || !isKnown {
		t.Errorf("LastClaimed before any claim = %v, %t; want nil, true", last, isKnown)
	}
	for _, id := range []events.EffectID{second, first} {
		mustSucceed(t, w.Do(w.Claim(id)))
		mustSucceed(t, w.Do(w.Report(id, events.OutcomeSucceeded, nil)))
	}
	if last, isKnown := w.State.LastClaimed(); last == nil || last.ID != first || !isKnown {
		t.Errorf("LastClaimed = %v, %t; want %s, true", last, isKnown, first)
	}
	w.Tick(1000 * 24 * time.Hour)
	mustSucceed(t, w.Do(aggregate.Collect{Limit: 10}))
	if _, isKnown := w.State.LastClaimed(); isKnown {
		t.Error("the last claim is known although its effect has been collected")
	}
}

// When a policy change invalidates more effects than one sweep can handle, each sweep resumes where
// the previous one stopped, until all of those effects have been ended.
func TestRecheckResumesAcrossSweeps(t *testing.T) {
	w := rehearsal.New()
	for _, causal := range []string{"1", "2", "3", "4", "5"} {
		mustSucceed(t, w.Do(submitCharge(causal)))
	}
	mustSucceed(t, w.Do(aggregate.ChangePolicy{Text: rehearsal.DenyAll}))
	var rounds int
	var next events.EffectID
	for rounds = 1; ; rounds++ {
		d := mustSucceed(t, w.Do(aggregate.Sweep{Limit: 2, Recheck: true, From: next}))
		if len(d.Events) > 2 {
			t.Fatalf("%d events", len(d.Events))
		}
		next = d.Next
		if next == "" {
			break
		}
	}
	if rounds != 3 || w.State.Open() != 0 {
		t.Fatalf("%d rounds, %d effects are open", rounds, w.State.Open())
	}
}

// A sweep that rechecks open effects examines only a limited number of them, even if they are all
// still valid, so that it cannot block other commands.
func TestRecheckIsBounded(t *testing.T) {
	w := rehearsal.New()
	for i := range 40 {
		mustSucceed(t, w.Do(submitCharge(strconv.Itoa(i))))
	}
	mustSucceed(t, w.Do(aggregate.ChangePolicy{Text: rehearsal.Policy + "\n// as before"}))
	rounds, next := 1, events.EffectID("")
	for ; ; rounds++ {
		next = mustSucceed(t, w.Do(aggregate.Sweep{Limit: 1, Recheck: true, From: next})).Next
		if next == "" {
			break
		}
	}
	if rounds != 5 || w.State.Open() != 40 {
		t.Fatalf("%d rounds, %d effects are open", rounds, w.State.Open())
	}
}

// resultOfSize returns a JSON string of n bytes.
func resultOfSize(n int) events.Raw { return events.CanonicalOf(strings.Repeat("r", n-2)) }

// The largest result and the largest evidence together fit in the space reserved at admission.
func TestResultIsRecordedForEveryOutcome(t *testing.T) {
	for _, outcome := range []events.Outcome{events.OutcomeSucceeded, events.OutcomeFailed, events.OutcomePartial, events.OutcomeNoEffect} {
		w := newRetryFixture(t)
		report := w.Report(w.submitAndClaim(), outcome, nil)
		report.Result.Evidence.Result, report.Result.Evidence.Named = resultOfSize(events.MaxResult), resultOfSize(aggregate.MaxEvidence)
		held := w.State.Held()
		if w.State.ResultSpace() < events.MaxResult {
			t.Errorf("the log reserves %d bytes for the result", w.State.ResultSpace())
		}
		v := w.view(w.mustDo(report))
		if len(v.Result) != events.MaxResult || len(v.Evidence.Named) != aggregate.MaxEvidence {
			t.Errorf("%s: result of %d bytes, evidence of %d", outcome, len(v.Result), len(v.Evidence.Named))
		}
		if w.State.Held() > held || w.State.ResultSpace() != 0 {
			t.Errorf("%s: %d bytes were reserved, %d are used, %d are still reserved", outcome, held, w.State.Held(), w.State.ResultSpace())
		}
	}
}

var deepResult = events.Raw(strings.Repeat("[", events.MaxDepth-1) + strings.Repeat("]", events.MaxDepth-1))

// A result that is nested too deeply is dropped before it is reported. Otherwise, if a standby sent
// the report, the leader would reject the whole message.
func TestDeepResultIsDroppedBeforeItIsReported(t *testing.T) {
	r := aggregate.Result{Outcome: events.OutcomeSucceeded, Reason: events.ReasonClassified, Evidence: events.Evidence{Source: "adapter", Result: deepResult}}
	request := wire.ResultRequest{Nonce: "n", Result: wire.SendResult(r.Embeddable()),
		NodeEffect: wire.NodeEffect{V: events.Format, LedgerID: "L", EffectID: "E", IntentSHA256: events.ZeroDigest}}
	if _, refusal := wire.Decode[wire.ResultRequest](events.CanonicalOf(&request)); refusal != nil {
		t.Error(refusal)
	}
}

func TestInvalidResultKeepsOutcome(t *testing.T) {
	for name, c := range map[string]struct {
		operation events.OperationName
		evidence  events.Evidence
	}{
		"too large":                  {"charge", events.Evidence{Result: resultOfSize(events.MaxResult + 1)}},
		"sealed for a plain payload": {"charge", events.Evidence{ResultSealed: "c2VhbGVk"}},
		"nested too deeply":          {"charge", events.Evidence{Result: deepResult}},
		"not declared":               {"note", events.Evidence{Result: resultOfSize(10)}},
	} {
		w := newRetryFixture(t)
		id := w.mustDo(w.Claim(w.mustDo(rehearsal.Submit(rehearsal.Producer, c.operation, plainPayload, "run", "step"))))
		report := w.Report(id, events.OutcomeSucceeded, nil)
		report.Result.Evidence.Result, report.Result.Evidence.ResultSealed = c.evidence.Result, c.evidence.ResultSealed
		if v := w.view(w.mustDo(report)); v.Outcome != events.OutcomeSucceeded || v.Result != nil || w.State.Effect(id).SealedResult() != "" {
			t.Errorf("%s: %+v", name, v)
		}
	}
}

func TestReferencesAreFixedAtPrepare(t *testing.T) {
	w := newRetryFixture(t)
	text := strings.NewReplacer("resource: refund/${payload.charge}", "resource: refund/${references.charge.provider_ref}",
		`refunds"}`, `refunds", body: references.charge.result}`).Replace(refundContract)
	w.mustDo(aggregate.RegisterOperation{Contract: rehearsal.Contract(text)})
	w.mustDo(aggregate.ChangePolicy{Text: `permit(principal, action, resource);`})
	request := func(charge events.EffectID) aggregate.Prepare {
		return withRetry(rehearsal.Submit(rehearsal.Producer, "refund", `{"charge":"`+string(charge)+`"}`, "run", "refund"))
	}
	// The request is refused because the referenced effect does not have a result yet.
	wantRefusal(t, w.Do(request(w.submit())), wire.InputSchemaViolation)

	charged := w.submitAcceptedJob()
	first := w.mustDo(w.Abandon(w.mustDo(request(charged))))
	startAutoAttempt(t, w.World, charged)
	end := w.End(charged, events.OutcomeSucceeded, false)
	end.Result.Evidence.Result = events.Raw(`{"status":"paid"}`)
	w.mustDo(end)
	second := w.mustDo(request(charged))
	for _, id := range []events.EffectID{first, second} {
		p := w.State.Effect(id).Prepared
		got := p.Binding.References["charge"]
		if got.EffectID != charged || got.ProviderRef != "job_7" || string(got.Result) != `{"status":"queued"}` || p.Binding.Resource != "refund/job_7" {
			t.Errorf("%s: %+v, resource %s", p.Context.CausalID, got, p.Binding.Resource)
		}
		unbound := p.Binding
		unbound.References = nil
		if events.DigestOf(&unbound) == p.BindingDigest {
			t.Error("the binding digest does not cover the references")
		}
	}
}

func TestSealedResultCannotBeReferenced(t *testing.T) {
	w := newRetryFixture(t)
	protected := strings.Replace(rehearsal.RetryingCharge().Text, "version: 3", "version: 4\npayload: protected", 1)
	w.mustDo(aggregate.RegisterOperation{Contract: rehearsal.Contract(protected)})
	w.mustDo(aggregate.RegisterOperation{Contract: rehearsal.Contract(strings.Replace(refundContract, `refunds"}`, `refunds", body: references.charge.result}`, 1))})
	pay, digest := submitCharge("pay"), events.DigestBytes([]byte("keyed"))
	pay.Sealing = aggregate.Sealing{PayloadSHA256: digest, RequestSHA256: pay.Request.DigestWith(digest), Stored: true}
	report := w.Report(w.mustDo(w.Claim(w.mustDo(pay))), events.OutcomeSucceeded, nil)
	report.Result.Evidence.Result, report.Result.Evidence.ResultSealed = events.Raw(`{"card":"4242"}`), "c2VhbGVk"
	wantRefusal(t, w.Do(rehearsal.Submit(rehearsal.Producer, "refund", `{"charge":"`+string(w.mustDo(report))+`"}`, "run", "refund")), wire.InputSchemaViolation)
}

func TestBlankPreconditionIsRefused(t *testing.T) {
	w := newRetryFixture(t)
	required := strings.NewReplacer("version: 3", "version: 4", "precondition.etag}", "precondition.etag, required: true}").Replace(rehearsal.RetryingCharge().Text)
	w.mustDo(aggregate.RegisterOperation{Contract: rehearsal.Contract(required)})
	for _, etag := range []string{" ", "\t", "*"} {
		d := w.Do(newModifiedRetry(func(r *wire.PrepareRequest) { r.Precondition = events.CanonicalOf(map[string]string{"etag": etag}) }))
		if d.Refusal == nil || d.Refusal.Field != "precondition" {
			t.Errorf("%q: %v", etag, d.Refusal)
		}
	}
}

func TestKeptResponseDropsTruncatedSecret(t *testing.T) {
	const token = `t0k/en+é <&>`
	c := &operation.Contract{ResponseKeep: operation.DefaultResponseKeep}
	for _, form := range []string{token, url.QueryEscape(token), `t0k\/en+\u00e9 \u003c&>`} {
		for cut := range len(form) {
			r := operation.Response{Body: []byte(`{"echo":"` + form[:cut]), Tokens: []string{token}}
			if got, ok := aggregate.KeptResponse(c, r, true, "", operation.Input{}); !ok || string(got.Body) != `{"echo":"` || got.Tokens != nil {
				t.Errorf("%q: kept %q", r.Body, got.Body)
			}
		}
	}
	if got, _ := aggregate.KeptResponse(c, operation.Response{Body: []byte("plain")}, true, "", operation.Input{}); string(got.Body) != "plain" {
		t.Errorf("without secrets: kept %q", got.Body)
	}
	if _, ok := aggregate.KeptResponse(c, operation.Response{}, false, events.OutcomeSucceeded, operation.Input{}); ok {
		t.Error("the response of a success is kept")
	}
}

const programContract = `name: program
version: 1
input: {type: object}
resource: things
adapter: {kind: exec, argv: [/bin/true], sha256: aa00000000000000000000000000000000000000000000000000000000000000}
idempotency: {scope: account, retention: 24h, concurrent: true, mismatch_rejected: true}
outcomes:
  - {when: response.status == 0, outcome: succeeded}
reconcile:
  query: {url: "http://127.0.0.1:8099/things?key=${idempotency_key}"}
  rules:
    - {when: response.status == 404, not_found: true}
  not_found_is_conclusive: true
  settling_window: 1ms
  resubmit_same_key: true
`

// A send by the exec adapter does not count as ended while any of the program's child processes are
// still running.
func TestSendDoesNotEndWhileChildProcessesRun(t *testing.T) {
	w := rehearsal.New()
	for _, over := range []bool{true, false} {
		id := mustSucceed(t, w.Do(rehearsal.Submit(rehearsal.Producer, "charge", `{"account":"a","amount":1}`, "run", events.CausalID(strconv.FormatBool(over))))).EffectID
		mustSucceed(t, w.Do(w.Claim(id)))
		report := w.Report(id, events.OutcomeUnknown, nil)
		report.Result.Evidence.Cleanup = &events.Cleanup{By: "cgroup", Over: over}
		mustSucceed(t, w.Do(report))
		if u := w.State.Effect(id).Unknown; u.SendEnded != over || u.Evidence.Cleanup == nil {
			t.Errorf("over %v: %+v", over, u)
		}
	}
}

// A program started by the exec adapter can keep running after its node dies. A "not found" result
// is therefore conclusive only after the program's exit has been reported.
func TestNotFoundIsInconclusiveUntilProgramExits(t *testing.T) {
	for name, c := range map[string]struct {
		before func(*rehearsal.World, events.EffectID)
		proves bool
	}{
		"exit was reported": {proves: true, before: func(w *rehearsal.World, id events.EffectID) {
			w.Do(w.Report(id, events.OutcomeUnknown, nil))
		}},
		"the node was killed": {before: func(w *rehearsal.World, id events.EffectID) {
			w.Restart()
			w.Do(aggregate.Orphaned{EffectID: id})
		}},
		"resubmitted": {before: func(w *rehearsal.World, id events.EffectID) {
			w.Do(w.Report(id, events.OutcomeUnknown, nil))
			w.Do(w.Start(rehearsal.Operator, id, events.MethodResubmitSameKey))
			w.Do(w.End(id, events.OutcomeUnknown, false))
			w.Restart()
		}},
	} {
		t.Run(name, func(t *testing.T) {
			w := rehearsal.New()
			mustSucceed(t, w.Do(aggregate.RegisterOperation{Contract: rehearsal.Contract(programContract)}))
			mustSucceed(t, w.Do(aggregate.ChangePolicy{Text: `permit(principal, action, resource);`}))
			id := mustSucceed(t, w.Do(rehearsal.Submit(rehearsal.Producer, "program", `{}`, "run", "1"))).EffectID
			mustSucceed(t, w.Do(w.Claim(id)))
			c.before(w, id)
			if e := w.State.Effect(id); e.State != wire.StateUnknown {
				t.Fatalf("state = %s, want unknown", e.State)
			}
			w.Tick(time.Hour)
			mustSucceed(t, w.Do(w.Start(rehearsal.Operator, id, events.MethodQuery)))
			mustSucceed(t, w.Do(w.End(id, events.OutcomeUnknown, true)))
			if settled := w.State.Effect(id).State == wire.StateSettled; settled != c.proves {
				t.Fatalf("settled: %v", settled)
			}
		})
	}
}

// When an outage ends, the log may store a result that the dispatcher has already written to its
// spool. In that case, the effect is marked as spooled. It is not marked if the spool merely
// contains a copy of the result that a crash left behind.
func TestResultStoredAfterOutageIsMarkedSpooled(t *testing.T) {
	for _, crashed := range []bool{false, true} {
		w := rehearsal.New()
		id := mustSucceed(t, w.Do(submitCharge("1"))).EffectID
		mustSucceed(t, w.Do(w.Claim(id)))
		report := w.Report(id, events.OutcomeSucceeded, nil)
		mustSucceed(t, w.Do(report))
		w.Tick(25 * time.Second)
		if crashed {
			mustSucceed(t, w.Restart())
		}
		report.AuditIncomplete = true
		mustSucceed(t, w.Do(report))
		if marked := w.State.Effect(id).AuditIncomplete(); marked == crashed {
			t.Errorf("crashed: %v, marked: %v", crashed, marked)
		}
	}
}
