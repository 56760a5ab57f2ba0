package words

import (
	"cmp"
	"strconv"
	"strings"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// Event says in a few words what an event adds to its type.
func Event(ev *events.Event) string {
	switch d := ev.Data.(type) {
	case events.Prepared:
		return string(ev.Operation) + " → " + d.Binding.Resource + upTo(d.Binding.MaxCost) + required(d.Require) + retry(d.Binding.Retry)
	case events.Permitted:
		return permitted(d.Permit.Authorization)
	case events.Refused:
		return joined(string(d.Reason), d.Detail, aggregate.ErrorWords(d.PolicyErrors()))
	case events.Admitted:
		return "holds " + Amounts(OwnLines(ev.TaskID, d.Reservation))
	case events.Dispatched:
		return "claimed by " + d.Dispatcher.Node + ", to be sent once"
	case events.Settled:
		reason := string(d.Reason)
		if d.Reason == events.ReasonClassified { // as usual, by a rule of the operation
			reason = ""
		}
		return joined(string(d.Outcome)+cost(d.Cost), reason, status(d.Evidence.Status), d.Evidence.Detail, cleanup(d.Evidence.Cleanup)) + document(&d.Evidence)
	case events.Unknown:
		if d.Evidence != nil {
			return joined(string(d.Reason), d.Evidence.Detail, cleanup(d.Evidence.Cleanup))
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
		return joined(d.Code, d.Field) + ": " + d.Message
	case events.Completed:
		return joined(string(d.Outcome)+cost(d.Cost), status(d.Evidence.Status), d.Evidence.Detail) + document(&d.Evidence)
	case events.Spooled:
		return joined(cmp.Or(string(d.Outcome), "nothing proven")+", came late and outside of the log", status(d.Evidence.Status), d.Evidence.Detail)
	case events.Acknowledged:
		return joined("by "+string(d.By), d.Reason)
	case events.Contradicted:
		return string(d.Outcome)
	default:
		return rules(ev)
	}
}

// rules is Event of what concerns no single effect.
func rules(ev *events.Event) string {
	switch d := ev.Data.(type) {
	case events.LedgerOpened:
		if d.Standby {
			return "standby " + joined(d.Node, d.Program)
		}
		return "by " + joined(d.Node, d.Program)
	case events.LedgerRecovered:
		return "from " + d.From + ", last good " + d.LastGood.String()
	case events.OperationRegistered:
		return string(ev.Operation) + " v" + Number(d.Version)
	case events.OperationRetired:
		return string(ev.Operation) + " v" + Number(d.Version)
	case events.LimitsChanged:
		return "revision " + Number(d.Revision)
	case events.KeyChanged:
		return joined("of "+string(d.Key), d.PublicKey)
	case events.PolicyChanged:
		return "revision " + Number(d.Revision)
	case events.AccessChanged:
		return joined("revision "+Number(d.Revision), Count(len(d.Users), "user", "users"))
	case events.PasskeysChanged:
		return joined(string(d.User), Count(len(d.Passkeys), "passkey", "passkeys"))
	case events.TaskOpened:
		return Amounts(d.Budgets) + required(d.Require)
	case events.TaskClosed:
		return d.Reason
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

func retry(r *events.Retry) string {
	if r == nil {
		return ""
	}
	return ", attempt " + strconv.Itoa(r.Number) + " after " + string(r.Previous)
}

func required(all []events.Guarantee) string {
	if len(all) == 0 {
		return ""
	}
	return ", requires " + Guarantees(all)
}

func permitted(a events.Authorization) string {
	if a.Kind == events.AuthorizationPolicy {
		return "by policy revision " + Number(a.PolicyRevision)
	}
	return "by " + string(a.Approver)
}

// OwnLines are what a reservation holds in one task, without its ancestors.
func OwnLines(task events.TaskID, lines []events.ReservationLine) events.Amounts {
	out := events.Amounts{}
	for _, l := range lines {
		if l.TaskID == task {
			out[l.Unit] = l.Amount
		}
	}
	return out
}

func upTo(a events.Amounts) string {
	if len(a) == 0 {
		return ""
	}
	return ", at most " + Amounts(a)
}

func cost(a events.Amounts) string {
	if len(a) == 0 {
		return ""
	}
	return ", cost " + Amounts(a)
}

func status(status int64) string {
	if status == 0 {
		return ""
	}
	return "status " + strconv.FormatInt(status, 10)
}

// joined puts commas between what is not empty.
func joined(parts ...string) string {
	var out []string
	for _, p := range parts {
		if p != "" {
			out = append(out, p)
		}
	}
	return strings.Join(out, ", ")
}
