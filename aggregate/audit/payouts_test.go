package audit_test

import (
	"cmp"
	"encoding/base64"
	"fmt"
	"strings"
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// payoutContract has a rule for each way in which a cost can be stated. The version and any further
// sections are filled in.
const payoutContract = `name: payout
version: %d
description: Pay an invoice.
input: {type: object, properties: {invoice: {type: string}, amount: {type: integer}}}
resource: payouts
exposes: [invoice, amount]
cost: {usd_cents: payload.amount}
secrets: [HOOK]
idempotency: {scope: account, retention: 24h, concurrent: true, mismatch_rejected: true}
adapter: {kind: http, method: POST, url: "http://127.0.0.1:8099/payouts"}
outcomes:
  - {when: response.status == 201, outcome: succeeded, provider_ref: response.json.id, cost: {usd_cents: payload.amount}}
  - {when: response.status == 200, outcome: succeeded, provider_ref: response.json.id, cost: {usd_cents: response.json.amount}}
  - {when: response.status == 202, outcome: succeeded, means: accepted}
  - {when: response.status == 402 && response.json.error == "declined", outcome: failed, cost: {usd_cents: "0"}}
  - {when: response.status == 429, outcome: no_effect, retry: true}
  - {when: response.status >= 400 && response.status < 500, outcome: no_effect}
reconcile:
  query: {method: GET, url: "http://127.0.0.1:8099/payouts?key=${idempotency_key}"}
  rules:
    - {when: response.status == 404, not_found: true}
    - {when: response.json.state == "paid", outcome: succeeded}
  resubmit_same_key: true
webhook:
  verify: {scheme: stripe, secret: HOOK}
  key: request.json.key
  rules:
    - {when: request.json.state == "paid", outcome: succeeded, provider_ref: request.json.id, cost: {usd_cents: request.json.amount}}
    - {when: request.json.state == "failed", outcome: failed, final: true, cost: {usd_cents: "0"}}
    - {when: request.json.state == "lost", outcome: failed, final: true}
%s`

const (
	uniqueInvoice = "unique: {key: '${payload.invoice}', duplicate: approval}\n"
	uniqueAmount  = "unique: {key: 'all/${payload.amount}', within: 5m, duplicate: approval}\n"
	permitAll     = "permit(principal, action, resource);"
)

func cents(n int64) events.Amounts { return events.Amounts{"usd_cents": n} }

// payouts builds a valid log in which every result comes from the rules of [payoutContract].
type payouts struct {
	*rehearsal.World
	t        *testing.T
	contract *operation.Contract
	text     string // replaces [payoutContract] in later versions
}

func newPayouts(t *testing.T, format int, sections string) *payouts {
	p := &payouts{World: rehearsal.Reenact(t, format), t: t}
	p.register(1, sections)
	p.do(aggregate.ChangePolicy{Text: permitAll})
	return p
}

func (p *payouts) register(version int, sections string) {
	p.contract = p.compile(version, sections)
	p.do(aggregate.RegisterOperation{Contract: p.contract})
}

func (p *payouts) compile(version int, sections string) *operation.Contract {
	return rehearsal.Contract(fmt.Sprintf(cmp.Or(p.text, payoutContract), version, sections))
}

func (p *payouts) do(c aggregate.Command) events.EffectID {
	p.t.Helper()
	d := p.Do(c)
	if d.Refusal != nil {
		p.t.Fatalf("%T was refused: %v", c, d.Refusal)
	}
	return d.EffectID
}

// submit requests a payout of 100 cents.
func (p *payouts) submit(invoice string) events.EffectID {
	p.t.Helper()
	return p.do(rehearsal.Submit(rehearsal.Producer, "payout", `{"amount":100,"invoice":"`+invoice+`"}`, "run", events.CausalID(fmt.Sprint(len(p.Entries)))))
}

// replacement returns the request that replaces the attempt e.
func replacement(e *aggregate.Effect, payload string) aggregate.Prepare {
	c := rehearsal.Submit(rehearsal.Producer, e.Operation(), payload, e.Prepared.Context.RunID, e.FirstCausalID())
	c.Replaces = e.ID
	return c
}

// send claims an effect and reports the service's response, or a timeout if the status is 0.
func (p *payouts) send(id events.EffectID, status int64, body string) events.EffectID {
	p.t.Helper()
	p.do(p.Claim(id))
	return p.do(p.report(id, status, body))
}

func (p *payouts) report(id events.EffectID, status int64, body string) aggregate.Report {
	report := p.Report(id, events.OutcomeUnknown, nil)
	if status != 0 {
		v, _ := p.contract.Classify(operation.Response{Status: status, Body: []byte(body)}, p.input())
		report.Result = p.result(v, "adapter", status, body)
		report.Result.Reason = events.ReasonClassified
	}
	return report
}

func (p *payouts) webhook(id events.EffectID, body string) {
	p.t.Helper()
	p.do(p.delivery(id, body))
}

func (p *payouts) delivery(id events.EffectID, body string) aggregate.ReportWebhook {
	v, _ := p.contract.ClassifyWebhook(operation.NewWebhookRequest(nil, []byte(body)), p.input())
	return aggregate.ReportWebhook{EffectID: id, Result: p.result(v, aggregate.SourceWebhook, 0, body)}
}

func (p *payouts) queryResult(body string) aggregate.Result {
	found, err := p.contract.RunQuery(p.input(), func(operation.Call) (operation.Response, error) {
		return operation.Response{Status: 200, Body: []byte(body)}, nil
	})
	if err != nil {
		p.t.Fatal(err)
	}
	return p.result(found.Verdict, "query", 200, body)
}

func (p *payouts) input() operation.Input {
	payload, _ := operation.ParsePayload(events.Raw(`{"amount":100}`))
	return operation.Input{Payload: payload}
}

func (p *payouts) result(v operation.Verdict, source string, status int64, body string) aggregate.Result {
	return aggregate.Result{Outcome: v.Outcome, Means: v.Means, Reason: events.ReasonReconciled, Cost: v.Cost, CostInvalid: v.CostInvalid,
		ProviderRef: v.ProviderRef, Retry: v.Retry,
		Evidence: events.Evidence{Source: source, At: p.At, Status: status, Rule: v.Rule, Named: v.Named, SHA256: events.DigestBytes([]byte(body))}}
}

// correction returns an operator's signed correction, without the amounts that it charges and
// releases.
func (p *payouts) correction(id events.EffectID, number int, cost events.Amounts, releaseKey bool) events.Corrected {
	document := events.CanonicalOf(map[string]string{"source": "the bank", "reference": "return 7"})
	d := events.Corrected{Number: number, Cost: cost, ReleaseKey: releaseKey,
		Evidence: events.Evidence{Source: "operator", Named: document, Reference: "return 7", SHA256: events.DigestBytes(document)}}
	d.Statement = policy.Correction{V: 1, LedgerID: rehearsal.LedgerID, EffectID: id, BindingDigest: p.State.Effect(id).Prepared.BindingDigest, Cost: cost,
		EvidenceSHA256: d.Evidence.SHA256, Number: number, ReleaseKey: releaseKey, Operator: rehearsal.Operator.Actor(), IssuedAt: p.At}.Text()
	key := rehearsal.Key(rehearsal.Operator)
	signature, err := key.Sign([]byte(d.Statement))
	if err != nil {
		p.t.Fatal(err)
	}
	d.Signature = base64.StdEncoding.EncodeToString(signature)
	d.PublicKey, _ = key.PublicKey()
	return d
}

func (p *payouts) correct(id events.EffectID, number int, cost events.Amounts, releaseKey bool) {
	p.t.Helper()
	p.do(p.signedCorrection(id, number, cost, releaseKey))
}

func (p *payouts) signedCorrection(id events.EffectID, number int, cost events.Amounts, releaseKey bool) aggregate.Correct {
	d := p.correction(id, number, cost, releaseKey)
	return aggregate.Correct{Caller: rehearsal.Operator, EffectID: id, Cost: cost, ReleaseKey: releaseKey, Evidence: d.Evidence,
		Signed: &policy.Signed{Statement: d.Statement, Signature: d.Signature, PublicKey: d.PublicKey}}
}

func (p *payouts) setLimits(limits ...events.TaskLimit) {
	p.t.Helper()
	p.do(rehearsal.Amend(rehearsal.Operator, wire.TaskAmendRequest{TaskID: "t", Limits: &limits}))
}

// tamper checks that the log so far is valid, and returns an editable copy of it.
func (p *payouts) tamper() *tamperedLog {
	p.t.Helper()
	if f := runAudit(p.Entries).First; f != nil {
		p.t.Fatalf("finding in the valid log: %+v, want none", *f)
	}
	return newTamperedLogFromStory(&sampleLog{World: p.World})
}

// force appends an entry with one event that the ledger did not decide.
func (p *payouts) force(actor events.Actor, id events.EffectID, data events.Data) (*tamperedLog, events.Position) {
	p.t.Helper()
	d := p.tamper()
	ev := event{Tenant: "main", Actor: actor, Data: data}
	if e := p.State.Effect(id); e != nil {
		c := &e.Prepared.Context
		ev.EffectID, ev.TaskID, ev.Operation, ev.RunID, ev.CausalID, ev.IntentSHA256 = id, e.TaskID(), e.Operation(), c.RunID, c.CausalID, e.IntentSHA256()
	}
	last := d.log[len(d.log)-1]
	last.Time, last.Events = p.At, nil
	d.log = append(d.log, last)
	return d, d.appendEvent(len(d.log)-1, ev)
}

// A forgery builds a log with one fault, and returns the position at which the audit must report it.
type forgery struct {
	name  string
	code  audit.Code
	about string // part of the finding's message
	forge func(*payouts) (*tamperedLog, events.Position)
}

func runForgeries(t *testing.T, format int, sections string, all []forgery) {
	for _, c := range all {
		t.Run(c.name, func(t *testing.T) {
			d, want := c.forge(newPayouts(t, format, sections))
			got := runAudit(d.rebuildHashChain()).First
			if wantFinding(t, got, c.code, want); got != nil && !strings.Contains(got.Message, c.about) {
				t.Errorf("message = %q, want one that contains %q", got.Message, c.about)
			}
		})
	}
}
