//go:build system || soak

package servicetest

import (
	"cmp"
	"context"
	"encoding/json/v2"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// The invoices of a quarter come in six waves, of which the bank throttles 10 to 60%.
const (
	waveSize        = 150
	quarterInvoices = 6 * waveSize
	correctEvery    = 9
)

// A moment is when an invoice's producer notices its mistake.
type moment int

const (
	whileInFlight moment = iota
	afterThrottling
	duringIncident // the bank throttles the invoice until then
	afterAnswer
)

// A mistake is an invoice that is corrected.
type mistake struct {
	invoice int
	via     string
	moment  moment
	noticed chan struct{}
	notice  func()

	isSent, isFinished atomic.Bool
	wasRefused         atomic.Bool // a direct call was refused, and its answer reported no stop
}

// A quarter is a node, its producer, an operator and the bank.
type quarter struct {
	*office
	kill       func()
	flags      []string
	producer   *client.Client
	correctors map[string]corrector
	mistakes   map[int]*mistake
	revisions  map[int]*revision
	outbox     *outboxSetup
	isPaused   bool
	ctx        context.Context
	producing  sync.WaitGroup
}

// 900 invoices meet throttling, declines, lost responses, returns, a wrong URL, a full budget, a pause, a mistaken
// policy and kill -9. The producer corrects 100 with the first ID, and takes 60 through the [stories]. An operator
// does everything else.
func TestQuarterWithCorrections(t *testing.T) {
	tiertest.Soak(t)
	q := startQuarter(t)

	q.submitWave(1)
	eventually(t, "sends to the wrong URL", func() bool { return q.seen.count("bank: wrong URL") >= 5 })
	q.moveToVersion2()
	q.submitWave(budgetWave)
	q.exceedBudget()
	q.workUntilPaid(waveSize)

	q.submitWave(pauseWave)
	beforeResume := q.correctDuringPause(pauseWave * waveSize)
	q.workUntilPaid(2 * waveSize)

	q.submitWave(policyWave)
	q.applyMistakenPolicy(policyWave)
	q.workUntilPaid(3 * waveSize)

	q.submitWave(5)
	q.submitWave(6)
	q.kill()
	q.correctHeldInvoices(quarterInvoices)
	q.kill = q.serve(q.flags...)
	q.workUntilPaid(5 * waveSize)
	q.recordReturns()

	for _, m := range q.mistakes {
		q.workUntil(fmt.Sprint("the correction of invoice ", m.invoice, " to be decided"), func() bool { return m.isFinished.Load() && !q.isQueued(m.invoice) })
	}
	q.finish(quarterInvoices)
	q.outbox.awaitRows(0, "status <> 'done'")
	history := q.auditLog()
	for _, m := range beforeResume {
		if read := history.steps[m.invoice].readAt[payableOf(m.invoice, 1).Amount]; read > history.resumeAt {
			t.Errorf("the correction of invoice %d via %s was read in entry %d, want it before the resume in %d", m.invoice, m.via, read, history.resumeAt)
		}
	}
	for invoice := 1; invoice <= quarterInvoices; invoice++ {
		if r := q.revisions[invoice]; r != nil {
			q.judgeRevision(r, history.steps[invoice])
		} else {
			q.judge(invoice, history.steps[invoice])
		}
	}
	q.seen.report(t, "bank: 402", "bank: lost response", "bank: returned", "end: paid as corrected", "end: paid before its correction", "end: closed after declines",
		"office: retry, replace=true: ok", "office: settle as succeeded", "office: settle as no_effect",
		"printed: the way back", "printed: repeat after the pause", "printed: replace a step that is superseded", "printed: replace a step that is stopped",
		"go: applied", "python: applied", "typescript: applied", "go: too late", "python: too late", "typescript: too late")
}

func startQuarter(t *testing.T) *quarter {
	q := &quarter{mistakes: map[int]*mistake{}, revisions: map[int]*revision{}, outbox: newOutboxDatabase(t)}
	ways := []string{"go", "python", "typescript", "queue"}
	for n := 1; n*correctEvery <= quarterInvoices; n++ {
		m := &mistake{invoice: n * correctEvery, via: ways[n%len(ways)], moment: moment(n / len(ways) % 4), noticed: make(chan struct{})}
		m.notice = sync.OnceFunc(func() { close(m.noticed) })
		q.mistakes[m.invoice] = m
	}
	q.planRevisions()
	bank := startPayablesBank(t, tiertest.Seed(t), &tally{}, q.answer)
	// Only a step with a business key continues after the policy has denied its first request.
	keyed := editContract(t, fmt.Sprintf(payablesContract, 1, bank.url), "name: pay", "name: pay-keyed") + "unique: {key: 'invoice/${payload.invoice}'}\n"
	n, listen, api := newNode(t, nil, fmt.Sprintf(payablesContract, 1, bank.url+"/old"), keyed), freeAddress(), freeAddress()
	q.flags = []string{"--listen", listen, "--api", api}
	q.kill = n.serve(q.flags...)
	n.mustRun("task", "open", "bills", "--holder", "main/producer", "--expires", "24h", "--budget", "usd_cents=1000000000", "--budget", "effects=100000")
	n.mustRun("task", "open", "capped", "--holder", "main/producer", "--expires", "24h", "--budget", fmt.Sprint("usd_cents=", 8*firstAmount), "--budget", "effects=100000")
	q.outbox.startRelay("relay", "-data", n.dir)
	var issued struct {
		Token string `json:"token"`
	}
	check(t, json.Unmarshal([]byte(n.mustRun("user", "token", "producer", "--json")), &issued))
	users := &billing{testNode: n}
	q.office, q.producer = newOffice(n, users.connect("operator"), bank), users.connect("producer")
	q.correctors = map[string]corrector{"go": newGoCorrector(q.producer), "queue": newQueueCorrector(q.producer),
		"python":     startPythonCorrector(t, "http://"+api, issued.Token),
		"typescript": startTypeScriptCorrector(t, "nats://"+listen, filepath.Join(n.dir, "keys", "producer.nk"))}
	q.tasks, q.operations = append(q.tasks, "capped"), append(q.operations, "pay-keyed")
	q.ctx = t.Context()
	t.Cleanup(q.logUnpaidRevisions)
	t.Cleanup(q.producing.Wait)
	return q
}

func isAccountClosed(invoice int) bool { return invoice%100 == 50 }

// answer decides for the bank, and tells a producer when the moment of its correction has come.
func (q *quarter) answer(p payable, n int, random *rand.Rand) bankAnswer {
	a := bankAnswer{status: http.StatusOK, delay: time.Duration(random.IntN(50)) * time.Millisecond, isLost: random.IntN(100) < 2}
	switch wave := (p.Invoice-1)/waveSize + 1; {
	case random.IntN(10) < wave:
		a.status = http.StatusTooManyRequests
	case isAccountClosed(p.Invoice), random.IntN(100) < 4:
		a.status = http.StatusPaymentRequired
	}
	if r := q.revisions[p.Invoice]; r != nil {
		return r.adjust(a)
	}
	m := q.mistakes[p.Invoice]
	switch {
	case m == nil:
	case m.moment == duringIncident && !m.isSent.Load():
		a.status, a.isLost = http.StatusTooManyRequests, false
	case n > 1:
	case m.moment == whileInFlight:
		a.delay = time.Duration(500+random.IntN(5000)) * time.Millisecond // some outlast a library's call
		m.notice()
	case m.moment == afterThrottling:
		a.status = http.StatusTooManyRequests
		time.AfterFunc(300*time.Millisecond, m.notice)
	case m.moment == afterAnswer:
		time.AfterFunc(time.Duration(random.IntN(3000))*time.Millisecond, m.notice)
	}
	return a
}

// submitWave submits the invoices of a wave, every second one through the queue, and waits until all have an effect.
func (q *quarter) submitWave(wave int) {
	q.beginStories(wave)
	var lastQueued int
	for invoice := (wave-1)*waveSize + 1; invoice <= wave*waveSize; invoice++ {
		m := q.mistakes[invoice]
		switch {
		case invoice == pausedInvoice, q.revisions[invoice] != nil:
		case m != nil:
			first := submitOriginal(q.ctx, q.t, q.producer, invoice)
			q.producing.Go(func() { q.correct(m, first) })
		case invoice%2 == 0:
			submitOriginal(q.ctx, q.t, q.producer, invoice)
		default:
			queueRequest(q.ctx, q.producer, payableOf(invoice, 0).toRequest(""))
			lastQueued = invoice
		}
	}
	eventually(q.t, "the queue to be decided", func() bool { return !q.isQueued(lastQueued) })
}

// isQueued reports whether a request for an invoice may still be in the queue.
func (q *quarter) isQueued(invoice int) bool {
	e, err := q.producer.Get(q.ctx, wire.GetRequest{RunID: "run", CausalID: events.CausalID(strconv.Itoa(invoice))})
	if err != nil {
		return true
	}
	return e.Request != nil && e.Request.State == wire.RequestQueued
}

// correct repeats a correction until it is queued or applied, or has come too late.
func (q *quarter) correct(m *mistake, first events.EffectID) {
	defer m.isFinished.Store(true)
	select {
	case <-m.noticed:
	case <-q.ctx.Done():
	}
	correction, isCounted := payableOf(m.invoice, 1), map[string]bool{}
	for ; q.ctx.Err() == nil; think(q.ctx, time.Second) {
		a := q.correctors[m.via](q.ctx, correction, first)
		m.isSent.Store(true)
		a.checkClaims(q.t, q.bank, correction)
		if !isCounted[a.describe()] {
			isCounted[a.describe()] = true
			q.seen.add(m.via + ": " + a.describe())
		}
		if a.isApplied() || a.isStop() || a.Kind == "queued" || a.Kind == "failure" {
			return
		}
		if a.Kind == "refused" {
			m.wasRefused.Store(true)
		}
	}
}

// correctHeldInvoices starts and returns the corrections up to an invoice that have waited for an incident.
func (q *quarter) correctHeldInvoices(last int) (started []*mistake) {
	for _, m := range q.mistakes {
		if m.invoice <= last && m.moment == duringIncident && !m.isSent.Load() {
			m.notice()
			started = append(started, m)
		}
	}
	return started
}

func (q *quarter) awaitFirstAnswers(started []*mistake) {
	for _, m := range started {
		eventually(q.t, "the first answer to a correction", m.isSent.Load)
	}
}

func (q *quarter) workUntilPaid(invoices int) {
	q.workUntil(fmt.Sprint(invoices, " payments"), func() bool { return len(q.bank.statement()) >= invoices })
}

// moveToVersion2 fixes the URL, and reissues the waiting attempts whose verdict offers the new version.
func (q *quarter) moveToVersion2() {
	writeFile(q.t, filepath.Join(q.dir, "operations"), "0.yaml", fmt.Sprintf(payablesContract, 2, q.bank.url))
	q.mustRun("policy", "apply")
	effects, _ := q.list(wire.EffectFilter{RunID: "run"})
	for _, e := range effects {
		if remedy := e.Verdict.Remedy(wire.EffectRetry, true); remedy != nil && remedy.Version == 2 {
			q.retry(&e, remedy)
		}
	}
}

// exceedBudget raises a full budget only after the stories have met it.
func (q *quarter) exceedBudget() {
	q.continueStories(budgetWave)
	q.workOneRound()
	q.mustRun("task", "amend", "capped", "--budget", "usd_cents=1000000000")
	q.finishStories(budgetWave)
}

// pausedInvoice is an ordinary request that waits in the queue, ahead of the corrections.
const pausedInvoice = pauseWave*waveSize - 1

// correctDuringPause returns the corrections that were sent before the pause was lifted.
func (q *quarter) correctDuringPause(last int) []*mistake {
	q.mustRun("pause", "--reason", "finance checks the amounts")
	queueRequest(q.ctx, q.producer, payableOf(pausedInvoice, 0).toRequest(""))
	started := q.correctHeldInvoices(last)
	q.awaitFirstAnswers(started)
	q.isPaused = true
	q.continueStories(pauseWave)
	q.isPaused = false
	q.mustRun("resume")
	q.finishStories(pauseWave)
	return started
}

// applyMistakenPolicy forbids a wave's payments until that has ended some.
func (q *quarter) applyMistakenPolicy(wave int) {
	policy := string(must(os.ReadFile(filepath.Join(q.dir, "policy.cedar")))(q.t))
	writeFile(q.t, q.dir, "policy.cedar", policy+fmt.Sprintf(
		`forbid (principal, action == Action::"commit", resource) when { context.payload.invoice > %d };`, (wave-1)*waveSize))
	q.mustRun("policy", "apply")
	q.awaitFirstAnswers(q.correctHeldInvoices(wave * waveSize))
	var ended []wire.Effect
	q.workUntil("the policy to end a payment", func() bool {
		ended, _ = q.list(wire.EffectFilter{Reason: events.ReasonPolicyDenied})
		return len(ended) > 0
	})
	for range ended {
		q.seen.add("ledger: ended by the mistaken policy")
	}
	q.continueStories(wave)
	writeFile(q.t, q.dir, "policy.cedar", policy)
	q.mustRun("policy", "apply")
	q.finishStories(wave)
}

// recordReturns lets the bank return some payments that the ledger has as done, and records that.
func (q *quarter) recordReturns() {
	for invoice := 3; invoice <= quarterInvoices; invoice += 48 {
		e, err := q.operator.Get(q.ctx, wire.GetRequest{RunID: "run", CausalID: events.CausalID(strconv.Itoa(invoice))})
		if err != nil || e.Fate != wire.FateDone {
			continue
		}
		q.bank.returnPayment(invoice)
		q.mustRun("correct", string(cmp.Or(e.LatestAttempt, e.EffectID)), "--cost", "usd_cents=0", "--release-key", "--source", "statement", "--reference", "returned", "--yes")
	}
}

// judge compares an invoice's end with the bank's record, and with what the operator was told.
func (q *quarter) judge(invoice int, logged *loggedStep) {
	original, corrected, paid := payableOf(invoice, 0).Amount, payableOf(invoice, 1).Amount, q.bank.statement()[invoice]
	isCorrected, report := q.mistakes[invoice] != nil, q.reported[invoice]
	hasBothAmounts := report.Requested["usd_cents"] == original && report.Corrected["usd_cents"] == corrected
	switch {
	case isCorrected && logged.readAt[corrected] == 0:
		q.t.Errorf("the log lacks the correction of invoice %d, want a replacement or a stop", invoice)
	case paid != 0 && q.closed[invoice]:
		q.t.Errorf("invoice %d was paid, want no payment after its revocation", invoice)
	case paid == 0 && len(q.declines[invoice]) >= mostDeclines:
		q.seen.add("end: closed after declines")
	case !isCorrected && paid == original:
		q.seen.add("end: paid as requested")
	case isCorrected && paid == corrected:
		q.seen.add("end: paid as corrected")
	case !isCorrected || !hasBothAmounts:
		q.t.Errorf("invoice %d was paid with %d and reported as %+v, want the last amount that was requested, or a report with both", invoice, paid, report)
	case paid == original && q.mistakes[invoice].wasRefused.Load():
		q.seen.add("end: paid between a refused correction and its repeat")
	case paid == original:
		q.seen.add("end: paid before its correction")
	default:
		q.seen.add("end: stopped, reported and closed")
	}
}
