package words

import (
	"cmp"
	"strings"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// causes has the words that follow a number of effects, or of requests or keys for the causes without effects.
// They fit both one and several, and never name a remedy, which only a verdict can.
var causes = map[wire.AttentionCause]string{
	wire.AttentionUnknown:      "may have happened",
	wire.AttentionContradicted: "received later evidence that the record does not reflect",
	wire.AttentionInDoubt:      "ended without proof that nothing happened; check the service's records",
	wire.AttentionPartial:      "happened only in part; check the service's records",
	wire.AttentionCharged:      "failed at a cost; check the service's records",
	wire.AttentionReturned:     "had the cost taken back by an operator",
	wire.AttentionUnfinished:   "started a job whose result is still missing",
	wire.AttentionRejected:     "ended without the action",
	wire.AttentionNotRetried:   "ended without the action, and got no further attempt",
	wire.AttentionRetrying:     "had to wait, because the earlier attempts did not perform the action",
	wire.AttentionKeyReserved:  "ended unsent, because a revoked step held the business key",
	wire.AttentionNotAdmitted:  "got a permit, but no admission",
	wire.AttentionExpiring:     "may expire while waiting",
	wire.AttentionStalled:      "made no progress for over a minute",
	wire.AttentionDenied:       "denied",
	wire.AttentionQueued:       "stuck in the queue",
	wire.AttentionAlreadySent:  "listed as already sent, but without an unknown or successful effect",
	wire.AttentionKeyReported:  "listed as already sent, and named by a webhook that may report a failure or a return",

	wire.AttentionCause(wire.NotDoneFailed):      "failed at no cost",
	wire.AttentionCause(wire.NotDoneKeyReleased): "came back, or had the action undone",
	wire.AttentionCause(wire.BudgetExceeded):     "did not fit in the task's budget",
	wire.AttentionCause(wire.LimitExceeded):      "exceeded a limit",

	wire.AttentionCause(events.ReasonExpired):           "expired",
	wire.AttentionCause(events.ReasonCredentialChanged): "ended unsent, because the credential changed",
	wire.AttentionCause(events.ReasonHistoryMissing):    "did not happen or came back according to the log, but the log has a gap",
	wire.AttentionCause(events.ReasonPolicyDenied):      "ended without the action, because the rules changed after the request was accepted",
	wire.AttentionCause(events.ReasonDuplicate):         "ended as the duplicate of a step that now has another business key",
	wire.AttentionCause(events.ReasonSuperseded):        "got a correction that has not been applied, so nobody can retry the old request",
	wire.AttentionCause(events.ReasonTokenRemoved):      "got no further attempt, because the request's token was removed",
	wire.AttentionCause(events.ReasonOperationRetired):  "ended without the action, because the operation's version was retired",
	wire.AttentionCause(events.ReasonContextMismatch):   "ended without the action, because the context differed from that of the request",
	wire.AttentionCause(events.ReasonKeyOutdated):       "ended without the action, because the operation's business key changed",
	wire.AttentionCause(events.ReasonConditionUnmet):    "ended without the action, because a referenced effect no longer met its condition",
	wire.AttentionCause(events.ReasonRunFinished):       "ended without the action, because the run had finished",
	wire.AttentionCause(events.ReasonNotSent):           "never reached the service",
	wire.AttentionCause(events.ReasonUnsendable):        "could not be sent",
}

// Cause describes why work needs attention, in words that follow "1 effect" or "2 effects".
func Cause(c wire.AttentionCause) string {
	if wire.HeldBy(c) == wire.HeldByFailing { // the words of that hold do not fit on a line
		return "waiting: the latest sends failed"
	}
	if hold, isHold := holds[wire.HeldBy(c)]; isHold {
		return "waiting: " + hold
	}
	return cmp.Or(causes[c], "could not be sent ("+string(c)+")") // any code can refuse an admission
}

// ItemsWithoutEffects names what a cause counts, if `denial.dismiss` applies to it.
func ItemsWithoutEffects(c wire.AttentionCause) string {
	if c.ConcernsKeys() {
		return "listed keys"
	}
	return "denied requests"
}

// CountWithoutEffects returns a number of [ItemsWithoutEffects].
func CountWithoutEffects(n int64, c wire.AttentionCause) string {
	plural := ItemsWithoutEffects(c)
	return Count(int(n), strings.TrimSuffix(plural, "s"), plural)
}
