package demo

import (
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/cmd/effectd/internal/logsource"
	"github.com/effectd/effectd/cmd/effectd/internal/verify"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// This file has the chapters with a producer, in order.

// An order is a charge that the producer submits, together with the resulting effect.
type order struct {
	task    events.TaskID
	step    events.CausalID
	account string
	amount  int64
	effect  wire.Effect
}

const demoRun events.RunID = "demo"

// waitTimeoutMS is how long the demo waits for an outcome.
const waitTimeoutMS = int64(time.Minute / time.Millisecond)

// request returns the order's submit request.
func (w *order) request() wire.SubmitRequest {
	run, step := demoRun, w.step
	payload := events.CanonicalOf(struct {
		Account string `json:"account"`
		Amount  int64  `json:"amount"`
	}{w.account, w.amount})
	return wire.SubmitRequest{
		PrepareRequest: wire.PrepareRequest{TaskID: w.task, Operation: "charge", Payload: payload,
			SealedContext: wire.SealedContext{RunID: &run, CausalID: &step}},
		Wait: wire.WaitTerminal, TimeoutMS: waitTimeoutMS,
	}
}

// submit submits an order and waits for its outcome.
func (s *story) submit(w *order) error { return w.submitAs(s, s.producer) }

// submitAs submits the order through the given client.
func (w *order) submitAs(s *story, as *client.Client) (err error) {
	w.effect, err = as.Submit(s.ctx, w.request())
	return err
}

const (
	shop events.TaskID = "shop" // the budget of the ordinary orders
	sale events.TaskID = "sale" // a budget for five of them

	shopCents  = 50000
	orderCents = 500
	saleOrders = 5
	crowd      = 20
)

func (s *story) openTasks() error {
	until := events.InstantOf(s.Now().Add(time.Hour)).String()
	for task, cents := range s.tasks {
		_, err := s.operator.TaskOpen(s.ctx, wire.TaskOpenRequest{TaskID: task, Budgets: events.Amounts{"usd_cents": cents},
			Holders: []events.Actor{"main/producer"}, ExpiresAt: until})
		if err != nil {
			return err
		}
	}
	return nil
}

// charges follows one charge from submission to settlement.
func (s *story) charges() error {
	s.begin("Alice pays 12.00, from a budget of 500.00")
	s.first = order{task: shop, step: "order-1", account: "alice", amount: 1200}
	if err := s.submit(&s.first); err != nil {
		return err
	}
	x := &s.first.effect
	if err := s.timeline(x.EffectID); err != nil {
		return err
	}
	task, err := s.task(shop, x.Position)
	if err != nil {
		return err
	}
	return all(
		that(s, "the service's book has one charge to alice, of 12.00", "1 charge, 12.00", s.book("alice")),
		that(s, "the budget has 12.00 spent, and 488.00 left", "spent 12.00, left 488.00", account(task)),
		that(s, "the producer holds a receipt: proof that this was admitted", true, x.Receipt != nil),
	)
}

// repeats shows that the same request returns the same effect.
func (s *story) repeats() error {
	s.begin("The producer missed the answer, and asks again")
	again := s.first
	if err := s.submit(&again); err != nil {
		return err
	}
	return all(
		that(s, "it gets the same effect, and is told that this is a repeat", s.first.effect.EffectID, repeatedID(&again.effect)),
		that(s, "nothing was sent: alice is still charged once", "1 charge, 12.00", s.book("alice")),
	)
}

// repeatedID returns the effect's id if the request was a repeat.
func repeatedID(x *wire.Effect) events.EffectID {
	if !x.Repeat {
		return "a new one"
	}
	return x.EffectID
}

// changes shows that the same step with another payload is refused.
func (s *story) changes() error {
	s.begin("Somebody asks for 99.00 in the name of the same order")
	changed := s.first
	changed.amount = 9900
	err := s.submit(&changed)
	return all(
		that(s, "refused, binding_mismatch: what was asked for cannot change", wire.BindingMismatch, refusedWith(err)),
		that(s, "alice is still charged 12.00, once", "1 charge, 12.00", s.book("alice")),
	)
}

// crowds submits concurrent requests against one budget.
func (s *story) crowds() error {
	s.begin(fmt.Sprintf("%d orders of 5.00 at the same moment, and a budget of 25.00", crowd))
	settled, exceeded, last := 0, 0, events.Position{}
	for _, a := range s.rush() {
		if last.Less(a.effect.Position) {
			last = a.effect.Position
		}
		switch {
		case a.err == nil && a.effect.State == wire.StateSettled && a.effect.Outcome == events.OutcomeSucceeded:
			settled++
		case refusedWith(a.err) == wire.BudgetExceeded:
			exceeded++
		default:
			s.printf("   an answer of neither kind: %s %v", words.State(&a.effect), a.err)
		}
	}
	task, err := s.task(sale, last)
	if err != nil {
		return err
	}
	return all(
		that(s, fmt.Sprintf("%d are paid, %d are refused: budget_exceeded", saleOrders, crowd-saleOrders), [2]int{saleOrders, crowd - saleOrders}, [2]int{settled, exceeded}),
		that(s, fmt.Sprintf("the service's book has these %d charges, and not one more", saleOrders), "5 charges, 25.00", s.book("carol")),
		that(s, "the budget is spent to the cent", "spent 25.00, left 0.00", account(task)),
	)
}

// A reply is the result of one concurrent request.
type reply struct {
	effect wire.Effect
	err    error
}

// rush submits all orders of the sale at once.
func (s *story) rush() []reply {
	answers := make([]reply, crowd)
	start := make(chan struct{})
	var done sync.WaitGroup
	for i := range answers {
		done.Go(func() {
			w := order{task: sale, step: events.CausalID(fmt.Sprintf("sale-%d", i+1)), account: "carol", amount: orderCents}
			<-start
			answers[i].err = s.submit(&w)
			answers[i].effect = w.effect
		})
	}
	close(start)
	done.Wait()
	return answers
}

// approves shows a large charge that the policy sends to an approver.
func (s *story) approves() error {
	s.begin("Erin is to pay 250.00, more than the policy leaves to a program")
	large := order{task: shop, step: "order-2", account: "erin", amount: 25000}
	request := large.request()
	request.Wait = wire.WaitNone
	x, err := s.producer.Submit(s.ctx, request)
	if err != nil {
		return err
	}
	if err := claim(s, "it waits for approval, and nothing is sent", "prepared, waits for approval; 0 charges, 0.00", words.State(&x)+"; "+s.book("erin")); err != nil {
		return err
	}
	signed, err := s.approve(&x)
	if err != nil {
		return err
	}
	if x, err = s.producer.Get(s.ctx, wire.GetRequest{EffectID: x.EffectID, Wait: wire.WaitTerminal, TimeoutMS: waitTimeoutMS}); err != nil {
		return err
	}
	return all(
		that(s, "an approver signs this very charge, with a key of their own", x.BindingDigest, signed),
		that(s, "with that it is sent: erin is charged once", "settled: succeeded; 1 charge, 250.00", words.State(&x)+"; "+s.book("erin")),
	)
}

// approve signs the statement that the ledger offers for an effect, and returns the signed binding
// digest.
func (s *story) approve(x *wire.Effect) (events.Digest, error) {
	who, err := s.identity(events.RoleApprover)
	if err != nil {
		return "", err
	}
	approver, err := who.Dial()
	if err != nil {
		return "", err
	}
	defer approver.Close()
	list, err := approver.Pending(s.ctx, wire.PendingRequest{EffectID: x.EffectID, MinPosition: x.Position.String()})
	if err != nil {
		return "", err
	}
	if len(list.Pending) != 1 {
		return "", errors.New("the effect does not wait for an approver")
	}
	offered := &list.Pending[0]
	s.printf("     the approver reads: %s", policy.Legible(display.Request(offered)+" ("+offered.Reason+")"))
	statement, err := policy.ParseStatement(offered.Statement)
	if err != nil {
		return "", err
	}
	signed, err := who.Sign(statement.Text())
	if err != nil {
		return "", err
	}
	_, err = approver.Approve(s.ctx, wire.ApprovalRequest{EffectID: x.EffectID, Statement: signed.Statement, Signature: signed.Signature, PublicKey: signed.PublicKey})
	return statement.BindingDigest, err
}

// dies kills the node after the service has charged and before it responds.
func (s *story) dies() error {
	s.begin("Bob pays 7.00. The service has charged him, and before it answers the node is killed: kill -9")
	s.lost = order{task: shop, step: "order-3", account: "bob", amount: 700}
	charged, answered := s.service.HoldNext(), make(chan error, 1)
	asked, producer := s.lost, s.producer
	go func() { answered <- asked.submitAs(s, producer) }()
	select {
	case <-charged:
	case err := <-answered:
		return fmt.Errorf("the charge ended before the node could be killed: %w", err)
	}
	s.kill()
	if err := claim(s, "the producer hears nothing; the service's book has the charge", "no answer; 1 charge, 7.00", unheard(<-answered)+"; "+s.book("bob")); err != nil {
		return err
	}
	down := s.Now()
	if err := s.start(); err != nil {
		return err
	}
	s.printf("     started again, in %s", words.Duration(s.Now().Sub(down)))
	return s.returns()
}

func unheard(err error) string {
	if errors.Is(err, client.ErrNoAnswer) {
		return "no answer"
	}
	return fmt.Sprint("an answer: ", err)
}

// returns shows that the restarted node neither guesses the outcome nor sends again.
func (s *story) returns() error {
	if err := s.submit(&s.lost); err != nil {
		return err
	}
	// Another order shows that the dispatcher is running again, so a second send would have
	// happened by now.
	next := order{task: shop, step: "order-4", account: "dave", amount: 300}
	if err := s.submit(&next); err != nil {
		return err
	}
	after, err := s.operator.Get(s.ctx, wire.GetRequest{EffectID: s.lost.effect.EffectID, MinPosition: next.effect.Position.String()})
	if err != nil {
		return err
	}
	task, err := s.task(shop, next.effect.Position)
	if err != nil {
		return err
	}
	return all(
		that(s, "the producer asks again; the ledger does not guess: unknown", wire.StateUnknown, s.lost.effect.State),
		that(s, "the budget holds bob's 7.00 until something is proven", int64(700), task.Budgets["usd_cents"].Unknown),
		that(s, "other orders go on: dave pays 3.00", "settled: succeeded", words.State(&next.effect)),
		that(s, "bob's charge is still unknown, and was sent once, not again", "unknown, sent 1", fmt.Sprintf("%s, sent %d", after.State, s.service.Sent(string(after.IdempotencyKey)))),
	)
}

// reconciles queries the service about the unknown charge.
func (s *story) reconciles() error {
	s.begin("An operator has the service asked: what became of this charge?")
	x, err := s.operator.Reconcile(s.ctx, wire.ReconcileRequest{EffectID: s.lost.effect.EffectID})
	if err != nil {
		return err
	}
	if err := s.timeline(x.EffectID); err != nil {
		return err
	}
	task, err := s.task(shop, x.Position)
	if err != nil {
		return err
	}
	return all(
		that(s, "its book proves it: settled, succeeded", "settled: succeeded", words.State(&x)),
		that(s, "it was asked, and not told to charge again: bob is charged once", "asked 1, sent 1; 1 charge, 7.00",
			fmt.Sprintf("asked %d, sent %d; %s", s.service.Questions(), s.service.Sent(string(x.IdempotencyKey)), s.book("bob"))),
		that(s, "the 7.00 are spent now, and not held any more", "spent 272.00, left 228.00", account(task)),
	)
}

// verifies audits the whole log.
func (s *story) verifies() error {
	s.begin("An auditor checks the whole log: every digest, decision and cent")
	who, err := s.identity(events.RoleAuditor)
	if err != nil {
		return err
	}
	log, closeLog, err := who.OpenLog(s.ctx, "")
	if err != nil {
		return err
	}
	defer closeLog()
	report, err := verify.Log(s.ctx, logsource.FromLog(log, closeLog), verify.Options{})
	if err != nil {
		return err
	}
	if report.First != nil {
		s.printf("   %s", display.Finding(report.First))
	}
	charges, again := s.service.Charges()
	return all(
		that(s, fmt.Sprintf("%s with %s: %s hold", words.Count(report.Entries, "entry", "entries"), words.Count(report.Events, "event", "events"), words.Count(rulesApplied(report), "rule", "rules")),
			int64(0), violations(report)),
		that(s, fmt.Sprintf("the service's book has %s, and none was sent twice", words.Count(charges, "charge", "charges")), 0, again),
	)
}

// task reads a task at the given position or later.
func (s *story) task(id events.TaskID, at events.Position) (wire.Task, error) {
	return s.operator.TaskGet(s.ctx, wire.TaskGetRequest{TaskID: id, MinPosition: at.String()})
}

func (s *story) timeline(id events.EffectID) error {
	pages, err := connect.History(s.ctx, s.operator, id)
	if err != nil {
		return err
	}
	var rows [][]string
	var previous events.Instant
	for _, page := range pages {
		for _, item := range page.Items {
			ev, err := item.Open()
			if err != nil {
				return fmt.Errorf("event at %s: %w", item.Position, err)
			}
			after := ""
			if len(rows) > 0 {
				after = "+" + words.Duration(ev.Time.Sub(previous))
			}
			rows, previous = append(rows, []string{"     " + after, string(ev.Type), words.Event(&ev)}), ev.Time
		}
	}
	s.Output.Table(rows)
	return nil
}

func refusedWith(err error) wire.Code {
	var refusal *wire.Error
	if errors.As(err, &refusal) {
		return refusal.Code
	}
	return wire.Code(fmt.Sprint("no refusal: ", err))
}

// book summarizes an account's charges in the service's own records.
func (s *story) book(account string) string {
	n, sum := s.service.Charged(account)
	return words.Count(n, "charge", "charges") + ", " + dollars(sum)
}

func account(t wire.Task) string {
	b := t.Budgets["usd_cents"]
	return "spent " + dollars(b.Spent) + ", left " + dollars(b.Available)
}

func dollars(cents int64) string { return fmt.Sprintf("%d.%02d", cents/100, cents%100) }

// violations counts the violations of all rules.
func violations(r audit.Report) (n int64) {
	for _, rule := range r.Rules {
		n += rule.Violations
	}
	return n
}

// rulesApplied counts the rules that had something to check.
func rulesApplied(r audit.Report) (n int) {
	for _, rule := range r.Rules {
		if rule.Checked > 0 {
			n++
		}
	}
	return n
}
