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

// This file contains the chapters of the producer demo, in the order in which they run.

// An order is a charge that the producer submits, together with the resulting effect.
type order struct {
	task    events.TaskID
	step    events.CausalID
	account string
	amount  int64
	effect  wire.Effect
}

const demoRunID events.RunID = "demo"

// waitTimeoutMS is how long the demo waits for an outcome.
const waitTimeoutMS = int64(time.Minute / time.Millisecond)

// newSubmitRequest builds the request that submits the order.
func (o *order) newSubmitRequest() wire.SubmitRequest {
	run, step := demoRunID, o.step
	payload := events.CanonicalOf(struct {
		Account string `json:"account"`
		Amount  int64  `json:"amount"`
	}{o.account, o.amount})
	return wire.SubmitRequest{
		PrepareRequest: wire.PrepareRequest{TaskID: o.task, Operation: "charge", Payload: payload,
			SealedContext: wire.SealedContext{RunID: &run, CausalID: &step}},
		Wait: wire.WaitTerminal, TimeoutMS: waitTimeoutMS,
	}
}

// submit submits an order and waits for its outcome.
func (s *demoState) submit(o *order) (err error) {
	o.effect, err = s.producer.Submit(s.ctx, o.newSubmitRequest())
	return err
}

const (
	shopTask events.TaskID = "shop" // the task that regular orders are charged to
	saleTask events.TaskID = "sale" // a task whose budget covers only five orders

	shopBudgetCents    = 50000
	orderCents         = 500
	saleOrdersInBudget = 5
	concurrentOrders   = 20
)

func (s *demoState) openTasks() error {
	until := events.InstantOf(s.Now().Add(time.Hour)).String()
	for task, cents := range s.tasks {
		_, err := s.operator.TaskOpen(s.ctx, wire.TaskOpenRequest{TaskID: task, Budgets: events.Amounts{"usd_cents": cents},
			Holders: []events.Actor{"main/producer"}, ExpiresAt: until, Limits: s.limits})
		if err != nil {
			return err
		}
	}
	return nil
}

// showFirstCharge follows one charge from submission to settlement.
func (s *demoState) showFirstCharge() error {
	s.beginChapter("Alice pays 12.00, from a budget of 500.00")
	s.first = order{task: shopTask, step: "order-1", account: "alice", amount: 1200}
	if err := s.submit(&s.first); err != nil {
		return err
	}
	x := &s.first.effect
	if err := s.printTimeline(x.EffectID); err != nil {
		return err
	}
	task, err := s.getTask(shopTask, x.Position)
	if err != nil {
		return err
	}
	return checkAll(
		expect(s, "the service recorded one charge of 12.00 to Alice", "1 charge, 12.00", s.describeRecordedCharges("alice")),
		expect(s, "the budget shows 12.00 spent and 488.00 left", "spent 12.00, left 488.00", describeBudget(task)),
		expect(s, "the producer has a receipt, which proves that the charge was admitted", true, x.Receipt != nil),
	)
}

// repeatRequest shows that repeating a request returns the original effect.
func (s *demoState) repeatRequest() error {
	s.beginChapter("The producer misses the reply and retries")
	again := s.first
	if err := s.submit(&again); err != nil {
		return err
	}
	return checkAll(
		expect(s, "the producer gets the same effect back, and the request is marked as repeated", s.first.effect.EffectID, effectIDIfRepeat(&again.effect)),
		expect(s, "nothing is sent again: Alice is charged only once", "1 charge, 12.00", s.describeRecordedCharges("alice")),
	)
}

// effectIDIfRepeat returns the effect's ID if the request was a repeat. Otherwise, it returns the
// text "a new effect".
func effectIDIfRepeat(x *wire.Effect) events.EffectID {
	if !x.Repeat {
		return "a new effect"
	}
	return x.EffectID
}

// changePayload shows that reusing a step with a different payload is refused.
func (s *demoState) changePayload() error {
	s.beginChapter("The same order is submitted again, but with the amount changed to 99.00")
	changed := s.first
	changed.amount = 9900
	err := s.submit(&changed)
	return checkAll(
		expect(s, "the request is refused with binding_mismatch, because a submitted request cannot be changed", wire.BindingMismatch, refusalCode(err)),
		expect(s, "Alice has still been charged only once, for 12.00", "1 charge, 12.00", s.describeRecordedCharges("alice")),
	)
}

// raceForBudget shows that concurrent requests cannot exceed the budget that they share.
func (s *demoState) raceForBudget() error {
	s.beginChapter(fmt.Sprintf("%d concurrent orders of 5.00 compete for a budget of 25.00", concurrentOrders))
	settled, exceeded, last := 0, 0, events.Position{}
	for _, a := range s.submitConcurrently() {
		if last.Less(a.effect.Position) {
			last = a.effect.Position
		}
		switch {
		case a.err == nil && a.effect.State == wire.StateSettled && a.effect.Outcome == events.OutcomeSucceeded:
			settled++
		case refusalCode(a.err) == wire.BudgetExceeded:
			exceeded++
		default:
			s.printf("   unexpected reply: %s %v", words.State(&a.effect), a.err)
		}
	}
	task, err := s.getTask(saleTask, last)
	if err != nil {
		return err
	}
	return checkAll(
		expect(s, fmt.Sprintf("%d orders are paid, and %d are refused with budget_exceeded", saleOrdersInBudget, concurrentOrders-saleOrdersInBudget), [2]int{saleOrdersInBudget, concurrentOrders - saleOrdersInBudget}, [2]int{settled, exceeded}),
		expect(s, fmt.Sprintf("the service recorded exactly these %d charges", saleOrdersInBudget), "5 charges, 25.00", s.describeRecordedCharges("carol")),
		expect(s, "the entire budget is spent, and not a cent more", "spent 25.00, left 0.00", describeBudget(task)),
	)
}

// A submitResult is the result of one of the orders that [demoState.submitConcurrently] submits.
type submitResult struct {
	effect wire.Effect
	err    error
}

// submitConcurrently submits all sale orders concurrently.
func (s *demoState) submitConcurrently() []submitResult {
	replies := make([]submitResult, concurrentOrders)
	start := make(chan struct{})
	var done sync.WaitGroup
	for i := range replies {
		done.Go(func() {
			w := order{task: saleTask, step: events.CausalID(fmt.Sprintf("sale-%d", i+1)), account: "carol", amount: orderCents}
			<-start
			replies[i].err = s.submit(&w)
			replies[i].effect = w.effect
		})
	}
	close(start)
	done.Wait()
	return replies
}

// requireApproval shows that the policy requires approval for a large charge.
func (s *demoState) requireApproval() error {
	s.beginChapter("Erin places an order for 250.00, which requires approval under the policy")
	large := order{task: shopTask, step: "order-2", account: "erin", amount: 25000}
	request := large.newSubmitRequest()
	request.Wait = wire.WaitNone
	x, err := s.producer.Submit(s.ctx, request)
	if err != nil {
		return err
	}
	if err := checkClaim(s, "the charge waits for approval, and nothing is sent", "prepared, waiting for approval; 0 charges, 0.00", words.State(&x)+"; "+s.describeRecordedCharges("erin")); err != nil {
		return err
	}
	signed, err := s.approve(&x)
	if err != nil {
		return err
	}
	if x, err = s.producer.Get(s.ctx, wire.GetRequest{EffectID: x.EffectID, Wait: wire.WaitTerminal, TimeoutMS: waitTimeoutMS}); err != nil {
		return err
	}
	return checkAll(
		expect(s, "an approver signs an approval for this exact charge, using their own key", x.BindingDigest, signed),
		expect(s, "after approval, the charge is sent, and Erin is charged once", "settled: succeeded; 1 charge, 250.00", words.State(&x)+"; "+s.describeRecordedCharges("erin")),
	)
}

// approve approves an effect by signing the approval statement that the ledger provides. It returns
// the binding digest that was signed.
func (s *demoState) approve(x *wire.Effect) (events.Digest, error) {
	who, err := s.target().Identity(events.RoleApprover)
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
		return "", errors.New("the effect is not waiting for approval")
	}
	offered := &list.Pending[0]
	s.printf("     the approver sees: %s", policy.Legible(display.Request(offered, nil)+" ("+offered.Reason+")"))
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

// crashDuringSend kills the node after the service has made the charge but before the service
// responds.
func (s *demoState) crashDuringSend() error {
	s.beginChapter("Bob pays 7.00. The service charges him, but before it responds, the node is killed with kill -9")
	s.lost = order{task: shopTask, step: "order-3", account: "bob", amount: 700}
	charged, answered := s.service.HoldNext(), make(chan error, 1)
	request, producer := s.lost.newSubmitRequest(), s.producer
	go func() {
		_, err := producer.Submit(s.ctx, request)
		answered <- err
	}()
	select {
	case <-charged:
	case err := <-answered:
		return fmt.Errorf("the charge finished before the node could be killed: %w", err)
	}
	s.kill()
	if err := checkClaim(s, "the producer gets no reply, but the service recorded the charge", "no reply; 1 charge, 7.00", describeReply(<-answered)+"; "+s.describeRecordedCharges("bob")); err != nil {
		return err
	}
	down := s.Now()
	if err := s.start(); err != nil {
		return err
	}
	s.printf("     the node restarted in %s", words.Duration(s.Now().Sub(down)))
	return s.retryAfterRestart()
}

func describeReply(err error) string {
	if errors.Is(err, client.ErrNoAnswer) {
		return "no reply"
	}
	return fmt.Sprint("a reply: ", err)
}

// retryAfterRestart shows that the restarted node neither guesses the outcome nor resends the
// request.
func (s *demoState) retryAfterRestart() error {
	if err := s.submit(&s.lost); err != nil {
		return err
	}
	// Completing another order proves that the dispatcher is running again, so any duplicate send
	// would have happened by then.
	next := order{task: shopTask, step: "order-4", account: "dave", amount: 300}
	if err := s.submit(&next); err != nil {
		return err
	}
	after, err := s.operator.Get(s.ctx, wire.GetRequest{EffectID: s.lost.effect.EffectID, MinPosition: next.effect.Position.String()})
	if err != nil {
		return err
	}
	task, err := s.getTask(shopTask, next.effect.Position)
	if err != nil {
		return err
	}
	return checkAll(
		expect(s, "the producer retries, and the ledger reports the charge as \"unknown\" instead of guessing", wire.StateUnknown, s.lost.effect.State),
		expect(s, "Bob's 7.00 stays reserved until the outcome is proven", int64(700), task.Budgets["usd_cents"].Unknown),
		expect(s, "other orders are not blocked: Dave pays 3.00", "settled: succeeded", words.State(&next.effect)),
		expect(s, "the outcome of Bob's charge is still unknown, and the charge was not sent again", "unknown, sent 1", fmt.Sprintf("%s, sent %d", after.State, s.service.Sent(string(after.IdempotencyKey)))),
	)
}

// reconcile queries the payment service to resolve the charge whose outcome is unknown.
func (s *demoState) reconcile() error {
	s.beginChapter("An operator runs \"effectd reconcile\", which queries the service for the outcome of Bob's charge")
	x, err := s.operator.Reconcile(s.ctx, wire.ReconcileRequest{EffectID: s.lost.effect.EffectID})
	if err != nil {
		return err
	}
	if err := s.printTimeline(x.EffectID); err != nil {
		return err
	}
	task, err := s.getTask(shopTask, x.Position)
	if err != nil {
		return err
	}
	return checkAll(
		expect(s, "the service's records prove that the charge succeeded, so it is settled", "settled: succeeded", words.State(&x)),
		expect(s, "the service received a query, not a second charge, so Bob is charged only once", "queried 1, sent 1; 1 charge, 7.00",
			fmt.Sprintf("queried %d, sent %d; %s", s.service.Questions(), s.service.Sent(string(x.IdempotencyKey)), s.describeRecordedCharges("bob"))),
		expect(s, "the 7.00 now counts as spent instead of reserved", "spent 272.00, left 228.00", describeBudget(task)),
	)
}

// auditLog audits the whole log.
func (s *demoState) auditLog() error {
	s.beginChapter("An auditor checks every digest, decision and amount in the log")
	who, err := s.target().Identity(events.RoleAuditor)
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
	s.audited = uint64(report.Entries)
	charges, again := s.service.Charges()
	return checkAll(
		expect(s, fmt.Sprintf("%s with %s: %s hold", words.Count(report.Entries, "entry", "entries"), words.Count(report.Events, "event", "events"), words.Count(countAppliedRules(report), "rule", "rules")),
			int64(0), countViolations(report)),
		expect(s, fmt.Sprintf("the service recorded %s, and none was sent twice", words.Count(charges, "charge", "charges")), 0, again),
	)
}

// getTask returns a task's state as of the given log position or later.
func (s *demoState) getTask(id events.TaskID, at events.Position) (wire.Task, error) {
	return s.operator.TaskGet(s.ctx, wire.TaskGetRequest{TaskID: id, MinPosition: at.String()})
}

func (s *demoState) printTimeline(id events.EffectID) error {
	pages, err := connect.History(s.ctx, s.operator, id)
	if err != nil {
		return err
	}
	rows := [][]string{{"     POSITION", "AFTER", "EVENT", "WHAT"}}
	var previous events.Instant
	for _, page := range pages {
		for _, item := range page.Items {
			ev, err := item.Open()
			if err != nil {
				return fmt.Errorf("event at %s: %w", item.Position, err)
			}
			after := ""
			if previous != 0 {
				after = "+" + words.Duration(ev.Time.Sub(previous))
			}
			rows, previous = append(rows, []string{"     " + item.Position.String(), after, string(ev.Type), words.Units(nil).Event(&ev)}), ev.Time
		}
	}
	s.Output.Table(rows)
	return nil
}

func refusalCode(err error) wire.Code {
	if refusal, ok := errors.AsType[*wire.Error](err); ok {
		return refusal.Code
	}
	return wire.Code(fmt.Sprint("no refusal: ", err))
}

// describeRecordedCharges returns a summary of the charges that the payment service itself has
// recorded for an account.
func (s *demoState) describeRecordedCharges(account string) string {
	n, sum := s.service.Charged(account)
	return words.Count(n, "charge", "charges") + ", " + formatDollars(sum)
}

func describeBudget(t wire.Task) string {
	b := t.Budgets["usd_cents"]
	return "spent " + formatDollars(b.Spent) + ", left " + formatDollars(b.Available)
}

func formatDollars(cents int64) string { return words.Units(nil).Decimal("usd_cents", cents) }

// countViolations returns the total number of violations in an audit report.
func countViolations(r audit.Report) (n int64) {
	for _, rule := range r.Rules {
		n += rule.Violations
	}
	return n
}

// countAppliedRules returns the number of audit rules that applied to at least one event.
func countAppliedRules(r audit.Report) (n int) {
	for _, rule := range r.Rules {
		if rule.Checked > 0 {
			n++
		}
	}
	return n
}
