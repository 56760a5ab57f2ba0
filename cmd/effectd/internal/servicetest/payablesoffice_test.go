//go:build system || soak

package servicetest

import (
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// An office is an operator who knows only what needs attention, the verdicts, and the bank's statement.
type office struct {
	*testNode
	operator   *client.Client
	bank       *payablesBank
	seen       *tally
	tasks      []events.TaskID
	operations []events.OperationName
	mayClose   bool // the producer has gone, so no correction is to be expected

	lastRound time.Time
	declines  map[int]map[events.EffectID]bool
	reported  map[int]wire.Superseded // the amounts with which a stopped request has needed attention
	closed    map[int]bool            // the invoices whose revocation the ledger has accepted
}

// mostDeclines is the number of declines after which the operator closes a step.
const mostDeclines = 3

func newOffice(n *testNode, operator *client.Client, bank *payablesBank) *office {
	return &office{testNode: n, operator: operator, bank: bank, seen: bank.seen, tasks: []events.TaskID{"bills"}, operations: []events.OperationName{"pay"},
		declines: map[int]map[events.EffectID]bool{}, reported: map[int]wire.Superseded{}, closed: map[int]bool{}}
}

func invoiceOf(step events.CausalID) int {
	name, _, _ := strings.Cut(string(step), "#")
	invoice, _ := strconv.Atoi(name)
	return invoice
}

// describeAnswer returns "ok", the code of a refusal, or "no answer".
func describeAnswer(err error) string {
	if refusal, ok := errors.AsType[*wire.Error](err); ok {
		return string(refusal.Code)
	}
	if err != nil {
		return "no answer"
	}
	return "ok"
}

// list returns the effects that match, and reports whether the ledger has answered.
func (o *office) list(filter wire.EffectFilter) (all []wire.Effect, ok bool) {
	for request := (wire.ListRequest{EffectFilter: filter, Limit: 500}); ; {
		page, err := o.operator.List(o.t.Context(), request)
		all = append(all, page.Items...)
		if err != nil || page.Cursor == "" {
			return all, err == nil
		}
		request.Cursor = page.Cursor
	}
}

// workUntil does a round of work every second until a condition holds.
func (o *office) workUntil(what string, holds func() bool) {
	o.t.Helper()
	eventually(o.t, what, func() bool {
		if time.Since(o.lastRound) > time.Second {
			o.workOneRound()
			o.lastRound = time.Now()
		}
		return holds()
	})
}

func (o *office) workOneRound() {
	// The bank is known to work, so the operator ends every hold and delay.
	for _, name := range o.operations {
		_, _ = o.operator.Resume(o.t.Context(), wire.PauseRequest{PauseScope: wire.PauseScope{Operation: name}})
	}
	effects, _ := o.list(wire.EffectFilter{Attention: true})
	for _, e := range effects {
		o.attendTo(&e)
	}
}

// attendTo applies one of the remedies in e's verdict.
func (o *office) attendTo(e *wire.Effect) {
	ctx, invoice, v := o.t.Context(), invoiceOf(e.CausalID), e.Verdict
	if v == nil {
		return // it has been paid since it was selected
	}
	if e.Attention != nil && e.Attention.Cause == "superseded" && v.Superseded != nil {
		o.reported[invoice] = *v.Superseded
	}
	if e.Outcome == events.OutcomeFailed {
		if o.declines[invoice] == nil {
			o.declines[invoice] = map[events.EffectID]bool{}
		}
		o.declines[invoice][e.EffectID] = true
	}
	_, isReported := o.reported[invoice]
	givesUp := v.Superseded != nil || len(o.declines[invoice]) >= mostDeclines
	retry := slices.IndexFunc(v.Remedies, func(r wire.Remedy) bool { return r.Verb == wire.EffectRetry && len(r.After) == 0 })
	switch {
	case v.Remedy(wire.EffectSettle, false) != nil:
		o.settle(e)
	case v.Superseded != nil && !isReported, givesUp && !o.mayClose:
	case givesUp && v.Remedy(wire.PermitRevoke, false) != nil:
		_, err := o.operator.Revoke(ctx, wire.EffectReasonRequest{EffectID: e.EffectID, Reason: "given up"})
		o.closed[invoice] = o.closed[invoice] || err == nil
		o.seen.add("office: revoke: " + describeAnswer(err))
	case v.Superseded != nil && v.Remedy(wire.EffectDismiss, false) != nil:
		_, err := o.operator.Dismiss(ctx, wire.DismissRequest{EffectID: e.EffectID, Reason: "the difference is settled by a credit note"})
		o.seen.add("office: dismiss a late correction: " + describeAnswer(err))
	case retry >= 0:
		o.retry(e, &v.Remedies[retry])
	}
}

func (o *office) retry(e *wire.Effect, remedy *wire.Remedy) {
	_, err := o.operator.RetryEffect(o.t.Context(), wire.RetryRequest{EffectID: e.EffectID, Replace: remedy.Replace, UnchangedSince: e.Position.String()})
	o.seen.add(fmt.Sprintf("office: retry, replace=%t: %s", remedy.Replace, describeAnswer(err)))
}

// settle records what the bank's statement shows about an unknown effect.
func (o *office) settle(e *wire.Effect) {
	outcome := events.OutcomeNoEffect
	if o.bank.statement()[invoiceOf(e.CausalID)] != 0 {
		outcome = events.OutcomeSucceeded
	}
	r := o.run("settle", string(e.EffectID), "--outcome", string(outcome), "--source", "statement", "--reference", "none", "--yes")
	if r.code != 0 {
		o.t.Logf("settle %s: %s", e.EffectID, r.stderr)
		return
	}
	o.seen.add("office: settle as " + string(outcome))
}

// finish works until each invoice from 1 to last is paid or closed, and nothing needs attention.
func (o *office) finish(last int) {
	o.t.Helper()
	o.mayClose = true
	open := func() (invoices []int) {
		paid := o.bank.statement()
		for i := 1; i <= last; i++ {
			if paid[i] == 0 && !o.closed[i] {
				invoices = append(invoices, i)
			}
		}
		return invoices
	}
	defer func() {
		for _, invoice := range open() {
			o.t.Logf("invoice %d is open:\n%s", invoice, o.run("history", "--run-id", "run", "--step", strconv.Itoa(invoice)).stdout)
		}
	}()
	for left := len(open()); left > 0; left = len(open()) {
		o.workUntil(fmt.Sprint("one of ", left, " open invoices to be paid or closed"), func() bool { return len(open()) < left })
	}
	o.workUntil("the books to agree with the bank, and no item to be left", func() bool { return o.agreesWithBank() && o.hasNoItems() })
}

func (o *office) agreesWithBank() bool {
	var paid, spent int64
	for _, amount := range o.bank.statement() {
		paid += amount
	}
	for _, id := range o.tasks {
		task, err := o.operator.TaskGet(o.t.Context(), wire.TaskGetRequest{TaskID: id})
		if err != nil || task.Budgets["usd_cents"].Reserved != 0 {
			return false
		}
		spent += task.Budgets["usd_cents"].Spent
	}
	return spent == paid
}

// hasNoItems also dismisses the denials of the queue, if nothing else is left.
func (o *office) hasNoItems() bool {
	attention, err := o.operator.Attention(o.t.Context())
	hasOthers := slices.ContainsFunc(attention.Items, func(item wire.AttentionItem) bool { return item.Cause != wire.AttentionDenied })
	if err == nil && len(attention.Items) > 0 && !hasOthers {
		item := attention.Items[0]
		_, err := o.operator.DismissDenials(o.t.Context(), wire.DenialDismissRequest{Operation: item.Operation, Through: item.Through, Reason: "reviewed"})
		o.seen.add("office: dismiss denials: " + describeAnswer(err))
	}
	return err == nil && len(attention.Items) == 0
}

// A loggedStep is what the log has recorded about an invoice up to some entry.
type loggedStep struct {
	amount    int64 // of the producer's latest request that has an attempt
	isStopped bool
	isRevoked bool
	// readAt has the entry in which the ledger first applied a correction, or logged its stop, by amount.
	readAt map[int64]uint64
	claims map[uint64]int64 // the amounts, by entry
}

// A loggedHistory is the result of [office.auditLog].
type loggedHistory struct {
	steps    map[int]*loggedStep
	writers  int
	resumeAt uint64 // the entry that lifted the tenant's pause
}

type loggedEvent struct {
	Type     events.Type
	CausalID events.CausalID `json:"causal_id"`
	EffectID events.EffectID `json:"effect_id"`
	Data     struct {
		Payload   payable
		Reason    string
		Operation string
		MaxCost   events.Amounts `json:"max_cost"`
		Binding   struct{ Retry *events.Retry }
	}
}

// auditLog runs verify, and checks by the log's order that no claim follows a stop, a replacement or a revocation.
func (o *office) auditLog() loggedHistory {
	t := o.t
	o.timeout = 3 * waitTimeout
	o.mustRun("verify")
	h, amounts, writers := loggedHistory{steps: map[int]*loggedStep{}}, map[events.EffectID]int64{}, map[string]bool{}
	for line := range strings.Lines(o.mustRun("export")) {
		var entry struct {
			Seq    uint64
			Writer events.Raw
			Events []loggedEvent
		}
		check(t, json.Unmarshal([]byte(line), &entry, json.MatchCaseInsensitiveNames(true)))
		for _, e := range entry.Events {
			if e.Type == events.TypeResumed && e.Data.Operation == "" {
				h.resumeAt = entry.Seq
			}
			if e.EffectID == "" {
				continue
			}
			invoice := invoiceOf(e.CausalID)
			if e.Type == events.TypePrepared {
				amounts[e.EffectID] = e.Data.Payload.Amount
			}
			if h.steps[invoice] == nil {
				h.steps[invoice] = &loggedStep{amount: amounts[e.EffectID], readAt: map[int64]uint64{}, claims: map[uint64]int64{}}
			}
			step := h.steps[invoice]
			step.apply(t, &e, entry.Seq)
			if e.Type != events.TypeDispatched {
				continue
			}
			writers[string(entry.Writer)], step.claims[entry.Seq] = true, amounts[e.EffectID]
			if step.isStopped || step.isRevoked || amounts[e.EffectID] != step.amount {
				t.Errorf("entry %d claims %d for invoice %d, want no such claim in a step that is %+v", entry.Seq, amounts[e.EffectID], invoice, *step)
			}
		}
	}
	h.writers = len(writers)
	return h
}

func (s *loggedStep) apply(t *testing.T, e *loggedEvent, seq uint64) {
	read := func(amount int64) {
		if s.readAt[amount] == 0 {
			s.readAt[amount] = seq
		}
	}
	switch retry := e.Data.Binding.Retry; {
	case retry != nil && retry.Replaces:
		s.amount, s.isStopped = e.Data.Payload.Amount, false
		read(s.amount)
	case retry != nil && retry.By == "":
		t.Errorf("the producer has retried %s, want only corrections from it", e.CausalID)
	case e.Type == events.TypeStepEnded && e.Data.Reason == string(events.ReasonSuperseded):
		s.isStopped = true
		read(e.Data.MaxCost["usd_cents"])
	case e.Data.Reason == string(events.ReasonRevoked):
		s.isRevoked = true
	}
}

// report logs the situations of the run, and fails the test if one of the wanted ones has not occurred.
func (c *tally) report(t *testing.T, wanted ...string) {
	t.Helper()
	for _, situation := range wanted {
		if c.count(situation) == 0 {
			t.Errorf("%q has not occurred, want it at least once", situation)
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, situation := range slices.Sorted(maps.Keys(c.counts)) {
		t.Logf("%5d %s", c.counts[situation], situation)
	}
}

// submitOriginal returns the only ID that an invoice's producer is given, or "" if ctx ends first.
func submitOriginal(ctx context.Context, t *testing.T, producer *client.Client, invoice int) events.EffectID {
	for ; ctx.Err() == nil; think(ctx, 200*time.Millisecond) {
		e, err := producer.Submit(ctx, payableOf(invoice, 0).toRequest(""))
		if err == nil {
			return e.EffectID
		}
		if refusal, ok := errors.AsType[*wire.Error](err); ok && refusal.Code.Status() < 500 {
			t.Errorf("submit invoice %d: %v, want an effect", invoice, err)
			break
		}
	}
	return ""
}

// queueRequest publishes a request until the queue has acknowledged it.
func queueRequest(ctx context.Context, producer *client.Client, r wire.SubmitRequest) {
	for ; ctx.Err() == nil; think(ctx, 200*time.Millisecond) {
		if _, err := producer.Queue(ctx, r); err == nil {
			return
		}
	}
}

// think is the time that a simulated user takes between two requests.
func think(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}
