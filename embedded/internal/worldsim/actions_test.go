package worldsim

import (
	"slices"
	"time"
)

// An action is something that a person does.
type action struct {
	run    func(*world)
	weight int
	theme  theme // runs with another theme may leave the action out
}

var actions = []action{
	{(*world).payInvoice, 40, everyTheme},
	{ifAttended((*world).followAdvice), 24, everyTheme},
	{(*world).review, 30, everyTheme},
	{ifAttended((*world).repeatBlindly), 6, dishonesty},
	{ifAttended((*world).withdraw), 3, delegation},
	{ifAttended((*world).endRun), 1, congestion},

	{ifAttended((*world).query), 6, noTheme},
	{(*world).resubmit, 22, outage},
	{ifAttended((*world).settleByHand), 5, noTheme},
	{ifAttended((*world).acknowledge), 3, dishonesty},
	{ifAttended((*world).correctByHand), 5, noTheme},
	{(*world).revoke, 2, dishonesty},
	{(*world).shred, 9, dishonesty},
	{(*world).collect, 4, noTheme},
	{(*world).pause, 3, congestion},
	{(*world).resumeOperation, 2, noTheme},
	{(*world).listNotDone, 2, everyTheme},
	{(*world).attend, 2, noTheme},
	{(*world).reissueSome, 6, noTheme},
	{(*world).payByHand, 2, noTheme},

	{(*world).openTask, 1, slowJobs},
	{onOpenTask((*world).openSubtask), 3, delegation},
	{onOpenTask((*world).amendLimits), 4, congestion},
	{onOpenTask((*world).amendBudget), 2, noTheme},
	{onOpenTask((*world).amendExpiry), 3, noTheme},
	{(*world).extendForJob, 8, slowJobs},
	{onOpenTask((*world).amendHolders), 2, delegation},
	{onOpenTask((*world).closeTask), 2, delegation},

	{(*world).addVersion, 3, noTheme},
	{(*world).retireVersion, 1, noTheme},
	{(*world).changePolicy, 2, outage},
	{(*world).replaceUser, 3, outage},
	{(*world).swapGroups, 2, outage},
	{(*world).togglePasskey, 3, noTheme},
	{(*world).toggleToken, 3, delegation},
	{(*world).changeCapacity, 1, noTheme},
	{(*world).misplaceSecret, 1, noTheme},
	{(*world).restart, 4, congestion},
	{(*world).recoverStore, 1, noTheme},
	{(*world).maintain, 2, noTheme},
	{(*world).runOutOfRoom, 1, noTheme},
	{(*world).idle, 2, slowJobs},
}

// refundActions are added to the runs that have refunds.
var refundActions = []action{
	{(*world).requestRefund, 70, everyTheme},
	{(*world).correctRefundedPayment, 30, everyTheme},
}

// longWaitActions are added to the runs that have long waits.
var longWaitActions = []action{
	{(*world).payBatch, 20, everyTheme},
	{(*world).takeServiceDown, 20, everyTheme},
	{(*world).takeBreak, 4, everyTheme},
	{(*world).lowerRate, 60, everyTheme},
	{ifAttended((*world).correctByHand), 10, everyTheme},
}

// repairActions are added to the runs in which the owner repairs the results of an accident.
var repairActions = []action{
	{(*world).reportSend, 20, everyTheme},
	{(*world).correctClock, 15, everyTheme},
}

// newActionPicker draws the weights of a run, and returns a function that picks the next action.
func (w *world) newActionPicker() func() func(*world) {
	var urn []action
	for _, a := range actions {
		factor := pick(w, 0, 0, 1, 1, 3)
		switch {
		case a.theme == everyTheme:
			factor = pick(w, 1, 2)
		case a.theme == w.traits.theme && a.theme != noTheme:
			factor = pick(w, 1, 3)
		}
		urn = append(urn, slices.Repeat([]action{a}, a.weight*factor)...)
	}
	var added []action
	if w.traits.hasRefunds {
		added = append(added, refundActions...)
	}
	if w.traits.hasLongWaits {
		added = append(added, longWaitActions...)
	}
	if w.traits.hasQueue {
		added = append(added, queueActions...)
	}
	if w.traits.hasReplacements {
		added = append(added, replaceActions...)
	}
	if w.traits.hasRepairs {
		added = append(added, repairActions...)
	}
	if w.traits.isCareless {
		added = append(added, carelessActions...)
	}
	if w.traits.isUnattended {
		added = append(added, unattendedActions...)
	}
	if w.traits.hasLosses {
		added = append(added, lossActions...)
	}
	if w.traits.hasReturns {
		added = append(added, returnActions...)
	}
	for _, a := range added {
		urn = append(urn, slices.Repeat([]action{a}, a.weight)...)
	}
	return func() func(*world) { return pick(w, urn...).run }
}

// idle lets enough time pass for permits, tasks and idempotency keys to expire. A scheduled job may
// collect the old effects in the meantime.
func (w *world) idle() {
	if w.pass(w.upTo(pick(w, 20*time.Second, 3*time.Minute))); w.chance(0.5) {
		w.collect()
	}
}
