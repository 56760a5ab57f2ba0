package worldsim

import (
	"fmt"
	"slices"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file holds the runs in which the operation has `kind: caller`, and checks invariants X21 and X22.

var (
	calledByAnother       = expect("a function ran again for another producer")
	calledAfterOperator   = expect("a function ran again after an operator had freed its key")
	calledAfterCollection = expect("a function ran after its key had been collected")
	calledAfterApproval   = expect("a function ran after an approval")
	claimFused            = expect("a call was claimed in its admission's entry")
	claimSeparate         = expect("the first attempt of a call was claimed in a later entry")
	callReported          = expect("an unpaid key needed attention")
)

// A callKey is the key under which programs pay an invoice. Its attempts can have different producers and
// tasks, so each has a [step] of its own. The service then ignores their idempotency key, as many do.
type callKey struct {
	name     string
	invoice  *invoice
	attempts []*effect
}

// A callRecord is what became of the function of one attempt.
type callRecord struct {
	claim           *departure
	winner          *program
	hasStarted      bool
	isRunning       bool
	reportedNothing bool
}

var callActions = []action{
	{run: (*world).callNewKey, weight: 20},
	{run: (*world).callKnownKey, weight: 40},
	{run: (*world).review, weight: 14},
	{run: (*world).query, weight: 5},
	{run: (*world).settleByHand, weight: 6},
	{run: (*world).correctByHand, weight: 3},
	{run: (*world).acknowledge, weight: 1},
	{run: (*world).revokeCall, weight: 1},
	{run: (*world).reopenCall, weight: 3},
	{run: (*world).pause, weight: 1},
	{run: (*world).resumeOperation, weight: 1},
	{run: (*world).openTask, weight: 2},
	{run: onOpenTask((*world).amendLimits), weight: 1},
	{run: (*world).addVersion, weight: 1},
	{run: (*world).retireVersion, weight: 1},
	{run: (*world).changePolicy, weight: 2},
	{run: (*world).replaceUser, weight: 1},
	{run: (*world).toggleToken, weight: 1},
	{run: (*world).restart, weight: 3},
	{run: (*world).recoverStore, weight: 1},
	{run: (*world).closeForAMonth, weight: 1},
}

// runCalls is the plot of a run with calls. The service keeps its promises, so that the programs' reports are true.
func (w *world) runCalls() {
	w.traits = w.randomTraits()
	t := &w.traits
	t.contract.isByCaller, t.contract.holdAfter, t.isUpgraded, t.taskLife, t.jobTime = true, 0, false, 365*24*time.Hour, 20*time.Second
	t.faults[chargeDespiteError], t.faults[surcharge], t.faults[rateLimit] = 0, 0, max(t.faults[rateLimit], 0.25)
	t.faults[webhookLost], t.faults[serverError] = pick(w, 0.1, 0.9, 0.9), max(t.faults[serverError], 0.2)
	t.faults[responseDelayed] = max(t.faults[responseDelayed], 0.1)
	w.found()
	var urn []action
	for _, a := range callActions {
		urn = append(urn, slices.Repeat([]action{a}, a.weight)...)
	}
	for range t.actions {
		pick(w, urn...).run(w)
		w.pass(w.upTo(t.pace))
	}
	w.stopFaults()
	w.pass(t.contract.lifetime() + patience)
	w.checkKeysAreReported()
	w.repairBooks()
	w.finishKeys()
	w.repairBooks()
	w.checkTotals()
}

func (w *world) newKey(inv *invoice) *callKey {
	k := &callKey{name: fmt.Sprint("key-", len(w.keys)+1), invoice: inv}
	if len(w.keys) > 0 && w.chance(0.1) { // it looks like an attempt of the key before
		k.name = w.keys[len(w.keys)-1].name + "#2"
	}
	w.keys = append(w.keys, k)
	return k
}

// addCall adds the attempt e to its key, and returns its step.
func (w *world) addCall(e *effect, ev *events.Event) *step {
	k := filter(w.keys, func(k *callKey) bool { return k.name == wire.KeyOfStep(ev.CausalID) })[0]
	producer := filter(w.staff(events.RoleProducer), func(p *person) bool { return p.actor() == ev.Actor })[0]
	s := w.newStep(producer, filter(w.tasks, func(t *task) bool { return t.id == ev.TaskID })[0], k.invoice)
	*s.request.CausalID = ev.CausalID
	if len(k.attempts) > 0 {
		s.origin = k.latest().step.origin
	}
	k.attempts = append(k.attempts, e)
	return s
}

func (k *callKey) latest() *effect  { return k.attempts[len(k.attempts)-1] }
func (k *callKey) isAccepted() bool { return len(k.attempts) > 0 }

func (w *world) revokeCall() {
	if k := pickRecent(w, w.keys, (*callKey).isAccepted); k != nil {
		w.stopStep(w.operator(), wire.PermitRevoke, k.latest().step)
	}
}

// closeForAMonth stops the node until the ended calls can be collected.
func (w *world) closeForAMonth() { w.switchOffFor(31 * day) }

// switchOffFor stops the node for a long time, and then collects.
func (w *world) switchOffFor(d time.Duration) {
	w.tell("the node is off for %d days", d/day)
	w.node.stop()
	w.catchUp()
	time.Sleep(d)
	w.startNode(w.node.ledger.State().Branch(), func() { w.openLedger(w.node.ledger.State().Head().Fingerprint, false) })
	w.collect()
}

// checkGrant checks every reply that has a grant, also if it is then lost (invariant X21).
func (w *world) checkGrant(p *program, e *effect) {
	switch {
	case p.won != nil && p.won != e:
		w.violate("X21", "one secret has won %v and %v, want at most one attempt", p.won, e)
	case e.call.winner != nil && e.call.winner != p:
		w.violate("X21", "%v is granted to two programs, want one", e)
	case e.step.producer.name != p.producer.name, !slices.Contains(p.key.attempts, e):
		w.violate("X21", "%v is granted to %s for %s, want its own producer and key", e, p.producer.name, p.key.name)
	}
	p.won, e.call.winner = e, p
	if record := w.node.ledger.State().Effect(e.id); record != nil {
		isFirst, isFused := record.Prepared.Binding.Retry == nil, record.Claim.Position.Seq == record.Admission.Position.Seq
		w.countIf(isFused, claimFused)
		w.countIf(isFirst && !isFused, claimSeparate)
		if isFused && !isFirst {
			w.violate("X21", "%v is claimed in its admission's entry, want that only for a first attempt", e)
		}
	}
}

// checkStart checks that the function of e may start (invariant X21). The ledger has to believe a
// program ("Calls" in specification section 5), and an operator ("Operator settlement" in
// specification section 9).
func (w *world) checkStart(k *callKey, e *effect) {
	w.tell("the function of %v starts", e)
	w.countIf(len(e.signatures) > 0, calledAfterApproval)
	for _, earlier := range k.attempts {
		w.countIf(w.isCollected(earlier), calledAfterCollection)
		wasDeclined := len(earlier.step.charges) > 0 && earlier.taken() == 0
		switch {
		case earlier == e && e.isStoppedInFlight: // the operator was told that it is too late
		case earlier.step.isStopped:
			w.violate("X21", "%v starts although a person has stopped %v", e, earlier)
		case !earlier.call.hasStarted:
		case earlier.call.isRunning:
			w.violate("X21", "%v starts while the function of %v is running", e, earlier)
		case earlier.call.reportedNothing, wasDeclined:
			w.countIf(earlier.step.producer != e.step.producer, calledByAnother)
		case earlier.isWrittenOff:
			w.count(calledAfterOperator)
		default:
			w.violate("X21", "%v starts, although nobody has stated that %v did nothing", e, earlier)
		}
	}
}

// checkKeysAreReported checks that every unpaid key was refused, or needs attention (invariant X22).
func (w *world) checkKeysAreReported() {
	isReported := map[*invoice]bool{}
	for _, r := range w.readAttention() {
		for _, v := range r.effects {
			isReported[w.byID[v.EffectID].step.invoice] = true
		}
	}
	for _, k := range filter(w.keys, (*callKey).isAccepted) {
		isCovered := slices.ContainsFunc(w.steps, func(s *step) bool { return s.invoice == k.invoice && w.covers(s) })
		switch {
		case isCovered, !w.isOwed(k.latest().step):
		case isReported[k.invoice]:
			w.count(callReported)
		default:
			w.violate("X22", "%s is not paid, underway or refused, want it to need attention: %s", k.name, w.fateOf(k.latest().step))
		}
	}
}

// finishKeys calls with every key once more, which must pay those that only bad luck has stopped (invariant X22).
func (w *world) finishKeys() {
	w.openTask()
	for _, k := range w.keys {
		hasRival := slices.ContainsFunc(w.keys, func(other *callKey) bool { return other != k && other.invoice == k.invoice })
		// A call cannot continue these keys ("Calls" in specification section 5).
		needsPerson := slices.ContainsFunc(k.attempts, func(e *effect) bool {
			isBookedAsDone := e.booked > 0 || e.outcome == events.OutcomeSucceeded || e.outcome == events.OutcomePartial
			isFinal := isBookedAsDone && w.isCollected(e)
			return e.step.isStopped || e.prepared < w.rules.gapDeclared || e.isRevised || e.hasUnapplied || isFinal
		})
		if len(k.attempts) > 6 { // the next attempt's delay can outlast its permit, so the program waits first
			w.pass(min(time.Second<<min(len(k.attempts), 20), 30*time.Minute))
		}
		w.call(k)
		if w.drain(); !hasRival && !needsPerson && !w.isInvoicePaid(k.invoice) {
			w.violate("X22", "%s is unpaid after another call, want it paid", k.name)
		}
	}
}
