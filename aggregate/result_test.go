package aggregate_test

import (
	"strings"
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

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
	request := wire.ResultRequest{Nonce: "n", Result: wire.SendResult(r.In(events.NewestLogFormat)),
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
		if unbound.References = nil; events.DigestOf(&unbound) == p.BindingDigest {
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
