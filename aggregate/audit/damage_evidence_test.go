package audit_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
)

const (
	paidBody    = `{"id":"po_1","amount":90}`
	paidWebhook = `{"state":"paid","id":"po_1","amount":120}`
)

// editResult returns a forgery's function, which pays once and then edits the settlement.
func editResult(status int64, body string, edit func(*events.Settled)) func(*payouts) (*tamperedLog, events.Position) {
	return func(p *payouts) (*tamperedLog, events.Position) {
		id := p.send(p.submit("a"), status, body)
		d := p.tamper()
		return d, editEvent(d, id, func(_ *event, s *events.Settled) { edit(s) })
	}
}

// editWebhookResult is like [editResult] for the event that a later webhook causes.
func editWebhookResult[T events.Data](status int64, webhook string, edit func(*T)) func(*payouts) (*tamperedLog, events.Position) {
	return func(p *payouts) (*tamperedLog, events.Position) {
		id := p.send(p.submit("a"), status, `{"error":"declined"}`)
		p.webhook(id, webhook)
		d := p.tamper()
		return d, editEvent(d, id, func(_ *event, data *T) { edit(data) })
	}
}

func setNoEffect(s *events.Settled) {
	s.Outcome, s.Means, s.Cost, s.StatedCost = events.OutcomeNoEffect, "", events.Amounts{}, nil
}

func TestAuditDetectsResultThatItsRuleCannotGive(t *testing.T) {
	for format := 3; format <= events.NewestLogFormat; format++ {
		setCost := func(n int64, named string) func(*events.Settled) {
			return func(s *events.Settled) {
				s.Cost = cents(n)
				if format >= 4 {
					s.StatedCost = s.Cost
				}
				if named != "" {
					s.Evidence.Named = events.Raw(named)
				}
			}
		}
		rename := func(rule string) func(*events.Settled) {
			return func(s *events.Settled) {
				setNoEffect(s)
				s.Evidence.Rule, s.Evidence.Named, s.ProviderRef = rule, nil, ""
			}
		}
		t.Run(fmt.Sprint("format ", format), func(t *testing.T) {
			runForgeries(t, format, "", []forgery{
				{"success as no_effect", audit.OutcomeUnfounded, `gives "succeeded"`, editResult(201, paidBody, setNoEffect)},
				{"success as failure", audit.OutcomeUnfounded, `gives "succeeded"`, editResult(201, paidBody, func(s *events.Settled) { s.Outcome = events.OutcomeFailed })},
				{"success as not sent", audit.OutcomeUnfounded, "reason", editResult(201, paidBody, func(s *events.Settled) { setNoEffect(s); s.Reason = events.ReasonNotSent })},
				{"a rule for another status", audit.OutcomeUnfounded, "recorded status", editResult(201, paidBody, rename("outcomes[5]"))},
				{"a rule behind one that must match", audit.OutcomeUnfounded, "recorded status", editResult(429, "", func(s *events.Settled) { rename("outcomes[5]")(s); s.Retry = false })},
				{"a rule that also reads the body", audit.OutcomeUnfounded, "recorded status", editResult(201, paidBody, rename("outcomes[3]"))},
				{"a rule that does not exist", audit.OutcomeUnfounded, "no such rule", editResult(201, paidBody, rename("outcomes[6]"))},
				{"a rule of the query", audit.OutcomeUnfounded, "no such rule", editResult(201, paidBody, rename("reconcile.rules[0]"))},
				{"an inconclusive not found", audit.OutcomeUnfounded, "proves nothing", editResult(404, "", func(s *events.Settled) {
					s.Evidence.Source, s.Evidence.Rule = "query", "reconcile.rules[0]"
				})},
				{"a rejected resubmission as no_effect", audit.OutcomeUnfounded, "no such rule", editResult(400, "", func(s *events.Settled) { s.Evidence.Source = "resubmit_same_key" })},
				{"other evidence than the attempt's", audit.OutcomeUnfounded, "attempt", func(p *payouts) (*tamperedLog, events.Position) {
					id := p.send(p.submit("a"), 0, "")
					p.do(p.Start(rehearsal.Operator, id, events.MethodQuery))
					end := p.End(id, events.OutcomeSucceeded, false)
					end.Result.Means, end.Result.Evidence.Rule = events.MeansCompleted, "reconcile.rules[1]"
					p.do(end)
					d := p.tamper()
					return d, editEvent(d, id, func(_ *event, s *events.Settled) { setNoEffect(s); s.Evidence.Rule = "" })
				}},
				{"acceptance as completion", audit.OutcomeUnfounded, "means", editResult(202, "", func(s *events.Settled) { s.Means = events.MeansCompleted })},
				{"another provider reference", audit.OutcomeUnfounded, "provider reference", editResult(201, paidBody, func(s *events.Settled) { s.ProviderRef = "po_2" })},
				{"an invented provider reference", audit.OutcomeUnfounded, "provider reference", editResult(202, "", func(s *events.Settled) { s.ProviderRef = "po_2" })},
				{"a cost from the payload", audit.CostMismatch, "stated cost", editResult(201, paidBody, func(s *events.Settled) {
					s.Cost, s.StatedCost = cents(0), nil
					if format < 4 {
						s.CostInvalid = true
					}
				})},
				{"a cost from the payload, with its named value", audit.CostMismatch, "outcomes[0]", editResult(201, paidBody, setCost(0, `{"cost":{"usd_cents":0},"provider_ref":"po_1"}`))},
				{"a cost from the payload, without named values", audit.CostMismatch, "cost", editResult(201, paidBody, setCost(0, `"too large to keep"`))},
				{"a cost from the response", audit.CostMismatch, "cost", editResult(200, paidBody, setCost(0, ""))},
				{"an invalid cost as zero", audit.CostMismatch, "cost", editResult(200, `{"id":"po_1","amount":"90"}`, setCost(0, ""))},
				{"a rule without a cost", audit.CostMismatch, "cost", editResult(202, "", setCost(0, ""))},
				{"a rule without a cost, with a named value", audit.CostMismatch, "outcomes[2]", editResult(202, "", setCost(0, `{"cost":{"usd_cents":0}}`))},
				{"a constant cost", audit.CostMismatch, "cost", editResult(402, `{"error":"declined"}`, setCost(100, `{"cost":{"usd_cents":100}}`))},
				{"a completion's outcome", audit.OutcomeUnfounded, `gives "succeeded"`, editWebhookResult(202, paidWebhook, func(c *events.Completed) { c.Outcome = events.OutcomeFailed })},
				{"a completion's cost", audit.CostMismatch, "charges or releases", editWebhookResult(202, paidWebhook, func(c *events.Completed) { c.Cost = events.Amounts{} })},
				{"a contradiction's rule", audit.OutcomeUnfounded, `gives "failed"`, editWebhookResult(402, paidWebhook, func(c *events.Contradicted) { c.Evidence.Rule = "webhook.rules[2]" })},
				{"a contradiction's cost", audit.CostMismatch, "charges or releases", editWebhookResult(402, paidWebhook, func(c *events.Contradicted) { c.Cost = nil })},
				{"an operator's unsigned cost", audit.CostMismatch, "cost", func(p *payouts) (*tamperedLog, events.Position) {
					id := p.send(p.submit("a"), 0, "")
					settle := p.Settle(rehearsal.Operator, id, events.OutcomeFailed)
					settle.Signed = nil
					p.do(settle)
					d := p.tamper()
					return d, editEvent(d, id, func(_ *event, s *events.Settled) { s.Cost = cents(0) })
				}},
			})
		})
	}
}

func TestAuditDetectsEarlyNotFound(t *testing.T) {
	w := rehearsal.New()
	id := w.Do(rehearsal.Submit(rehearsal.Producer, "charge", chargePayload, "run", "1")).EffectID
	w.Do(w.Claim(id))
	w.Do(w.Report(id, events.OutcomeUnknown, nil))
	w.Do(w.Start(rehearsal.Operator, id, events.MethodQuery))
	w.Tick(10 * time.Second) // the window passes only after the query has started
	end := w.End(id, events.OutcomeNoEffect, false)
	end.Result.Evidence.Status = 404
	w.Do(end)
	d := newTamperedLogFromStory(&sampleLog{World: w})
	editEvent(d, id, func(_ *event, ended *events.ReconcileEnded) { ended.Evidence.Rule = "reconcile.rules[1]" })
	editEvent(d, id, func(_ *event, settled *events.Settled) { settled.Evidence.Rule = "reconcile.rules[1]" })
	wantFinding(t, runAudit(d.rebuildHashChain()).First, audit.OutcomeUnfounded, events.Position{Seq: uint64(len(w.Entries)), Index: 1})
}

func TestAuditDetectsRemovedRule(t *testing.T) {
	runForgeries(t, 4, "", []forgery{
		{"no_effect", audit.OutcomeUnfounded, "names no rule", editResult(201, paidBody, func(s *events.Settled) { setNoEffect(s); s.Evidence.Rule = "" })},
		{"not sent", audit.OutcomeUnfounded, "names no rule", editResult(201, paidBody, func(s *events.Settled) {
			setNoEffect(s)
			s.Reason, s.Evidence.Rule = events.ReasonNotSent, ""
		})},
		{"no cost", audit.OutcomeUnfounded, "names no rule", editResult(201, paidBody, func(s *events.Settled) {
			s.Cost, s.StatedCost, s.Evidence.Rule = cents(0), cents(0), ""
		})},
	})
}

// Evidence can lose its named values, or come from an adapter that does not use the contract's rules.
func TestAuditAcceptsIncompleteEvidence(t *testing.T) {
	for name, change := range map[string]func(*aggregate.Result){
		"a secret in a number":        func(r *aggregate.Result) { *r = r.Scrubbed([]string{"90"}) },
		"a secret in a member's name": func(r *aggregate.Result) { *r = r.Scrubbed([]string{"cents", "provider"}) },
		"a secret in the reference":   func(r *aggregate.Result) { *r = r.Scrubbed([]string{"po_1"}) },
		"too large":                   func(r *aggregate.Result) { r.Evidence.Named = events.CanonicalOf(make([]int, aggregate.MaxEvidence)) },
		"no status":                   func(r *aggregate.Result) { r.Evidence.Status = 0 },
		"a custom adapter":            func(r *aggregate.Result) { r.Outcome, r.Means, r.Evidence.Rule = events.OutcomePartial, "", "" },
		"a custom adapter's own rule": func(r *aggregate.Result) { r.Outcome, r.Means, r.Evidence.Rule = events.OutcomePartial, "", "mine[1]" },
	} {
		for format := 3; format <= events.NewestLogFormat; format++ {
			t.Run(fmt.Sprint(name, " in format ", format), func(t *testing.T) {
				p := newPayouts(t, format, "")
				id := p.submit("a")
				p.do(p.Claim(id))
				report := p.Report(id, events.OutcomeSucceeded, cents(90))
				r := &report.Result
				r.Means, r.ProviderRef = events.MeansCompleted, "po_1"
				r.Evidence.Rule, r.Evidence.SHA256 = "outcomes[1]", events.DigestBytes([]byte(paidBody))
				r.Evidence.Named = events.Raw(`{"cost":{"usd_cents":90},"provider_ref":"po_1"}`)
				change(r)
				p.do(report)
				p.tamper()
			})
		}
	}
}
