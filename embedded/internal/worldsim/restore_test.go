package worldsim

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/embedded/internal/sentkeys"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file holds the runs in which the ledger loses its disk, and its owner follows the manual's steps.
// A lost entry takes the world's notes about its effects with it, so these runs use only the service's
// record, the producer's table and the ledger's replies.

// restoreTraits are the habits of the people in a run with restores.
type restoreTraits struct {
	listsDeclines     bool // the service's export has every request that it has recorded
	omitsBusinessKeys bool
	repeatsOnlyOpen   bool // until an operator asks for more
	repeatsVerbatim   bool // with the `replaces` of a correction, which may name a lost effect
}

// A history is what the people remember in a run with restores.
type history struct {
	statements
	rows     []*row
	backup   backup
	restores int
	heard    []delivery

	isLost       bool      // no node runs
	hasList      bool      // the ledger has the keys from the latest gap
	calmSince    int       // the moment at which the faults last stopped
	missingSince time.Time // the start of the earliest gap that the backup has not recovered from
	finishedAt   time.Time // when the steps of a restore were last finished
}

// A delivery is the latest acceptance of a webhook.
type delivery struct {
	fact
	at       time.Time
	restores int  // the number before it
	isLogged bool // it reported no success for a listed key
}

// statements are what people have told the ledger about the service's keys. A restore can undo them.
type statements struct {
	isListed    map[events.IdempotencyKey]bool
	isDismissed map[events.IdempotencyKey]bool // the keys that were listed at the latest dismissal
	bookedOn    map[*charge]*effect            // for the charges whose key no effect has
}

func (s statements) clone() statements {
	return statements{maps.Clone(s.isListed), maps.Clone(s.isDismissed), maps.Clone(s.bookedOn)}
}

type backup struct {
	statements
	entries int
	moment  int
	at      time.Time
	invited []*step // those whose advice invited another request
}

var restoreActions = []action{
	{(*world).addRows, 5, everyTheme},
	{(*world).readChanges, 5, everyTheme},
	{(*world).reviewOrDeny, 3, everyTheme},
	{(*world).correctRow, 2, everyTheme},
	{(*world).returnAny, 3, everyTheme},
	{(*world).resolveAll, 1, everyTheme},
	{(*world).extendTasks, 1, everyTheme},
}

// runRestores pays a producer's table through two losses of the ledger's disk.
func (w *world) runRestores() {
	w.chooseRestoreTraits()
	w.history = &history{statements: statements{isListed: map[events.IdempotencyKey]bool{}, bookedOn: map[*charge]*effect{}}}
	w.judged = []string{"X5", "X19", "X32", "X33", "X34", "X35", "X36"}
	w.found()
	w.applyPolicy(policyTerms{above: 4000})
	w.tasks = nil
	w.open(&task{opener: w.operator(), holders: w.staff(events.RoleProducer), budget: 20_000}, day, false)
	w.isCalm = true // a list of keys must have one that the log knows
	w.addRows()
	w.reviewCarefully()
	w.workRounds(1)
	w.isCalm = false

	w.work(pick(w, 4, 12))
	w.backUp()
	w.work(pick(w, 8, 20))
	w.restore()
	if w.chance(0.4) { // the second loss interrupts the recovery
		w.count(lostDuringRecovery)
		w.work(pick(w, 1, 3))
	} else {
		w.finishRestore()
		w.work(4)
	}
	if w.chance(0.6) {
		w.backUp()
	} else {
		w.count(backupRestoredTwice)
	}
	w.work(pick(w, 2, 12))
	w.restore()
	w.finishRestore()
}

func (w *world) chooseRestoreTraits() {
	w.traits = traits{hasReturns: true, pace: pick(w, 300*time.Millisecond, 2*time.Second), taskLife: day, jobTime: 10 * time.Second,
		contract: contractTraits{isProtected: w.chance(0.3), statesCost: w.chance(0.5), isAutomatic: w.chance(0.6), keepsTrying: w.chance(0.3),
			expires: 40 * time.Second, keyRetention: pick(w, 0, 0, 100*time.Second, day, day)},
		service: serviceTraits{lateness: settlingWindow, omitsSuccesses: w.chance(0.3)},
		restore: restoreTraits{listsDeclines: w.chance(0.2), omitsBusinessKeys: w.chance(0.3), repeatsOnlyOpen: w.chance(0.4), repeatsVerbatim: w.chance(0.5)}}
	for _, f := range []fault{requestLost, requestDelayed, responseLost, responseDelayed, webhookDelayed, webhookDuplicated, slowJob, discount, slowNode} {
		w.traits.faults[f] = pick(w, 0, 0, 0.1, 0.3)
	}
	w.traits.faults[decline], w.traits.faults[rateLimit] = pick(w, 0.15, 0.4), pick(w, 0, 0.15, 0.3)
	w.tell("the operation has %+v, the service %+v, and the people %+v", w.traits.contract, w.traits.service, w.traits.restore)
}

// work takes some of the [restoreActions].
func (w *world) work(count int) {
	var urn []action
	for _, a := range restoreActions {
		urn = append(urn, slices.Repeat([]action{a}, a.weight)...)
	}
	for range count {
		w.pass(w.upTo(w.traits.pace))
		pick(w, urn...).run(w)
		w.pass(w.upTo(40 * time.Millisecond))
	}
}

func (w *world) reviewOrDeny() {
	if e := pickRecent(w, w.effects, w.isIn(wire.StatePrepared)); e != nil && w.chance(0.2) {
		p, state := w.anyone(events.RoleApprover), w.node.ledger.State()
		if pending := state.Pending(p.caller(), state.Effect(e.id), w.wall()); pending != nil {
			w.decide(p, e, wire.PermitDeny, pending.DenyStatement)
		}
	}
	w.reviewCarefully()
}

func (w *world) returnAny() {
	if c := pickRecent(w, w.service.charges, func(c *charge) bool { return c.status == statusPaid }); c != nil {
		w.sendBack(c)
	}
}

// extendTasks opens a task or raises a budget, which a restore can undo.
func (w *world) extendTasks() {
	if t := w.tasks[len(w.tasks)-1]; t.budget < ampleBudget {
		t.budget = ampleBudget
		w.reapplyTasks()
	} else {
		w.open(&task{opener: w.operator(), holders: t.holders, budget: 20_000}, day, false)
	}
}

// reapplyTasks gives the ledger the tasks and the budgets that the operators remember.
func (w *world) reapplyTasks() {
	for _, t := range w.tasks {
		state, budgets := w.node.ledger.State(), events.Amounts{cents: t.budget}
		switch known := state.Task(tenant, t.id); {
		case known == nil:
			w.tell("an operator opens %s again", t.id)
			w.succeeds(t.opener, wire.TaskOpen, wire.TaskOpenRequest{TaskID: t.id, Budgets: budgets, Holders: actors(t.holders), ExpiresInMS: day.Milliseconds()})
		case known.Accounts[cents].Max != t.budget:
			w.amend(t, wire.TaskAmendRequest{Budgets: budgets})
		}
	}
}

// backUp often finds new requests in flight, or ended but not yet continued.
func (w *world) backUp() {
	if w.chance(0.7) {
		w.addRows()
		w.pass(w.upTo(150 * time.Millisecond))
	}
	w.tell("THE BACKUP has %d entries", w.observed)
	w.history.backup = backup{statements: w.history.clone(), entries: w.observed, moment: w.nextMoment(), at: w.now(), invited: filter(w.steps, w.isInvited)}
}

// restore loses the disk, and follows the manual until the producer has started again.
func (w *world) restore() {
	h := w.history
	w.tell("THE DISK IS LOST")
	w.node.stop()
	w.catchUp()
	w.node.gate.takeArrivals() // what waited at the gate never happens
	h.isLost, h.hasList = true, false
	h.restores++
	isBackupRecovered := !h.finishedAt.IsZero() && h.finishedAt.Before(h.backup.at)
	if h.restores == 1 || isBackupRecovered {
		h.missingSince = h.backup.at
	}
	w.countGap()
	w.passWithReturns(2 * settlingWindow)

	h.statements = h.backup.clone()
	state := w.rollBack(h.backup.entries)
	w.startNode(state, func() {
		store := events.DigestOf(w.nextMoment())
		w.mustCommand(aggregate.RecoverLedger{From: "backup", Fingerprint: store, HistoryMissing: true})
		w.openLedger(store, false)
		w.confirmPlace(events.PlaceConfirmed{})
		w.mustCommand(aggregate.LoseTrack{Limit: len(w.effects) + 1})
	})
	if w.chance(0.2) { // the node runs while the owner waits for the service's export
		h.isLost = false
		w.passWithReturns(redeliverAfter)
	}
	w.allowWithList()
	h.isLost, h.hasList = false, true
	w.checkAdviceRestored()
	w.checkListedKeys()
	w.passWithReturns(pick(w, time.Second, 2*redeliverAfter))

	if w.chance(0.7) {
		w.reapplyTasks()
	}
	if w.chance(0.3) { // too early for the payments from the gap, so it has to be done again
		w.redeliver()
		w.pass(2 * time.Second)
	}
	for _, r := range h.rows {
		isRecent := !w.traits.restore.repeatsOnlyOpen && !r.changedAt.Before(h.missingSince)
		r.mustRepeat = r.mustRepeat || r.status == rowOpen || isRecent
	}
	w.tell("the producer starts again")
	if w.chance(0.6) {
		w.readChanges()
		w.pass(w.upTo(2 * settlingWindow))
		w.redeliver()
		w.pass(w.upTo(settlingWindow))
		w.readChanges()
	}
}

func (w *world) passWithReturns(d time.Duration) {
	for range w.random.IntN(3) {
		w.returnAny()
	}
	w.pass(d)
}

// rollBack cuts the log, forgets the effects that it no longer has, and returns its state.
func (w *world) rollBack(entries int) *aggregate.State {
	w.site.log.cut(entries)
	w.site.disk, w.observed, w.offered = vfs.NewMem(), entries, 0
	w.resetReader()
	state := aggregate.New()
	for _, entry := range w.site.log.since(0) {
		state.Apply(&entry)
	}
	isKept := func(e *effect) bool { return state.Effect(e.id) != nil }
	w.site.firstEffects.Range(func(key, first any) bool {
		if state.Effect(first.(*events.Event).EffectID) == nil {
			w.site.firstEffects.Delete(key)
		}
		return true
	})
	w.effects = filter(w.effects, isKept)
	for _, e := range w.effects {
		if state.Effect(e.id).Admission == nil {
			e.receipt = nil
		}
	}
	for _, s := range w.steps {
		s.attempts = filter(s.attempts, isKept)
	}
	return state
}

func (w *world) confirmPlace(place events.PlaceConfirmed) {
	place.Node, place.Place = w.node.self.Node, fmt.Sprint("restore ", w.history.restores)
	w.mustCommand(aggregate.ConfirmPlace{Place: place})
}

// allowWithList does what `confirm-place --allow --already-sent` does with the service's export.
func (w *world) allowWithList() {
	var lines []string
	habits := w.traits.restore
	for _, c := range filter(w.service.charges, func(c *charge) bool { return c.status != statusFailed || habits.listsDeclines }) {
		w.history.isListed[c.effect.key] = true
		lines = append(lines, string(c.effect.key))
		if w.rules.newest().unique.isDeclared && !habits.omitsBusinessKeys {
			lines = append(lines, businessKeyOf(c.effect.step.invoice))
		}
	}
	w.tell("the owner lists %d lines as already sent", len(lines))
	state := w.node.ledger.State()
	logged := state.ScanKeys(w.wall(), payOperation)[payOperation]
	list, _, err := sentkeys.Read([]byte(strings.Join(lines, "\n")), state, payOperation, logged)
	if err != nil {
		w.t.Fatalf("reading the service's export: %v", err)
	}
	for _, c := range append([]aggregate.RecordAlreadySent{aggregate.RecordAlreadySent(list)}, logged.Revealed(list.IdempotencyKeys)...) {
		w.mustCommand(c)
	}
	w.confirmPlace(events.PlaceConfirmed{Allowed: []events.OperationName{payOperation},
		Lists: []events.SentList{{Operation: payOperation, HasBusinessKeys: len(list.BusinessKeys) > 0}}})
}

func businessKeyOf(inv *invoice) string { return "invoice/" + inv.id }

// redeliver has the service send the webhooks of the missing period again, in any order.
func (w *world) redeliver() {
	h := w.history
	w.tell("the service redelivers its webhooks")
	for _, d := range h.heard {
		// The run must not depend on a second copy of a logged webhook, except for a raised fee, which the log omits.
		isKept := d.isLogged && d.restores == h.restores && d.charge.fee == d.charge.firstFee
		if !d.at.Before(h.missingSince) && !isKept {
			w.after(w.upTo(time.Second), func() { w.deliver(d.fact, 1) })
		}
	}
}

// finishRestore follows the rest of the manual's steps without faults, and then judges the result.
func (w *world) finishRestore() {
	w.tell("the faults stop")
	w.isCalm, w.history.calmSince = true, w.nextMoment()
	defer func() { w.isCalm = false }()
	for _, t := range w.tasks {
		t.budget = ampleBudget
	}
	w.reapplyTasks()
	w.followTable(always)
	w.askForRepeats()
	w.redeliver()
	w.workRounds(maxRounds * 2)
	w.checkTruth()
	w.history.finishedAt = w.now()
}

// workRounds lets everybody follow the advice, until a while has passed in which nothing was left to do.
func (w *world) workRounds(limit int) {
	for range limit {
		before := w.observed
		w.pass(2 * settlingWindow)
		w.followTable(always)
		w.reviewCarefully()
		w.resolveAll()
		if w.observed != before || len(w.agenda) > 0 || slices.ContainsFunc(w.effects, w.isUnresolved) {
			continue
		}
		w.pass(patience)
		if w.resolveAll(); w.observed == before && !w.dismissListedKeys() {
			return
		}
	}
}
