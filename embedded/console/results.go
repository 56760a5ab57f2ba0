package console

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// An actionResult is the result of applying an operator's action or an approver's decision to one
// effect.
type actionResult struct {
	*wire.Effect
	Refusal *wire.Error
	Verdict verdict
}

// Explanation returns the result of the last reconciliation query if the effect is still unknown.
// Otherwise it returns the verdict's text.
func (r actionResult) Explanation() string {
	if n := len(r.Attempts); n > 0 && r.State == wire.StateUnknown {
		return words.Attempt(&r.Attempts[n-1], string(r.Attempts[n-1].Result))
	}
	return r.Verdict.Words
}

// CanSignAgain reports whether the ledger refused a statement for an effect that is still waiting,
// for example because an earlier effect of the batch has taken its business key.
func (r actionResult) CanSignAgain() bool {
	return r.Refusal != nil && r.Refusal.Code == wire.ApprovalInvalid && (r.State == "" || r.State == wire.StatePrepared)
}

// A verdict summarizes the result of an action in a few words. It never claims more than the
// effect's state proves.
type verdict struct {
	Words  string // a phrase that can follow a count, such as "sent" in "2 sent"
	IsGood bool   // the effect needs no further attention
}

// newVerdict summarizes the result of a request with the given verb for effect x.
func newVerdict(verb wire.Verb, x *wire.Effect, refusal *wire.Error) verdict {
	switch {
	case refusal != nil && (refusal.Code == wire.CommitUnknown || refusal.Code == wire.WaitTimeout):
		return verdict{Words: "unconfirmed"}
	case refusal == errNotAttempted:
		return verdict{Words: "not attempted"}
	case refusal != nil:
		return verdict{Words: "refused by the ledger"}
	case verb == wire.PermitApprove:
		return approvalVerdict(x)
	case verb == wire.PermitDeny:
		return verdict{"denied", true}
	case verb == wire.PermitRevoke:
		return verdict{"revoked", true}
	case verb == wire.EffectWithdraw:
		return verdict{"withdrawn", true}
	case verb == wire.EffectAcknowledge:
		return verdict{"acknowledged", true}
	case x.State == wire.StateUnknown:
		return verdict{Words: "still unknown"}
	case x.Outcome == events.OutcomeNoEffect && len(x.Contradicted) == 0:
		return verdict{"had no effect", true}
	}
	b := newStateBadge(x)
	return verdict{b.Word, b.Kind != "bad"}
}

// notSentPrefix is the prefix of the verdict for an effect that was approved but not sent. It is
// followed by the reason.
const notSentPrefix = "not sent: "

func approvalVerdict(x *wire.Effect) verdict {
	switch b := newStateBadge(x); {
	case x.AdmitError != nil:
		return verdict{Words: notSentPrefix + underscoresToSpaces(strings.TrimSuffix(string(x.AdmitError.Code), "_exceeded"))}
	case x.State == wire.StatePrepared:
		return verdict{"awaiting more approvals", true}
	case isAwaitingAgent(x):
		return verdict{"approved", true}
	case x.ByCaller && isAwaitingSend(x):
		return verdict{"approved and awaiting the producer's next call", true}
	case isToolError(x):
		return verdict{"sent, but the tool returned an error", true}
	case x.State == wire.StatePermitted:
		return verdict{"approved and awaiting admission by the producer", true}
	case x.HeldBy == wire.HeldByPause:
		return verdict{Words: notSentPrefix + "paused"}
	case x.State == wire.StateAdmitted:
		return verdict{"waiting to be sent", true}
	case x.State == wire.StateDispatched:
		return verdict{"being sent", true}
	case x.State == wire.StateUnknown:
		return verdict{Words: "with an unknown outcome"}
	case x.State == wire.StateRefused:
		return verdict{Words: notSentPrefix + describeReason(x.Reason)}
	case x.Outcome == events.OutcomeNoEffect && len(x.Contradicted) == 0:
		return verdict{Words: "without effect"}
	case b.Kind == "bad":
		return verdict{Words: "sent, but " + b.Word}
	}
	return verdict{"sent", true}
}

// resultsPage reports the results of an action on several effects.
type resultsPage struct {
	Label   string
	Summary string
	Results []actionResult // results that need attention come first
	Next    *nextApprovalLink
}

func newResultsPage(label string, verb wire.Verb, results []actionResult) resultsPage {
	counts := map[verdict]int{}
	var verdicts []verdict
	for i := range results {
		r := &results[i]
		r.Verdict = newVerdict(verb, r.Effect, r.Refusal)
		counts[r.Verdict]++
		if counts[r.Verdict] == 1 {
			verdicts = append(verdicts, r.Verdict)
		}
	}
	slices.SortStableFunc(verdicts, func(a, b verdict) int { return compareTrueFirst(a.IsGood, b.IsGood) })
	var parts []string
	for i, v := range verdicts {
		if cause, is := strings.CutPrefix(v.Words, notSentPrefix); is && i > 0 && verdicts[i-1].Words == "sent" {
			parts = append(parts, fmt.Sprintf("%d not: %s", counts[v], cause))
		} else {
			parts = append(parts, fmt.Sprintf("%d %s", counts[v], v.Words))
		}
	}
	slices.SortStableFunc(results, func(a, b actionResult) int { return compareTrueFirst(!a.Verdict.IsGood, !b.Verdict.IsGood) })
	return resultsPage{Label: label, Summary: strings.Join(parts, ", "), Results: results}
}

// sendWaitTimeout is how long the console waits for the outcomes of approved effects before it
// responds to the approver. Tests raise it.
var sendWaitTimeout = 3 * time.Second

// awaitSends waits up to sendWaitTimeout for the admitted effects in results to reach an outcome,
// and then updates their results.
func (v *userRequest) awaitSends(results []actionResult) {
	v.awaitResults(results, sendWaitTimeout, isInFlight)
}

// awaitResults updates the results until none of them is waiting, or the timeout has passed.
func (v *userRequest) awaitResults(results []actionResult, timeout time.Duration, isWaiting func(*wire.Effect) bool) {
	ctx, cancel := context.WithTimeout(v.r.Context(), timeout)
	defer cancel()
	for {
		s, hasWaiting := v.node.State(), false
		for i := range results {
			x := &results[i].Effect
			if !isWaiting(*x) {
				continue
			}
			if e := s.Effect((*x).EffectID); e != nil && e.Admission != nil {
				if !v.canSee(e) {
					continue // the user may not see the outcome, so waiting would not change the result
				}
				*x = s.View(e, v.node.Now())
			}
			hasWaiting = hasWaiting || isWaiting(*x)
		}
		if !hasWaiting || v.node.Await(ctx, s.Seq()+1) != nil || ctx.Err() != nil {
			return
		}
	}
}

// isAwaitingSend reports whether an effect is authorized, and expires unless it is sent in time.
func isAwaitingSend(x *wire.Effect) bool {
	return x.State == wire.StatePermitted || x.State == wire.StateAdmitted
}

// CanExpire reports whether the effect expires unless it is sent in time.
func (r actionResult) CanExpire() bool { return isAwaitingSend(r.Effect) }

func isInFlight(x *wire.Effect) bool {
	return x.State == wire.StateAdmitted && x.HeldBy != wire.HeldByPause || x.State == wire.StateDispatched
}
