package audit

import (
	"slices"

	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
)

// requireFormat4 records a finding if the named feature is used before log format 4.
func (a *Audit) requireFormat4(what string) {
	a.check(ruleLedger, a.head.Format >= 4, UnknownVersion, what+" is not allowed before log format 4")
}

// checkOlderFormat checks that an entry of an older format has none of the events and members that
// later formats added.
func (a *Audit) checkOlderFormat(ev *events.Event) {
	if what := describeFormat9Feature(ev.Data); what != "" {
		a.check(ruleLedger, a.head.Format >= 9, UnknownVersion, what+" is not allowed before log format 9")
	}
	if what := describeFormat7Feature(ev.Data); what != "" {
		a.check(ruleLedger, a.head.Format >= 7, UnknownVersion, what+" is not allowed before log format 7")
	}
	if what := describeFormat6Feature(ev); what != "" {
		a.check(ruleLedger, a.head.Format >= 6, UnknownVersion, what+" is not allowed before log format 6")
	}
	if a.head.Format >= 4 {
		return
	}
	if what := describeFormat4Feature(ev.Data); what != "" {
		a.requireFormat4(what)
	}
}

// describeFormat4Feature names the part of an event that needs log format 4, or returns "".
func describeFormat4Feature(data events.Data) string {
	what, used := "", false
	switch d := data.(type) {
	case events.Corrected, events.Corroborated, events.EvidenceUnapplied, events.Retained, events.StepEnded, events.MarkForgotten, events.ConfigApplied, events.AccountPinned:
		what, used = "the event type "+string(d.Type()), true
	case events.Prepared:
		what, used = "a token in an effect's context", d.Context.Auth.TokenID != "" || d.Context.Auth.Source == events.AuthToken
		if hasFormat4Values(d.Binding.References) {
			return "a reference with an operation, a resource, a cost or an outcome"
		}
	case events.Permitted:
		what, used = "an override that lists holders or approvers", isFormat4Lifts(d.Permit.Authorization.Lifts)
		if d.Permit.QueryCredentialSHA256 != "" {
			return "a permit that records the secrets of a query"
		}
	case events.Approved:
		signed, _ := policy.ParseStatement(d.Statement) // the signature check reports an invalid statement
		what, used = "an override that lists holders or approvers", isFormat4Lifts(signed.Lifts)
	case events.Refused:
		what, used = "the reason "+string(events.ReasonKeyOutdated), d.Reason == events.ReasonKeyOutdated
	case events.Settled:
		what, used = "a stated cost, or the reason "+string(events.ReasonKeyOutdated), len(d.StatedCost) > 0 || d.Reason == events.ReasonKeyOutdated
	case events.Completed:
		what, used = "a stated or released cost", len(d.StatedCost)+len(d.Released) > 0
	case events.Contradicted:
		what, used = "a contradiction that lists its values", len(d.Differs)+len(d.StatedCost) > 0 || d.ProviderRef != "" || d.Means != ""
	case events.AccessChanged:
		what, used = "a user with an email address", slices.ContainsFunc(d.Users, func(u events.User) bool { return u.Email != "" })
	case events.PasskeysChanged:
		what, used = "a passkey that only signs in", slices.ContainsFunc(d.Passkeys, func(p events.Passkey) bool { return p.SignInOnly })
	case events.TaskOpened:
		what, used = "a limit that names its approvers", slices.ContainsFunc(d.Limits, namesApprovers)
	case events.TaskAmended:
		what, used = "a limit that names its approvers", d.Limits != nil && slices.ContainsFunc(*d.Limits, namesApprovers)
	default: // format 4 added nothing to the other events
	}
	if !used {
		return ""
	}
	return what
}

func isFormat4Lifts(l *events.Lifts) bool {
	return l != nil && (len(l.Holders) > 0 || slices.ContainsFunc(l.Limits, func(x events.LiftedLimit) bool { return namesApprovers(x.TaskLimit) }))
}

func namesApprovers(l events.TaskLimit) bool { return l.Approvers != "" || l.Approvals != 0 }
