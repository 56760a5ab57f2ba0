package words

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// Event summarizes an event's data. The summary does not include the event type.
func (u Units) Event(ev *events.Event) string {
	switch d := ev.Data.(type) {
	case events.Prepared:
		return string(ev.Operation) + " → " + d.Binding.Resource + u.describeMaxCost(d.Binding.MaxCost) + describeRequiredGuarantees(d.Require) + describeRetry(d.Binding.Retry) +
			describeToken(d.Context.Auth)
	case events.Permitted:
		return describeAuthorization(d.Permit.Authorization) + describeDuplicate(d.Permit.Authorization.Lifts.OrZero()) +
			u.describeLiftedLimits(d.Permit.Authorization.Lifts.OrZero())
	case events.Approved:
		return "by " + string(ev.Actor) + "; more approvals are needed"
	case events.Refused:
		return joinNonEmpty(string(d.Reason), d.Detail, describeRefusal(d.Refusal), aggregate.ErrorWords(d.PolicyErrors()))
	case events.Admitted:
		return "holds " + u.FormatCost(OwnLines(ev.TaskID, d.Reservation))
	case events.Dispatched:
		if d.Process != nil {
			return "granted to process " + strconv.FormatInt(d.Process.PID, 10) + " on " + d.Process.Host + ", as stated by its producer"
		}
		return "claimed by " + d.Dispatcher.Node + ", to be sent once"
	case events.Settled:
		reason := string(d.Reason)
		if d.Reason == events.ReasonClassified { // the usual case, so omit it
			reason = ""
		}
		return joinNonEmpty(string(d.Outcome)+u.describeCost(d.Cost), reason, describeStatus(d.Evidence.Status), d.Evidence.Detail, describeCleanup(d.Evidence.Cleanup)) + describeDocument(&d.Evidence)
	case events.Unknown:
		if d.Evidence != nil {
			return joinNonEmpty(string(d.Reason), d.Evidence.Detail, describeCleanup(d.Evidence.Cleanup))
		}
		return string(d.Reason)
	case events.ReconcileStarted:
		return string(d.Method) + " by " + string(d.AuthorizedBy)
	case events.ReconcileEnded:
		a := wire.Attempt{Unanswered: d.Unanswered}
		if d.Result == events.AttemptInconclusive {
			a.Evidence = d.Evidence
		}
		return Attempt(&a, string(d.Result))
	case events.AdmissionRefused:
		return joinNonEmpty(d.Code, d.Field) + ": " + u.Refusal(d.Field, d.Message, d.Shortfall)
	case events.Completed:
		return joinNonEmpty(string(d.Outcome)+u.describeCost(d.Cost), u.describeAmounts("released", d.Released), describeStatus(d.Evidence.Status), d.Evidence.Detail) + describeDocument(&d.Evidence)
	case events.Spooled:
		return joinNonEmpty(cmp.Or(string(d.Outcome), "no proven outcome")+", reported late from the spool", describeStatus(d.Evidence.Status), d.Evidence.Detail)
	case events.Acknowledged:
		return joinNonEmpty("by "+string(d.By), d.Reason)
	case events.Contradicted:
		return joinNonEmpty(string(d.Outcome), "differs in "+describeDifferences(d), describeReference(d.ProviderRef), u.describeAmounts("charged", d.Cost))
	case events.Corroborated:
		if d.Means == events.MeansAccepted {
			return joinNonEmpty("by "+d.Evidence.Source, "as an accepted job", describeReference(d.ProviderRef))
		}
		return joinNonEmpty("by "+d.Evidence.Source, describeReference(d.ProviderRef))
	case events.Corrected:
		return u.describeCorrection(ev.Actor, d)
	case events.Returned:
		return joinNonEmpty("by "+d.Evidence.Source, describeReference(d.ProviderRef), u.describeAmounts("kept", d.Cost), u.describeAmounts("released", d.Released))
	case events.EvidenceDeferred:
		return u.Deferred(&d)
	case events.StepEnded:
		return joinNonEmpty(string(d.Reason)+" by "+string(d.By), u.describeCorrectedCost(d.MaxCost), d.Detail)
	case events.KeyReserved:
		return joinNonEmpty(d.Keys...) + ", held by the revocation of " + string(d.By)
	case events.KeyReleased:
		return joinNonEmpty(joinNonEmpty(d.Keys...), "left free by "+string(d.By), d.Detail)
	case events.CallEnded:
		if d.Ending == events.EndingAbandoned {
			return "without an outcome; work that it began may still be running"
		}
		return "without an outcome"
	case events.StepReopened:
		return "by " + string(d.By) + ", so that its producer can request it again"
	case events.PayloadShredded:
		if d.ResponsesOnly {
			return "responses erased by " + string(d.By)
		}
		if d.AlreadyDeleted {
			return "responses erased by " + string(d.By) + "; the payload had already been deleted, and may remain in the NATS server's files"
		}
		return "payload and responses erased by " + string(d.By)
	case events.Dismissed:
		return joinNonEmpty(d.Cause, "given up by "+string(ev.Actor), d.Reason)
	case events.Retained:
		return "until " + d.Until.Time().Format(time.RFC3339) + ", for the job's result"
	case events.EvidenceUnapplied:
		return UnappliedCause(d.Cause)
	default:
		return u.describeLedgerEvent(ev)
	}
}

// describeLedgerEvent summarizes an event that is not about a single effect.
func (u Units) describeLedgerEvent(ev *events.Event) string {
	switch d := ev.Data.(type) {
	case events.LedgerOpened:
		if d.Standby {
			return "standby " + joinNonEmpty(d.Node, d.Program)
		}
		return "by " + joinNonEmpty(d.Node, d.Program)
	case events.NodeStopped:
		return d.Node + " stopped cleanly"
	case events.LedgerRecovered:
		return "from " + d.From + ", last good position " + d.LastGood.String()
	case events.OperationRegistered:
		return string(ev.Operation) + " v" + Number(d.Version)
	case events.OperationRetired:
		return string(ev.Operation) + " v" + Number(d.Version)
	case events.LimitsChanged:
		return "revision " + Number(d.Revision)
	case events.ConfigApplied:
		return "revision " + Number(d.Revision)
	case events.KeyChanged:
		return joinNonEmpty("for "+string(d.Key), d.PublicKey, labeled("which replaces", d.Former))
	case events.PolicyChanged:
		return "revision " + Number(d.Revision)
	case events.AccessChanged:
		return joinNonEmpty("revision "+Number(d.Revision), Count(len(d.Users), "user", "users"))
	case events.PasskeysChanged:
		return joinNonEmpty(string(d.User), Count(len(d.Passkeys), "passkey", "passkeys"))
	case events.AccountPinned:
		return joinNonEmpty(string(d.User), d.Account.Issuer)
	case events.ClockConfirmed:
		return "offset " + Duration(time.Duration(d.OffsetMS)*time.Millisecond)
	case events.AlreadySent:
		keys := Count(len(d.IdempotencyKeys)+len(d.BusinessKeys), "key", "keys")
		if d.Removed {
			keys += " removed"
		}
		return joinNonEmpty(string(ev.Operation), keys)
	case events.KeyReported:
		return joinNonEmpty(string(ev.Operation), d.IdempotencyKey, "may be "+string(d.Outcome))
	case events.KeysDismissed:
		return joinNonEmpty(string(ev.Operation), d.Cause, "given up by "+string(ev.Actor), d.Reason)
	case events.MarkForgotten:
		return joinNonEmpty(d.Mark, d.Location, d.Node)
	case events.Archived:
		return "entries " + Number(int64(d.First)) + " to " + Number(int64(d.Last))
	case events.TokenAdded:
		return joinNonEmpty(string(d.Token.User), d.Token.ID, labeled("expires", formatInstant(d.Token.ExpiresAt)))
	case events.TokenRemoved:
		return joinNonEmpty(string(d.User), d.ID)
	case events.TaskOpened:
		return joinNonEmpty(u.FormatAll(d.Budgets), u.describeLimits(d.Limits)) + describeRequiredGuarantees(d.Require)
	case events.TaskAmended:
		return u.describeAmendment(d)
	case events.TaskClosed:
		return d.Reason
	case events.Paused:
		return wire.PauseScope{Operation: ev.Operation, TaskID: ev.TaskID, Principal: d.Principal}.Describe() + ": " + d.Reason
	case events.Resumed:
		return joinNonEmpty(wire.PauseScope{Operation: ev.Operation, TaskID: ev.TaskID, Principal: d.Principal}.Describe(), d.Reason)
	case events.DenialsDismissed:
		return joinNonEmpty(string(ev.Operation), "through "+d.Through.Time().Format(time.RFC3339), "given up by "+string(ev.Actor), d.Reason)
	case events.RunFinished:
		return string(d.Outcome)
	case events.RunCancelled:
		return d.Reason
	case events.Collected:
		return Count(len(d.Effects), "effect", "effects")
	default:
		return ""
	}
}

func (u Units) describeCorrection(by events.Actor, d events.Corrected) string {
	var job, key string
	if d.JobFinished {
		job = "job finished"
	}
	if d.ReleaseKey {
		key = "key released"
	}
	return joinNonEmpty("number "+strconv.Itoa(d.Number)+" by "+string(by)+u.describeCost(d.Cost), u.describeAmounts("charged", d.Charged),
		u.describeAmounts("released", d.Released), job, key) + describeDocument(&d.Evidence)
}

func (u Units) describeCorrectedCost(cost *events.Amounts) string {
	if cost == nil {
		return ""
	}
	return u.describeAmounts("correction asks for", *cost)
}

func describeToken(a events.Auth) string {
	if a.TokenID == "" {
		return ""
	}
	return ", with token " + a.TokenID
}

func describeReference(ref string) string {
	if ref == "" {
		return ""
	}
	return "provider reference " + ref
}

func (u Units) describeAmounts(verb string, a events.Amounts) string {
	if len(a) == 0 {
		return ""
	}
	return verb + " " + u.FormatAll(a)
}

func describeRetry(r *events.Retry) string {
	if r == nil {
		return ""
	}
	if r.Replaces {
		return ", attempt " + strconv.Itoa(r.Number) + ", which replaces " + string(r.Previous)
	}
	text := ", attempt " + strconv.Itoa(r.Number) + " after " + string(r.Previous)
	if r.Reissues {
		return text + ", requested again by " + string(r.By)
	}
	switch r.By {
	case "":
		return text
	case events.SystemActor:
		return text + ", retried by the node with a delay of " + Duration(time.Duration(r.DelayMS)*time.Millisecond)
	}
	return text + ", retried by " + string(r.By)
}

func describeRefusal(r *events.Refusal) string {
	if r == nil {
		return ""
	}
	return joinNonEmpty("by "+strings.Join(r.Policies, ", "), r.Reason)
}

func describeDuplicate(l events.Lifts) string {
	var holders []string
	for _, id := range append([]events.EffectID{l.DuplicateOf}, l.Holders...) {
		if id != "" && !slices.Contains(holders, string(id)) {
			holders = append(holders, string(id))
		}
	}
	if len(holders) == 0 {
		return ""
	}
	return ", as a duplicate of " + strings.Join(holders, " and ")
}

func describeRequiredGuarantees(all []events.Guarantee) string {
	if len(all) == 0 {
		return ""
	}
	return ", requires " + Guarantees(all)
}

func describeAuthorization(a events.Authorization) string {
	if a.Kind == events.AuthorizationPolicy {
		return "by " + describeRules(a)
	}
	if n := len(a.Approvals); n > 0 {
		return "by " + string(a.Approver) + ", after " + Count(n, "other approval", "other approvals") + ", under " + describeRules(a)
	}
	return "by " + string(a.Approver) + ", under " + describeRules(a)
}

// OwnLines returns the amounts that a reservation holds in the given task, excluding the amounts
// held in ancestor tasks.
func OwnLines(task events.TaskID, lines []events.ReservationLine) events.Amounts {
	out := events.Amounts{}
	for _, l := range lines {
		if l.TaskID == task {
			out[l.Unit] = l.Amount
		}
	}
	return out
}

func (u Units) describeMaxCost(a events.Amounts) string {
	if len(a) == 0 {
		return ""
	}
	return ", at most " + u.FormatAll(a)
}

func (u Units) describeCost(a events.Amounts) string {
	if len(a) == 0 {
		return ""
	}
	return ", cost " + u.FormatAll(a)
}

func describeStatus(status int64) string {
	if status == 0 {
		return ""
	}
	return "status " + strconv.FormatInt(status, 10)
}

// joinNonEmpty joins the non-empty parts with commas.
func joinNonEmpty(parts ...string) string {
	var out []string
	for _, p := range parts {
		if p != "" {
			out = append(out, p)
		}
	}
	return strings.Join(out, ", ")
}
