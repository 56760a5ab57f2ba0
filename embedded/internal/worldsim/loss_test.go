package worldsim

import (
	"slices"
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file holds the runs in which many requests are lost or booked late, and checks invariants X25
// and X26.

var (
	bookedLate          = expect("the service booked a request after the end of its send")
	keyForgotten        = expect("a query missed a charge whose key the service had forgotten")
	queriedEarly        = expect("a query missed a request that the service had yet to book")
	earlierDeclineFound = expect("a query found an earlier attempt's decline while a request had yet to be booked")
	retriedAfterAbsence = expect("the node retried after an absence")
	retriedAfterFinding = expect("the node retried after a query had found a decline")
	absentAfterFailover = expect("an absence counted after a failed leader had come back")
	absentFiveTimes     = expect("the node gave up after five attempts that followed an absence")
	absentReported      = expect("a step needed attention as proven absent")
	lostRequestPaid     = expect("a lost request was paid without a person after the faults had stopped")
)

// The limits that the manual states.
const (
	maxAbsentAttempts = 5
	maxAutoQueries    = 4
	// autoQueriesTake exceeds the time from the end of the window to the last automatic query.
	autoQueriesTake = 37 * time.Minute
)

// A lossRecord tracks the sends and queries of an attempt whose request may have been lost.
type lossRecord struct {
	sends       []*connection
	backlogged  int       // the number of its requests that the service has yet to book
	queriedAt   time.Time // the start of its latest query
	spooledAt   time.Time // when a node that came back reported its result, if one did
	awaitedHost *host     // the host that failed during its send, until that starts again
	stalledNode *node     // the incarnation that did not report its send in time, if any
	keyExpires  time.Time // its claim's idempotency_until, if any
	autoQueries int       // the number that began before the faults stopped
	isAbsent    bool      // a query that found nothing has settled it
	isDeclined  bool      // a query that found a decline has settled it
	isOrphaned  bool      // its node failed during the send, and another took over
}

// lossActions are added to the runs with lost requests.
var lossActions = []action{
	{(*world).payAndQuery, 50, everyTheme},
	{(*world).queryImpatiently, 30, everyTheme},
	{(*world).queryAfterRetention, 15, everyTheme},
	{func(w *world) { w.payCutOffInvoice() }, 10, everyTheme},
	{(*world).exhaustRetries, 12, everyTheme},
	{(*world).failOver, 6, everyTheme},
	{(*world).awaitWindow, 25, everyTheme},
}

// runLosses is [world.runSends] with other services, and the operation files that describe them.
func (w *world) runLosses() {
	w.chooseTraits(w.random.Uint64())
	t, c := &w.traits, &w.traits.contract
	t.hasLosses, t.actions = true, min(t.actions, 40)
	t.faults[requestLost], t.faults[responseLost] = pick(w, 0.1, 0.3), pick(w, 0.1, 0.3)
	t.faults[webhookLost] = pick(w, 0.1, 0.9, 1) // a webhook would settle most payments before any query
	t.faults[connectionRefused], t.faults[slowJob] = min(t.faults[connectionRefused], 0.1), max(t.faults[slowJob], 0.1)
	if w.chance(0.7) { // a broken promise excuses a second payment
		t.faults[chargeDespiteError], t.faults[surcharge] = 0, 0
	}
	t.service.lateness = pick(w, 0, settlingWindow, 10*time.Second, 10*time.Second, 30*time.Second)
	if t.service.lateness > 0 {
		t.service.backlog = pick(w, 0.3, 0.6)
	}
	c.isAutomatic, c.keepsTrying, c.listsCharges = w.chance(0.75), w.chance(0.75), w.chance(0.4)
	c.keyRetention, c.omitsResubmission = pick(w, 0, 0, 0, 100*time.Second, 3*time.Minute, 3*time.Minute, day), w.chance(0.4)
	t.service.forgetsCharges = c.keyRetention > 0 && w.chance(0.8)
	c.declines = pick(w, failedDeclines, failedDeclines, finalDeclines, temporaryDeclines, temporaryDeclines)
	if c.declines != failedDeclines {
		t.faults[decline] = 0.5
	}
	if c.declines == finalDeclines { // the rule would be untrue if a resubmission could still pay
		c.omitsResubmission = true
	}
	if w.chance(0.75) {
		c.expires, t.taskLife = pick(w, 10*time.Minute, day), day
	}
	t.service.cache, w.service.cached = pick(w, noCache, noCache, obedientCache, stubbornCache), map[events.IdempotencyKey]cachedResponse{}
	w.tell("the service has %+v, and the operation %+v", t.service, *c)
	w.runSends()
}

// queryImpatiently queries an unknown effect at once, and perhaps more often than it has attempts.
func (w *world) queryImpatiently() {
	e := pickRecent(w, w.effects, w.isIn(wire.StateUnknown))
	if e == nil {
		return
	}
	for i := range pick(w, 1, 1, 3, 10) {
		w.queryAfter(time.Duration(i)*350*time.Millisecond, e)
	}
}

func (w *world) queryAfter(delay time.Duration, e *effect) {
	w.after(max(delay, 0), func() {
		if w.isUnresolved(e) && !w.isCalm {
			w.reconcile(e, events.MethodQuery)
		}
	})
}

// payAndQuery requests some payments, and queries those that become unknown, as the hints suggest.
func (w *world) payAndQuery() {
	w.payNewInvoices()
	w.pass(w.upTo(time.Second))
	if w.chance(0.7) {
		w.review()
	}
	w.pass(sendTimeout + w.upTo(2*time.Second))
	w.queryAll()
}

func (w *world) payNewInvoices() {
	for range 3 {
		w.startStep(w.newInvoice())
	}
}

func (w *world) queryAll() {
	for _, e := range filter(w.effects, w.isUnresolved) {
		w.reconcile(e, events.MethodQuery)
	}
}

// queryAfterRetention queries when the service may have forgotten the keys.
func (w *world) queryAfterRetention() {
	if retention := w.traits.contract.keyRetention; w.traits.service.forgetsCharges && retention < time.Hour {
		w.payNewInvoices()
		w.pass(retention + w.upTo(10*time.Second) - 3*time.Second)
		w.queryAll()
	}
}

// payCutOffInvoice requests a payment whose requests are all lost.
func (w *world) payCutOffInvoice() *step {
	s := w.startStep(w.newInvoice())
	s.isCutOff = true
	return s
}

// awaitWindow lets enough time pass for an absence to count.
func (w *world) awaitWindow() { w.pass(sendTimeout + w.rules.newest().query.window + 2*reconcileEvery) }

// exhaustRetries loses the requests of one payment, and nothing else, until the node gives up.
func (w *world) exhaustRetries() {
	faults := w.traits.faults
	defer func() { w.traits.faults = faults }()
	w.traits.faults = [faultCount]float64{}
	s := w.payCutOffInvoice()
	for range 40 {
		if !s.isAccepted() || !w.finishesLostRequests(s.latest()) || s.latest().admitted == 0 || s.latest().ended != 0 {
			return
		}
		w.awaitWindow()
	}
}

// loseLastRequests leaves some lost requests for the time after the faults.
func (w *world) loseLastRequests() {
	for range 3 {
		w.payCutOffInvoice()
	}
	w.pass(2 * sendTimeout)
	w.queryImpatiently()
	w.pass(w.upTo(5 * time.Second))
}

// failOver kills the leader during a send, and lets the spare host lead. The failed one usually comes back.
func (w *world) failOver() {
	w.payCutOffInvoice()
	w.pass(w.upTo(sendTimeout))
	s, failed := w.site, w.site.host
	w.tell("%s fails, and %s takes over", failed.name, s.spare.name)
	for _, e := range filter(w.effects, func(e *effect) bool { return (e.isInFlight || e.stalledNode == w.node) && !e.isOrphaned }) {
		e.isOrphaned, e.awaitedHost = true, failed
	}
	s.host, s.spare, failed.isBroken = s.spare, failed, true
	w.noteStart(s.host)
	w.restartWith(func() { w.openLedger(w.node.ledger.State().Head().Fingerprint, false) })
	if w.chance(0.2) {
		return
	}
	w.after(w.upTo(pick(w, 20*time.Second, 20*time.Second, 45*time.Minute)), func() {
		if failed.isBroken {
			w.tell("%s comes back as a standby", failed.name)
			w.noteStart(failed)
			w.mustCommand(aggregate.EnterStandby{Node: failed.name, Incarnation: incarnation(1000 + w.nextMoment()), Program: "worldsim"})
		}
	})
}

func (w *world) noteStart(h *host) {
	h.isBroken = false
	for _, e := range filter(w.effects, func(e *effect) bool { return e.awaitedHost == h }) {
		e.awaitedHost = nil
	}
}

// noteQuery counts the responses that must not be believed yet.
func (w *world) noteQuery(key events.IdempotencyKey, found fact) {
	for _, e := range filter(w.effects, func(e *effect) bool { return e.key == key && e.backlogged > 0 }) {
		w.countIf(found.charge == nil, queriedEarly)
		w.countIf(found.status == statusDeclined && found.charge.effect != e, earlierDeclineFound)
	}
}

// isAbsence reports whether a query has found nothing. The rules for a decline have a charge's reference.
func isAbsence(outcome events.Outcome, evidence events.Evidence, providerRef string) bool {
	isQuery := evidence.Source == string(events.MethodQuery)
	isFailure := outcome == events.OutcomeNoEffect || outcome == events.OutcomeFailed
	return isQuery && isFailure && !strings.HasPrefix(providerRef, "ch_")
}

// needsProof reports whether the settlement is valid only after the settling window.
func needsProof(d events.Settled) bool {
	return isAbsence(d.Outcome, d.Evidence, d.ProviderRef) || d.Retry && d.Evidence.Source == string(events.MethodQuery)
}

// observeLoss follows an attempt from its claim to the query that settles it.
func (w *world) observeLoss(e *effect, data events.Data, at time.Time) {
	switch d := data.(type) {
	case events.Dispatched:
		if d.IdempotencyUntil != 0 {
			e.keyExpires = d.IdempotencyUntil.Time()
		}
	case events.Unknown:
		if d.Reason == events.ReasonDispatcherLost && !d.SendEnded && !e.isOrphaned {
			e.stalledNode = w.node
		}
	case events.ReconcileStarted:
		e.queriedAt = at
		if d.AuthorizedBy == events.SystemActor && !w.isCalm {
			e.autoQueries++
		}
	case events.Settled:
		if needsProof(d) && !w.traits.contract.isByCaller {
			e.isAbsent = isAbsence(d.Outcome, d.Evidence, d.ProviderRef)
			e.isDeclined = !e.isAbsent
			w.checkAbsence(e, d, at)
		}
	case events.Spooled:
		e.spooledAt = at
	case events.Completed:
		if isAbsence(d.Outcome, d.Evidence, d.ProviderRef) && w.queryRulesOf(e).absence == noEffectWithRetry {
			w.violate("X25", "an absence with retry has ended the job %v, want it left open", e)
		}
	}
}

// checkAbsence checks that a query may settle e as having had no effect (invariant X25).
func (w *world) checkAbsence(e *effect, d events.Settled, at time.Time) {
	q := w.queryRulesOf(e)
	for _, c := range e.sends {
		// The log's times are whole milliseconds.
		if c.end().IsZero() || e.queriedAt.Add(time.Millisecond).Before(c.end().Add(q.window)) {
			w.violate("X25", "a query has settled %v, want it unknown until %v after the end of its send", e, q.window)
		}
	}
	w.countIf(e.isOrphaned, absentAfterFailover)
	switch {
	// If a gap has made the effect unknown, its expiry takes the place of the end of its send
	// ("Queries" in specification section 9).
	case e.awaitedHost != nil && e.prepared > w.rules.gapDeclared:
		w.violate("X25", "a query has settled %v, want it unknown until %s has started again", e, e.awaitedHost.name)
	case q.window == 0:
		w.violate("X25", "a query has settled %v, want it unknown without a window", e)
	case !e.isAbsent:
	case q.absence == notFound:
		w.violate("X25", "an absence has settled %v, want it unknown under the rules %+v", e, q)
	case q.absence == noEffectWithRetry && !e.keyExpires.IsZero() && !at.Before(e.keyExpires):
		w.violate("X25", "an absence has settled %v after its idempotency_until, want it unknown", e)
	case w.finishesLostRequests(e):
		// The world records a person's action only after the ledger has accepted it.
		w.after(0, func() { w.checkRetried(e, at) })
	}
}

// checkListedAsAbsent checks a member of the item whose command sends all its steps again (invariant X25).
func (w *world) checkListedAsAbsent(e *effect) {
	w.count(absentReported)
	if !e.isAbsent || w.queryRulesOf(e).window == 0 || e.prepared < w.rules.gapDeclared || w.isCollected(e) {
		w.violate("X25", "%v (%s) is listed as proven absent, want only live effects that were absent after a window and precede no gap", e, e.reason)
	}
}

// finishesLostRequests reports whether e's version has the form that the manual gives for that.
func (w *world) finishesLostRequests(e *effect) bool {
	q := w.queryRulesOf(e)
	return w.keepsTrying(e) && w.traits.contract.isAutomatic && q.absence == noEffectWithRetry && q.window > 0
}

// retryDeadline returns the time by which the node's retry of the absent attempt e expires.
func (e *effect) retryDeadline() time.Time {
	if last := e.keyExpires.Add(-sendTimeout - time.Minute); !e.keyExpires.IsZero() && last.Before(e.expires) {
		return last
	}
	return e.expires
}

// isSettledByQuery includes the declines, which count as absences if they may be an earlier attempt's.
func (e *effect) isSettledByQuery() bool { return e.isAbsent || e.isDeclined }

// retriesAfter returns the number of the node's own attempts whose predecessor satisfies ok.
func (s *step) retriesAfter(ok func(*effect) bool) (count int) {
	for i, a := range s.attempts[1:] {
		if a.retriedBy == events.SystemActor && ok(s.attempts[i]) {
			count++
		}
	}
	return count
}

// checkRetryAfterAbsence checks the limits of the node's own attempt e (invariant X26).
func (w *world) checkRetryAfterAbsence(e, previous *effect) {
	w.countIf(previous.isDeclined, retriedAfterFinding)
	w.countIf(previous.isAbsent, retriedAfterAbsence)
	if previous.isSettledByQuery() {
		e.expireBy(previous.retryDeadline())
	}
	if previous.isSettledByQuery() && e.step.retriesAfter((*effect).isSettledByQuery) >= maxAbsentAttempts { // not counting e yet
		w.violate("X26", "the node has made %v, want at most %d attempts after an absence", e, maxAbsentAttempts)
	}
}

// checkRetried checks that the node has made the attempt after the absent e (invariant X26).
func (w *world) checkRetried(e *effect, at time.Time) {
	if e != e.step.latest() {
		return
	}
	w.countIf(e.step.retriesAfter((*effect).isSettledByQuery) == maxAbsentAttempts, absentFiveTimes)
	if obstacle := w.obstacleToRetry(e, at); obstacle != "" {
		w.tell("the node need not retry %v, because %s", e, obstacle)
	} else {
		w.violate("X26", "%v is absent and nothing stands in its way, want the node to retry it: %s", e, w.fateOf(e.step))
	}
}

// obstacleToRetry returns the stated limit or the decision that prevents the node's retry of e, or
// "" ("Retries by the ledger" in specification section 5).
func (w *world) obstacleToRetry(e *effect, at time.Time) string {
	s, p := e.step, w.rules.policy
	hasRival := slices.ContainsFunc(w.effects, func(other *effect) bool { return other.step != s && other.step.invoice == s.invoice })
	switch {
	case s.retriesAfter((*effect).isSettledByQuery) >= maxAbsentAttempts:
		return "it has had five attempts after an absence"
	case !at.Before(e.retryDeadline()):
		return "it has expired"
	case len(e.signatures) > 0, p.above > 0 && e.amount > p.above:
		return "it needs an approval"
	case e.prepared < w.rules.gapDeclared:
		return "it precedes a gap"
	case s.isStopped, e.isCorrected, w.hasRunEnded(s), s.wasSentElsewhere(), slices.Contains(w.rules.removedTokens, e.token):
		return "somebody has stopped it"
	case e.isAcknowledged:
		return "an operator has accepted its unknown outcome, and may have done the work"
	case s.producer.isGone, !w.canUse(s.producer, s.task), e.hasLostTask(), p.blockedVendor == s.invoice.vendor, w.rules.versions[e.version-1].isRetired:
		return "it is no longer allowed"
	case hasRival:
		return "another step may have its business key"
	case slices.ContainsFunc(s.attempts, func(a *effect) bool { return a.isRevised || a.hasUnapplied }):
		return "its step is in doubt"
	case w.mayLackRoom(e):
		return "a budget, a limit or the capacity may be used up"
	}
	return ""
}

// mayLackRoom reports whether another attempt of e could exceed a bound, if all other attempts that may
// have been paid count.
func (w *world) mayLackRoom(e *effect) bool {
	for _, t := range e.step.task.chain() {
		used := map[events.Unit]int64{cents: e.amount, aggregate.UnitEffects: 1}
		for _, other := range w.effects {
			isFree := other.outcome == events.OutcomeNoEffect && !other.isRevised
			if other.admitted != 0 && !isFree && slices.Contains(other.step.task.chain(), t) {
				used[cents] += max(other.amount, other.booked)
				used[aggregate.UnitEffects]++
			}
		}
		if used[cents] > t.budget || slices.ContainsFunc(t.limits, func(l limit) bool { return used[l.Unit] > l.Max }) {
			return true
		}
	}
	return w.rules.capacity > 0 && int64(len(w.effects)) >= w.rules.capacity
}

// isProvable reports whether an automatic query can still prove that the unknown effect e is absent
// ("Queries" in specification section 9, and "Automatic queries" there).
func (w *world) isProvable(e *effect) bool {
	return w.traits.service.cache != stubbornCache && !e.wasResubmitted && e.awaitedHost == nil && !e.hadWrongClock && e.prepared > w.rules.gapDeclared && e.autoQueries < maxAutoQueries &&
		e.prepared > w.rules.secretChanged && (e.keyExpires.IsZero() || w.now().Before(e.keyExpires))
}

// awaitLostRequests lets the node work alone, now that the faults have stopped. It must settle each
// lost request, and [world.checkRetried] and [world.drain] then demand the payment (invariant X26).
func (w *world) awaitLostRequests() {
	isWaiting := func(e *effect) bool {
		return w.isIn(wire.StateUnknown)(e) && e.taken() == 0 && w.finishesLostRequests(e) && w.isProvable(e)
	}
	for began := w.now(); ; w.pass(10 * time.Second) {
		waiting := filter(w.effects, isWaiting)
		if len(waiting) == 0 {
			break
		}
		if w.now().Sub(began) > autoQueriesTake+3*w.traits.service.lateness {
			w.violate("X26", "%v are still unknown although the faults have stopped, want the node to settle them", waiting)
			break
		}
	}
	w.drain()
	for _, s := range w.steps {
		w.countIf(s.isCutOff && s.taken() > 0 && s.latest().retriedBy == events.SystemActor, lostRequestPaid)
	}
}
