//go:build system || soak

package servicetest

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file has the quarter's producers that use commands, and know only what those print.

// The channels. Each is also the name of its run.
const (
	viaCommand = "command"
	viaSheet   = "spreadsheet"
	viaQueue   = "queue"  // a correction names the first ID
	viaOutbox  = "outbox" // a row is corrected with a command
)

// The waves in which the stories take place.
const (
	budgetWave = 2
	pauseWave  = 3
	policyWave = 4
)

// The amounts of the stories.
const (
	firstAmount  = 50_000
	secondAmount = 40_000
	thirdAmount  = 30_000
	hugeAmount   = 3_000_000 // more than the whole budget of the task "capped"
)

// A story is the amounts that a producer requests for one invoice, before and during the incident of a wave.
type story struct {
	name            string
	wave            int
	before, during  []int64
	task, operation string
	sign            string // must be printed, as proof that the story has met its obstacle
}

var stories = []story{
	{name: "corrected twice", wave: budgetWave, before: []int64{firstAmount}, during: []int64{secondAmount, thirdAmount}},
	{name: "corrected back", wave: budgetWave, before: []int64{firstAmount}, during: []int64{secondAmount, firstAmount}, sign: "never goes back"},
	{name: "mistyped and corrected back", wave: budgetWave, before: []int64{firstAmount}, during: []int64{0, firstAmount}, sign: "input_schema_violation"},
	{name: "corrected over the budget", wave: budgetWave, before: []int64{firstAmount}, during: []int64{hugeAmount}, task: "capped", sign: "budget_exceeded"},
	{name: "requested over the budget", wave: budgetWave, during: []int64{hugeAmount}, task: "capped", sign: "budget_exceeded"},
	{name: "requested in a pause", wave: pauseWave, during: []int64{firstAmount}},
	{name: "corrected twice in a pause", wave: pauseWave, before: []int64{firstAmount}, during: []int64{secondAmount, thirdAmount}},
	{name: "corrected back in a pause", wave: pauseWave, before: []int64{firstAmount}, during: []int64{secondAmount, firstAmount}},
	{name: "corrected against the policy", wave: policyWave, before: []int64{firstAmount}, during: []int64{secondAmount}, sign: "policy_denied"},
	{name: "requested against the policy", wave: policyWave, during: []int64{firstAmount}, operation: "pay-keyed", sign: "policy_denied"},
	{name: "denied and corrected", wave: policyWave, during: []int64{firstAmount, secondAmount}, operation: "pay-keyed", sign: "policy_denied"},
}

// A revision is an invoice that goes through a story.
type revision struct {
	*story
	invoice int
	via     string
	isRace  bool // the bank may pay during the story, and not only after it

	isPayable   atomic.Bool
	wasDeclined bool // guarded by the bank
	requests    []requestedAmount
	transcript  string
}

// A requestedAmount may be claimed by the entries between its submission and the answer to the next request.
type requestedAmount struct {
	amount                 int64
	validAfter, validUntil uint64
}

func (r *revision) wanted() int64     { return r.requests[len(r.requests)-1].amount }
func (r *revision) situation() string { return r.via + ": " + r.name }

func (r *revision) stepFlags() []string {
	return []string{"--run-id", r.via, "--step", strconv.Itoa(r.invoice)}
}

// adjust throttles the invoice until it is payable, and keeps declines from closing it.
func (r *revision) adjust(a bankAnswer) bankAnswer {
	switch {
	case !r.isPayable.Load():
		a.status, a.isLost = http.StatusTooManyRequests, false
	case a.status != http.StatusPaymentRequired:
	case r.wasDeclined, r.operation != "":
		a.status = http.StatusTooManyRequests
	default:
		r.wasDeclined = true
	}
	return a
}

// planRevisions gives each story an invoice in each channel, and another if the bank can overtake its corrections.
func (q *quarter) planRevisions() {
	add := func(s *story, via string, isRace bool) {
		invoice := (s.wave-1)*waveSize + 1
		for q.mistakes[invoice] != nil || q.revisions[invoice] != nil || isAccountClosed(invoice) {
			invoice++
		}
		q.revisions[invoice] = &revision{story: s, invoice: invoice, via: via, isRace: isRace}
	}
	for _, s := range stories {
		for _, via := range []string{viaCommand, viaSheet, viaQueue, viaOutbox} {
			add(&s, via, false)
			if s.wave == budgetWave && s.before != nil {
				add(&s, via, true)
			}
		}
	}
}

func (q *quarter) revisionsOf(wave int) (all []*revision) {
	for invoice := (wave-1)*waveSize + 1; invoice <= wave*waveSize; invoice++ {
		if r := q.revisions[invoice]; r != nil {
			all = append(all, r)
		}
	}
	return all
}

func (q *quarter) beginStories(wave int) {
	for _, r := range q.revisionsOf(wave) {
		for _, amount := range r.before {
			q.request(r, amount)
		}
	}
}

func (q *quarter) continueStories(wave int) {
	for _, r := range q.revisionsOf(wave) {
		r.isPayable.Store(r.isRace)
		for _, amount := range r.during {
			q.request(r, amount)
			if r.isRace {
				q.workOneRound()
			}
		}
	}
}

// finishStories first gives the operator and the bank the chance to pay an old amount.
func (q *quarter) finishStories(wave int) {
	for _, r := range q.revisionsOf(wave) {
		r.isPayable.Store(true)
	}
	q.workOneRound()
	q.workUntil("the revised invoices to be paid", func() bool {
		paid, isFinished := q.bank.statement(), true
		for _, r := range q.revisionsOf(wave) {
			if paid[r.invoice] == 0 {
				isFinished = false
				q.followAdvice(r)
			}
		}
		return isFinished
	})
}

// request asks for an amount, and records the entry after which the previous one must not be claimed.
func (q *quarter) request(r *revision, amount int64) {
	first, _ := q.lookUp(r)
	previous := len(r.requests) - 1
	r.requests = append(r.requests, requestedAmount{amount, first.Position.Seq, math.MaxUint64})
	isQueued := r.via == viaQueue
	switch {
	case previous < 0 && r.via == viaOutbox:
		isQueued = true
		q.outbox.query(fmt.Sprintf("insert into outbox (step, task, operation, payload) values ('%d', '%s', '%s', '%s')",
			r.invoice, cmp.Or(r.task, "bills"), cmp.Or(r.operation, "pay"), events.CanonicalOf(payable{r.invoice, amount})))
		q.outbox.awaitRows(0, "status in ('new', 'sending')")
	case previous < 0:
		q.submitWanted(r)
	case isQueued:
		q.submitWanted(r, "--replaces", string(first.EffectID))
	default:
		q.submitWanted(r, "--replace")
	}
	if isQueued && !q.isPaused { // a pause claims nothing, and its end must read the queue first
		eventually(q.t, "a queued request to be decided", func() bool { return q.hasLeftQueue(r) })
		if r.sign != "" {
			q.show(r)
		}
	}
	if previous >= 0 {
		first, _ = q.lookUp(r)
		r.requests[previous].validUntil = first.Position.Seq
	}
}

// hasLeftQueue reports whether every queued request for the step is decided. Once a step has an effect,
// only a get with `wait` looks at the queue.
func (q *quarter) hasLeftQueue(r *revision) bool {
	effect, err := q.producer.Get(q.ctx, wire.GetRequest{RunID: events.RunID(r.via), CausalID: events.CausalID(strconv.Itoa(r.invoice)),
		Wait: wire.WaitAdmitted, TimeoutMS: 1})
	request := effect.Request
	if refusal, ok := errors.AsType[*wire.Error](err); ok && refusal.Effect != nil {
		request, err = refusal.Effect.Request, nil
	} else if ok && (refusal.Code == wire.UnknownEffect || refusal.Request != nil) {
		request, err = refusal.Request, nil
	}
	check(q.t, err)
	return request == nil || request.State != wire.RequestQueued
}

// lookUp returns the step's first attempt, if it has one, and reports whether the reply shows no queued request.
func (q *quarter) lookUp(r *revision) (first wire.Effect, isDecided bool) {
	first, err := q.producer.Get(q.ctx, wire.GetRequest{RunID: events.RunID(r.via), CausalID: events.CausalID(strconv.Itoa(r.invoice))})
	request := first.Request
	if refusal, ok := errors.AsType[*wire.Error](err); ok && refusal.Code == wire.UnknownEffect {
		request, err = refusal.Request, nil
	}
	check(q.t, err)
	return first, request == nil || request.State != wire.RequestQueued
}

// submitWanted submits the latest amount. If the output has another command for that amount, it runs that too.
func (q *quarter) submitWanted(r *revision, flags ...string) {
	args := append([]string{"submit", "--task", cmp.Or(r.task, "bills"), "--operation", cmp.Or(r.operation, "pay")}, flags...)
	step := append(r.stepFlags(), string(events.CanonicalOf(payable{r.invoice, r.wanted()})))
	switch r.via {
	case viaSheet:
		args = append(args, "--from", q.writeSheet(r.story), "--run-id", r.via, "--step-column", "invoice", "--money", "amount=USD", "--yes", "--wait=none")
	case viaQueue:
		args = append(append(args, "--queue"), step...)
	default:
		args = append(append(args, "--wait=none"), step...)
	}
	output := q.runFor(r, args...)
	if flags == nil && strings.Contains(output, "if the row is a correction, run the command again with --replace") {
		output = q.runFor(r, append(args, "--replace")...)
	}
	if strings.Contains(output, "--replace --revert") {
		output = q.runFor(r, append(args, "--replace", "--revert")...)
	}
	wayBack := regexp.MustCompile("run: effectd (submit " + strings.Join(r.stepFlags(), " ") + " --replaces .*?}')")
	if m := wayBack.FindStringSubmatch(output); m != nil {
		q.runFor(r, strings.Fields(strings.ReplaceAll(m[1], "'", ""))...)
		q.seen.add("printed: the way back")
	}
}

func (q *quarter) writeSheet(s *story) (path string) {
	rows := []string{"invoice,amount\n"}
	for _, r := range q.revisionsOf(s.wave) {
		if r.story == s && r.via == viaSheet && r.requests != nil {
			rows = append(rows, fmt.Sprintf("%d,%d.00\n", r.invoice, r.wanted()/100))
		}
	}
	return writeFile(q.t, q.outbox.dir, "invoices.csv", strings.Join(rows, ""))
}

// runFor runs a command, which may be refused, and returns its output.
func (q *quarter) runFor(r *revision, args ...string) string {
	result := q.run(args...)
	r.transcript += fmt.Sprintf("$ effectd %s\n%s%s", strings.Join(args, " "), result.stdout, result.stderr)
	return result.stdout + result.stderr
}

func (q *quarter) show(r *revision) string {
	return q.runFor(r, append([]string{"get", "--as", "producer"}, r.stepFlags()...)...)
}

// followAdvice continues a step that waits for its producer.
func (q *quarter) followAdvice(r *revision) {
	switch first, isDecided := q.lookUp(r); {
	case !isDecided:
	case first.EffectID == "" && strings.Contains(r.transcript, "paused"):
		q.submitWanted(r)
		q.seen.add("printed: repeat after the pause")
	case first.Advice == wire.AdviceRepeat && strings.Contains(q.show(r), "submit the same request"):
		q.submitWanted(r)
	case first.Fate != wire.FateSuperseded && first.Fate != wire.FateStopped:
	case strings.Contains(q.show(r), "submit the request again with --replace"):
		q.submitWanted(r, "--replace")
		q.seen.add("printed: replace a step that is " + string(first.Fate))
	default:
		q.t.Fatalf("invoice %d is %s, want a printed way to finish it", r.invoice, first.Fate)
	}
}

// judgeRevision compares the log's claims and the bank's record with the producer's own list of requests.
func (q *quarter) judgeRevision(r *revision, logged *loggedStep) {
	fail := func(format string, args ...any) {
		q.t.Errorf("invoice %d (%s) %s\n%s", r.invoice, r.situation(), fmt.Sprintf(format, args...), r.transcript)
	}
	for seq, amount := range logged.claims {
		if !slices.ContainsFunc(r.requests, func(a requestedAmount) bool { return a.amount == amount && a.validAfter < seq && seq <= a.validUntil }) {
			fail("was claimed with %d in entry %d, want one of %+v", amount, seq, r.requests)
		}
	}
	paid, report := q.bank.statement()[r.invoice], q.reported[r.invoice]
	switch {
	case r.isRace && paid == r.wanted():
		q.seen.add("race: paid as last requested")
	case r.isRace && report.Requested["usd_cents"] == paid && report.Corrected["usd_cents"] == r.wanted():
		q.seen.add("race: too late, and reported with both amounts")
	case r.isRace && strings.Contains(r.transcript, "if these values are right, pay or recover the difference"):
		q.seen.add("race: too late to go back, as printed")
	case paid != r.wanted():
		fail("was paid with %d and reported as %+v, want %d", paid, report, r.wanted())
	case !strings.Contains(r.transcript, r.sign):
		fail("has not met its obstacle, want %q in the output", r.sign)
	default:
		q.seen.add(r.situation())
	}
}

func (q *quarter) logUnpaidRevisions() {
	for invoice, r := range q.revisions {
		if r.requests != nil && q.bank.statement()[invoice] == 0 {
			q.t.Logf("invoice %d (%s) is unpaid:\n%.8000s", invoice, r.situation(), r.transcript)
		}
	}
}
