package audit_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
)

// retryLog is a valid log that contains a step with three attempts, followed by a refund that
// refers to the last attempt. The service accepted the last attempt as a job, and the job's status
// was polled once.
type retryLog struct {
	*tamperedLog
	first, second, third, refund events.EffectID
}

const refundContract = `name: refund
version: 1
input: {type: object, required: [charge], properties: {charge: {type: string, format: effect-ref}}}
resource: refunds
exposes: [charge]
cost: {}
adapter: {kind: http, method: POST, url: "http://127.0.0.1:9/refunds", body: references.charge.provider_ref}
outcomes: [{when: response.status == 201, outcome: succeeded}]
`

// mustDoIn returns a function that runs a command in w, and fails the test if it is refused.
func mustDoIn(t *testing.T, w *rehearsal.World) func(aggregate.Command) events.EffectID {
	return func(c aggregate.Command) events.EffectID {
		t.Helper()
		d := w.Do(c)
		if d.Refusal != nil {
			t.Fatal(d.Refusal)
		}
		return d.EffectID
	}
}

func newRetryLog(t *testing.T) retryLog {
	w := rehearsal.New()
	must := mustDoIn(t, w)
	must(aggregate.RegisterOperation{Contract: rehearsal.RetryingCharge()})
	must(aggregate.RegisterOperation{Contract: rehearsal.Contract(refundContract)})
	must(aggregate.ChangePolicy{Text: `permit(principal, action, resource);`})
	submit := rehearsal.Submit(rehearsal.Producer, "charge", chargePayload, "run", "pay")
	submit.Retry = true
	var l retryLog
	l.first = must(w.RateLimited(must(w.Claim(must(submit)))))
	l.second = must(w.RateLimited(must(w.Claim(must(submit)))))
	report := w.Report(must(w.Claim(must(submit))), events.OutcomeSucceeded, nil)
	report.Result.Means, report.Result.ProviderRef, report.Result.Evidence.Result = events.MeansAccepted, "ch_1", events.Raw(`{"id":1}`)
	l.third = must(report)
	w.Tick(time.Second)
	must(aggregate.AutoAttempt{EffectID: l.third, Dispatcher: w.Dispatcher()})
	must(w.End(l.third, "", false))
	l.refund = must(rehearsal.Submit(rehearsal.Producer, "refund", `{"charge":"`+string(l.third)+`"}`, "run", "refund"))
	l.tamperedLog = newTamperedLogFromStory(&sampleLog{World: w})
	return l
}

// editBinding changes the binding of an effect, and recomputes its digest.
func (l retryLog) editBinding(id events.EffectID, change func(*events.Binding)) events.Position {
	return editEvent(l.tamperedLog, id, func(_ *event, p *events.Prepared) {
		if r := p.Binding.Retry; r != nil {
			link := *r
			p.Binding.Retry = &link
		}
		change(&p.Binding)
		p.BindingDigest = events.DigestOf(&p.Binding)
	})
}

// findEventPosition returns the position of the first event of type T about an effect.
func findEventPosition[T events.Data](l retryLog, id events.EffectID) events.Position {
	return position(findEvent[T](l.tamperedLog, id, 0))
}

// appendContradiction appends a `contradicted` event for the first attempt to the log entry at the
// given index.
func (l retryLog) appendContradiction(entry int) {
	i, j := findEvent[events.Settled](l.tamperedLog, l.first, 0)
	ev := l.log[i].Events[j]
	ev.Data = events.Contradicted{Outcome: events.OutcomeSucceeded, Differs: []events.Difference{events.DiffersInOutcome},
		Cost: events.Amounts{"usd_cents": 100, "effects": 1}, Evidence: events.Evidence{Source: "query"}}
	l.appendEvent(entry, ev)
}

func TestAuditDetectsForgedRetries(t *testing.T) {
	if f := runAudit(newRetryLog(t).rebuildHashChain()).First; f != nil {
		t.Fatalf("finding in the valid log: %+v", *f)
	}
	editSettled := func(l retryLog, id events.EffectID, change func(*events.Settled)) events.Position {
		return editEvent(l.tamperedLog, id, func(_ *event, s *events.Settled) { change(s) })
	}
	// This forgery also breaks the link to the previous attempt, which has the same code.
	causes := map[string]string{"two retries of one attempt": "has already been retried"}
	for _, c := range []struct {
		name  string
		code  audit.Code
		forge func(retryLog) events.Position
	}{
		{"after an outcome without retry", audit.RetryUnfounded, func(l retryLog) events.Position {
			editSettled(l, l.first, func(s *events.Settled) { s.Retry, s.Evidence.Rule = false, "" })
			return findEventPosition[events.Prepared](l, l.second)
		}},
		{"retry by a rule that has none", audit.RetryUnfounded, func(l retryLog) events.Position {
			return editSettled(l, l.first, func(s *events.Settled) { s.Evidence.Rule = "outcomes[0]" })
		}},
		{"retry after a success", audit.RetryUnfounded, func(l retryLog) events.Position {
			return editSettled(l, l.third, func(s *events.Settled) { s.Retry, s.Evidence.Rule = true, rehearsal.RetryRule })
		}},
		{"while the previous attempt is unknown", audit.RetryUnfounded, func(l retryLog) events.Position {
			i, j := findEvent[events.Settled](l.tamperedLog, l.first, 0)
			makeUnknown(&l.log[i].Events[j])
			return findEventPosition[events.Prepared](l, l.second)
		}},
		{"two retries of one attempt", audit.RetryUnfounded, func(l retryLog) events.Position {
			return l.editBinding(l.third, func(b *events.Binding) { b.Retry.Previous = l.first })
		}},
		{"of an effect that does not exist", audit.RetryUnfounded, func(l retryLog) events.Position {
			return l.editBinding(l.second, func(b *events.Binding) { b.Retry.Previous = "01K000000000000000000NEVER" })
		}},
		{"with another first attempt", audit.RetryUnfounded, func(l retryLog) events.Position {
			return l.editBinding(l.third, func(b *events.Binding) { b.Retry.FirstEffectID = l.second })
		}},
		{"with a later first claim", audit.RetryUnfounded, func(l retryLog) events.Position {
			return l.editBinding(l.third, func(b *events.Binding) { b.Retry.FirstClaimAt++ })
		}},
		{"with another precondition", audit.RetryUnfounded, func(l retryLog) events.Position {
			return l.editBinding(l.second, func(b *events.Binding) { b.Precondition = events.Raw(`{"etag":"e"}`) })
		}},
		{"with another payload", audit.RetryUnfounded, func(l retryLog) events.Position {
			payload := events.Raw(`{"account":"other","amount":1}`)
			editEvent(l.tamperedLog, l.second, func(_ *event, p *events.Prepared) { p.Payload = payload })
			return l.editBinding(l.second, func(b *events.Binding) { b.PayloadSHA256 = events.DigestBytes(payload) })
		}},
		{"the step's key without a link", audit.DigestMismatch, func(l retryLog) events.Position {
			return l.editBinding(l.second, func(b *events.Binding) { b.Retry = nil })
		}},
		{"retention from its own claim", audit.ClaimMismatch, func(l retryLog) events.Position {
			return editEvent(l.tamperedLog, l.second, func(ev *event, d *events.Dispatched) { d.IdempotencyUntil = ev.Time.Add(24 * time.Hour) })
		}},
		{"prepared after a contradiction", audit.RetryUnfounded, func(l retryLog) events.Position {
			entry, _ := findEvent[events.Settled](l.tamperedLog, l.second, 0)
			l.appendContradiction(entry)
			return findEventPosition[events.Prepared](l, l.third)
		}},
		{"claimed after a contradiction", audit.RetryUnfounded, func(l retryLog) events.Position {
			entry, _ := findEvent[events.Admitted](l.tamperedLog, l.third, 0)
			l.appendContradiction(entry)
			return findEventPosition[events.Dispatched](l, l.third)
		}},
		{"across missing history", audit.RetryUnfounded, func(l retryLog) events.Position {
			entry, _ := findEvent[events.Settled](l.tamperedLog, l.first, 0)
			l.appendEvent(entry, events.Event{Tenant: events.SystemTenant, Actor: events.SystemActor, Data: events.LedgerRecovered{
				Confirmed: &events.PlaceConfirmed{}, HistoryMissing: true, Since: l.log[entry].Time,
				OldFingerprint: rehearsal.Fingerprint, NewFingerprint: rehearsal.Fingerprint}})
			return findEventPosition[events.Prepared](l, l.second)
		}},
		{"a changed reference", audit.ContractMismatch, func(l retryLog) events.Position {
			return l.editBinding(l.refund, func(b *events.Binding) {
				b.References = events.References{"charge": {EffectID: l.third, ProviderRef: "ch_2"}}
			})
		}},
		{"a result that is too large", audit.ContractMismatch, func(l retryLog) events.Position {
			return editSettled(l, l.third, func(s *events.Settled) {
				s.Evidence.Result = events.CanonicalOf(strings.Repeat("r", events.MaxResult))
			})
		}},
		{"a poll before it is due", audit.Unauthorized, func(l retryLog) events.Position {
			i, j := findEvent[events.ReconcileStarted](l.tamperedLog, l.third, 0)
			ended, _ := findEvent[events.ReconcileEnded](l.tamperedLog, l.third, 0)
			ev := l.log[i].Events[j]
			started := ev.Data.(events.ReconcileStarted)
			started.AttemptID = events.AttemptID(l.newID(l.log[ended].Time))
			ev.Data = started
			return l.appendEvent(ended, ev)
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			l := newRetryLog(t)
			want := c.forge(l)
			found := runAudit(l.rebuildHashChain()).First
			wantFinding(t, found, c.code, want)
			if !t.Failed() && !strings.Contains(found.Message, causes[c.name]) {
				t.Errorf("finding = %q, want the cause %q", found.Message, causes[c.name])
			}
		})
	}
}

// A producer who is removed and added again with the same key is the same user, and may retry.
func TestRetryByReinstatedProducerVerifies(t *testing.T) {
	w := rehearsal.New()
	must := mustDoIn(t, w)
	must(aggregate.RegisterOperation{Contract: rehearsal.RetryingCharge()})
	submit := rehearsal.Submit(rehearsal.Producer, "charge", chargePayload, "run", "pay")
	submit.Retry = true
	first := must(w.RateLimited(must(w.Claim(must(submit)))))
	isProducer := func(u events.User) bool { return events.ActorOf(u.Tenant, u.Principal) == rehearsal.Producer.Actor() }
	must(aggregate.ChangeAccess{Users: slices.DeleteFunc(rehearsal.Users(), isProducer)})
	must(aggregate.ChangeAccess{Users: rehearsal.Users()})
	if must(submit) == first {
		t.Fatal("the request was a repeat, want a second attempt")
	}
	if f := runAudit(w.Entries).First; f != nil {
		t.Errorf("finding %+v, want none in a log that the ledger wrote", *f)
	}
}

func TestRetryPassportVerifies(t *testing.T) {
	l := newRetryLog(t)
	x := newPassportIssuer(t, l.Entries)
	if r := audit.Passport(x.buildPassport(l.third, false), x.key.Verifier); r.First != nil {
		t.Errorf("%+v", *r.First)
	}
}
