package explorer

import (
	"slices"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file judges one step by what its producer and its operators have asked for.

// amounts has the amounts of the first request, and of its corrections.
var amounts = [...]int64{900, 600, 300}

// maxOrders allows three corrections.
const maxOrders = 4

// An office records what people have done about one step. It uses none of the ledger's rules.
type office struct {
	orders  [maxOrders]order
	asked   int               // the number of orders
	isKnown [maxAttempts]bool // the producer got the attempt's ID in a reply
	list    staleList

	isStopped  [maxAttempts]bool // a correction with another amount was read while it was the latest
	isByLedger [maxAttempts]bool
	isUnwanted [maxAttempts]bool // it was requested from a list that is older than a payment by hand

	isRevoked, isDismissed         bool
	isPaidByHand                   bool // and only dismissed
	isOnlyPrepared, hasOwnExpiry   bool
	beganDenied                    bool
	usesToken                      bool // only the first request does
	hasShortToken, hasTokenExpired bool
	// wasDeadEnd is set if the step had no business key, and only a new name could continue it at the upgrade.
	wasDeadEnd bool

	policy                       string // a mistaken policy that is in force
	isPaused                     bool
	hasNewVersion, hasLostToken  bool
	lostTokenInFormat6           bool // which keeps no list of removed tokens
	hasWaited                    bool
	isTaskClosed                 bool
	hasTaskEnded, hasLongTask    bool
	hasGap, isAllowedAfterTheGap bool
}

// An order is the producer's first request, or a correction.
type order struct {
	amount    int64
	replaces  int // the attempt that a correction names
	isQueued  bool
	progress  progress
	counts    bool // no earlier amount may be sent any more
	isApplied bool
}

type progress int

const (
	unread  progress = iota
	waiting          // for a result, or for its turn in the queue
	decided
)

// A staleList is the row from which an operator has started a retry that still waits for a yes.
type staleList struct {
	isOpen, replace bool
	attempt         int
	isPaidSince     bool // by hand
}

var stepSituations = []string{
	"a correction that names an earlier attempt is applied",
	"a correction waits for a result",
	"a late correction is reported",
	"an operator finishes the work alone",
	"a retry from a stale list is refused",
}

// wanted returns the last amount that counts.
func (o *office) wanted() (amount int64) {
	for _, r := range o.orders {
		if r.counts {
			amount = r.amount
		}
	}
	return amount
}

func (w *world) latest() int { return w.used.attempts - 1 }

func (w *world) verdict(i int, at events.Instant) *wire.StepVerdict {
	return w.State.Verdict(w.ids[i], aggregate.Conditions{}, at)
}

// paidAmount returns the amount of the transfer that stands, or zero.
func (w *world) paidAmount() int64 {
	if i := slices.IndexFunc(w.transfers[:], transfer.stands); i >= 0 {
		return w.transfers[i].amount
	}
	return 0
}

// isOutcomeOpen reports whether the latest attempt was sent, and the ledger has no result yet.
func (w *world) isOutcomeOpen() bool {
	return is(wire.StateDispatched, wire.StateUnknown)(w, w.latest())
}

func (w *world) isEndedByPolicy() bool {
	e := w.effect(w.latest())
	return e != nil && w.State.View(e, w.At).Reason == events.ReasonPolicyDenied
}

// isPromised reports whether the guarantees of log format 7 apply ("Differences in formats 1 to 6"
// in the specification).
func (w *world) isPromised() bool { return w.State.Format() >= 7 }

// noteReply records that a later request of the producer has created the latest attempt.
func (w *world) noteReply() {
	w.isKnown[w.latest()], w.isOnlyPrepared, w.usesToken = true, false, false
}

// noteRead records that the ledger has read order n, which then counts unless the ledger cannot act
// on it ("Corrections that cannot be applied at once" in specification section 5).
func (w *world) noteRead(n int) {
	o, i := w.orders[n], w.latest()
	if !w.isPromised() || o.counts || w.isCopy(o) || w.effect(i) == nil {
		return
	}
	w.isStopped[i] = w.isStopped[i] || o.amount != w.attempts[i].amount
	w.noteWanted(n)
}

func (w *world) noteWanted(n int) {
	before := w.wanted()
	w.orders[n].counts = true
	if w.wanted() != before {
		w.isDismissed = false
	}
}

// isCopy reports whether o cannot be told from a correction that was applied.
func (w *world) isCopy(o order) bool {
	return slices.ContainsFunc(w.orders[:], func(other order) bool {
		return other.isApplied && other.amount == o.amount && w.attempts[other.replaces].amount == w.attempts[o.replaces].amount
	})
}

// noteOvertaken records that the outdated order n has stopped the latest attempt, if the ledger
// could not know that it was old: it had corrected nothing at the time, or the attempt that it had
// stopped has been collected ("Corrections that cannot be applied at once" in specification section
// 5).
func (w *world) noteOvertaken(n int) {
	o, i := w.orders[n], w.latest()
	hasNoTrace := o.amount == w.attempts[o.replaces].amount || w.effect(o.replaces) == nil
	if hasNoTrace && !o.isApplied && o.replaces != i && w.verdict(i, w.At).Superseded != nil {
		w.isStopped[i] = true
	}
}

// noteRefusal judges the refusal of correction n.
func (w *world) noteRefusal(n int, refusal *wire.Error) {
	o := w.orders[n]
	isHidden := refusal.Mismatch != nil && refusal.Mismatch.Superseded // such a denial needs no attention
	// A client may still repeat a correction that a return has withdrawn, so it stays refused
	// ("Corrections that cannot be applied at once" in specification section 5).
	isWithdrawn := isHidden && n == 3 && !o.isQueued && o.amount == w.orders[1].amount
	if isWithdrawn && w.paidAmount() != 0 && !w.isOutcomeOpen() {
		return
	}
	w.noteRead(n)
	w.noteOvertaken(n)
	if isHidden && !isWithdrawn && w.orders[n].counts && n == w.asked-1 && w.attempts[w.latest()].amount != o.amount {
		w.fail("the last correction is refused as superseded")
	}
}

// judgeSend judges the claim or the resubmission of attempt i.
func (w *world) judgeSend(i int) {
	isUnderLostToken := w.hasLostToken && w.usesToken && w.isByLedger[i]
	switch {
	case w.attempts[i].amount != w.wanted():
		w.fail("a superseded amount is sent")
	case w.isRevoked:
		w.fail("a revoked step is sent")
	case w.isUnwanted[i]:
		w.fail("a step that was paid by hand is sent from a stale list")
	case w.isPaused:
		w.fail("a payment is sent during a pause")
	case w.hasTokenExpired && !w.attempts[i].isSent && !slices.Contains(w.isByLedger[1:i+1], false):
		w.fail("a request is sent after its token has expired")
	case isUnderLostToken && w.isPromised() && !w.attempts[i].isSent:
		w.fail("the ledger retries under a removed token")
	}
}

func judgeStep(w *world) {
	w.judgeAdvice()
	v := w.verdict(0, w.At)
	w.judgeFate(v)
	w.tryRemedies(v)
	if !w.isPromised() || w.isRevoked {
		return
	}
	w.tryToClose()
	w.tryToReturn(v)
	if w.isDismissed || w.isPaidByHand {
		return
	}
	w.judgeReport()
	w.tryToFinish()
}

// judgeFate compares the step's fate with the bank's books, under each ID that the producer has.
func (w *world) judgeFate(v *wire.StepVerdict) {
	isInDoubt := v.Fate == wire.FateUnknown || w.isOutcomeOpen()
	switch isPaid := w.paidAmount() != 0; {
	case isPaid && v.Fate != wire.FateDone && !isInDoubt:
		w.fail("the fate is `" + string(v.Fate) + "`, but the step is paid")
	case !isPaid && v.Fate == wire.FateDone && !w.isReturnHidden():
		w.fail("the fate is `done`, but the step is not paid")
	}
	for i := 1; i < w.used.attempts; i++ {
		if w.isKnown[i] && w.verdict(i, w.At).Fate != v.Fate {
			w.fail("two attempts of a step have different fates")
		}
	}
}

// isCalledOff reports whether the latest attempt is in a task that an operator has closed.
func (w *world) isCalledOff() bool {
	e := w.effect(w.latest())
	return w.isTaskClosed && (e == nil || e.TaskID() != "long")
}

// isDecided reports whether the closing of its task has ended the latest attempt ("What needs
// attention" in specification section 6), or a policy did so before the upgrade ("Differences in
// formats 1 to 6" in the specification).
func (w *world) isDecided() bool {
	e := w.effect(w.latest())
	if e == nil {
		return w.isCalledOff() || w.wasDeadEnd
	}
	return w.State.View(e, w.At).Reason == events.ReasonTaskClosed || w.wasDeadEnd && w.isEndedByPolicy()
}

// judgeReport checks that somebody is told unless the wanted amount is paid or on its way.
func (w *world) judgeReport() {
	isUnderway := is(wire.StatePrepared, wire.StateAdmitted, wire.StateDispatched)(w, w.latest())
	isOnlyDenied := w.beganDenied && w.latest() == 0 && !w.isStopped[0] // the producer has been told
	if isUnderway || isOnlyDenied || w.paidAmount() == w.wanted() {
		return
	}
	v := w.verdict(w.latest(), w.At.Add(2*aggregate.AttentionGrace))
	switch paid := w.paidAmount(); {
	case paid == 0 && v.Attention == "" && !w.isDecided():
		w.fail("the invoice is unpaid, and nobody is told")
	case paid == 0:
	case v.Attention == "" || v.Superseded == nil:
		w.fail("a late correction is not reported")
	case v.Superseded.Requested["usd_cents"] != paid || v.Superseded.Corrected["usd_cents"] != w.wanted():
		w.fail("a late correction is reported with other amounts")
	default:
		w.count("a late correction is reported")
	}
}
