package demo

import (
	"errors"
	"fmt"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file contains the sample data for the console demo. The data describes a shop that charges
// customers, emails them receipts, and lets an agent pay its suppliers.

const shopPolicy = `
@id("producers-ask")
permit (principal in Role::"producer", action == Action::"request_approval", resource is Operation);

@id("large-invoices")
@reason("invoices above EUR 1,000 need approval")
forbid (principal, action == Action::"commit", resource == Operation::"pay_invoice")
when { context.max_cost.eur_cents > 100000 };

@id("very-large-invoices")
@reason("invoices above EUR 10,000 need two approvers")
@approvals("2")
forbid (principal, action == Action::"commit", resource == Operation::"pay_invoice")
when { context.max_cost.eur_cents > 1000000 };

@id("blocked-accounts")
@reason("this account is blocked after a chargeback")
forbid (principal, action in [Action::"commit", Action::"request_approval"], resource == Operation::"charge")
when { context.target == "account/cus_1313" };
`

const invoiceContract = `name: pay_invoice
version: 1
description: Pay a supplier's invoice by bank transfer.
input:
  type: object
  required: [invoice, supplier, amount, purpose]
  additionalProperties: false
  properties: {invoice: {type: string}, supplier: {type: string}, amount: {type: integer, minimum: 1}, purpose: {type: string}}
resource: invoice/${payload.invoice}
exposes: [invoice, supplier, amount, purpose]
cost: {eur_cents: payload.amount}
unique: {key: "${payload.invoice}", duplicate: approval}
expires: 12h
adapter: {kind: http, method: POST, url: "SERVICE/transfers", headers: {Content-Type: application/json}, body: payload}
idempotency: {header: Idempotency-Key, scope: account, retention: 24h, concurrent: true, mismatch: replayed}
outcomes:
  - {when: response.status == 200, outcome: succeeded, provider_ref: response.json.id}
reconcile:
  resubmit_same_key: true
  query: {method: GET, url: "SERVICE/transfers/${idempotency_key}"}
  rules:
    - {when: response.status == 200, outcome: succeeded, provider_ref: response.json.id}
    - {when: response.status == 404 && response.json.error == "no such transfer", not_found: true}
`

const emailContract = `name: send_email
version: 1
description: Email a receipt to a customer.
input:
  type: object
  required: [to, subject]
  additionalProperties: false
  properties: {to: {type: string}, subject: {type: string}}
resource: mailbox/${payload.to}
payload: protected
exposes: [to]
cost: {emails: "1"}
expires: 12h
adapter: {kind: http, method: POST, url: "SERVICE/emails", headers: {Content-Type: application/json}, body: payload}
outcomes:
  - {when: response.status == 200, outcome: succeeded}
`

var suppliers = [][2]string{
	{"Example Paper Mill", "Shipping boxes"}, {"Example Freight", "Pallet delivery"}, {"Example Hosting", "Servers and storage"},
	{"Example Roasters", "Coffee beans, 40 kg"}, {"Example Print Shop", "Labels and flyers"},
}

// A seeder submits the sample effects. It keeps going if an effect is refused, but stops after any
// other error.
type seeder struct {
	*demoState
	steps int
	err   error
}

func (s *seeder) openTask(id, parent events.TaskID, budgets events.Amounts, limits ...events.TaskLimit) {
	life := 90 * 24 * time.Hour
	if parent != "" {
		life /= 3
	}
	if s.err == nil {
		_, s.err = s.operator.TaskOpen(s.ctx, wire.TaskOpenRequest{TaskID: id, Parent: parent, Budgets: budgets, Limits: limits,
			Holders: []events.Actor{"main/producer"}, ExpiresInMS: life.Milliseconds()})
	}
}

func (s *seeder) submit(task events.TaskID, operation events.OperationName, payload map[string]any, wait string) {
	if s.err != nil {
		return
	}
	s.steps++
	run, step := events.RunID(task), events.CausalID(fmt.Sprint("step-", s.steps))
	_, s.err = s.producer.Submit(s.ctx, wire.SubmitRequest{Wait: wait, TimeoutMS: time.Minute.Milliseconds(),
		PrepareRequest: wire.PrepareRequest{TaskID: task, Operation: operation, Payload: events.CanonicalOf(payload),
			SealedContext: wire.SealedContext{RunID: &run, CausalID: &step}}})
	if refusal := (*wire.Error)(nil); errors.As(s.err, &refusal) && refusal.Effect != nil {
		s.err = nil
	}
}

func (s *seeder) charge(task events.TaskID, customer, cents int) {
	s.submit(task, "charge", map[string]any{"account": fmt.Sprint("cus_", customer), "amount": cents}, wire.WaitTerminal)
}

func (s *seeder) payInvoice(n, cents int, wait string) {
	supplier := suppliers[n%len(suppliers)]
	s.submit("invoice-agent", "pay_invoice", map[string]any{"invoice": fmt.Sprint("inv-", 2040+n), "supplier": supplier[0],
		"purpose": supplier[1], "amount": cents}, wait)
}

// seedShop creates a history of ordinary effects, plus one example of each situation that needs an
// operator's attention.
func (s *demoState) seedShop(bank *bank) error {
	seed := &seeder{demoState: s}
	seed.openTask("shop", "", events.Amounts{"usd_cents": 2_000_000, "eur_cents": 8_000_000, "emails": 5000, "effects": 20_000})
	seed.openTask("orders", "shop", events.Amounts{"usd_cents": 1_000_000, "emails": 2000, "effects": 5000},
		events.TaskLimit{Unit: "emails", Max: 200, Window: events.WindowDay})
	seed.openTask("renewals", "shop", events.Amounts{"usd_cents": 25_000})
	seed.openTask("invoice-agent", "shop", events.Amounts{"eur_cents": 5_000_000},
		events.TaskLimit{Unit: "eur_cents", Max: 3_000_000, Window: events.WindowMonth},
		events.TaskLimit{Unit: "eur_cents", Max: 1_500_000, Window: "24h", Over: events.OverApproval})
	for i := range 40 {
		seed.charge("orders", 1001+i*7%23, 1290+i*1730%14000)
		if i%2 == 0 {
			seed.submit("orders", "send_email", map[string]any{"to": fmt.Sprintf("customer%d@example.org", 1001+i*7%23),
				"subject": fmt.Sprint("Your receipt for order ", 5200+i)}, wire.WaitTerminal)
		}
		if i%5 == 0 {
			seed.payInvoice(i/5, 18_450+i*9_370%60_000, wire.WaitTerminal)
		}
	}
	s.service.LoseNext()
	seed.charge("orders", 1024, 3450)
	seed.charge("orders", 1313, 8900) // refused by the policy
	for i := range 5 {
		seed.charge("renewals", 1100+i, 4900)
	}
	bank.setDown(true)
	for i := range 8 {
		seed.payInvoice(8+i, 12_000+i*23_750%70_000, wire.WaitTerminal)
	}
	bank.setDown(false)
	for i, cents := range []int{184_000, 236_550, 1_250_000} {
		seed.payInvoice(16+i, cents, wire.WaitNone)
	}
	// The agent resubmits a payment whose outcome is unknown.
	seed.payInvoice(8, 12_000, wire.WaitNone)
	return seed.err
}
