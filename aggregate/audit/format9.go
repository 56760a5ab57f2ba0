package audit

import "github.com/effectd/effectd/events"

// describeFormat9Feature names the part of an event that needs log format 9, or returns "". It covers returns,
// gaps and [events.About].
func describeFormat9Feature(data events.Data) string {
	if about, _ := aboutOf(data); about != nil {
		return `"about"`
	}
	what, isUsed := "a return", false
	switch d := data.(type) {
	case events.Returned, events.EvidenceDeferred, events.KeyReported, events.KeysDismissed:
		what, isUsed = "the event "+string(d.Type()), true
	case events.Prepared:
		what, isUsed = `"from_gap"`, d.Binding.FromGap != nil
	case events.LedgerRecovered:
		what, isUsed = `"lists"`, d.Confirmed != nil && len(d.Confirmed.Lists) > 0
	case events.Contradicted:
		isUsed = d.Outcome == events.OutcomeReturned
	case events.EvidenceUnapplied:
		isUsed = d.Cause == events.UnappliedNoReturnRule
	default:
	}
	if !isUsed {
		return ""
	}
	return what
}

// aboutOf returns an event's `about`, and reports whether its type has that member.
func aboutOf(data events.Data) (about *events.About, hasMember bool) {
	switch d := data.(type) {
	case events.Settled:
		return d.About, true
	case events.Unknown:
		return d.About, true
	case events.Refused:
		return d.About, true
	case events.Completed:
		return d.About, true
	case events.Returned:
		return d.About, true
	default:
		return nil, false
	}
}

// checkAbout checks that an event's `about` repeats the values of e's `prepared` event.
func (a *Audit) checkAbout(ev *events.Event, e *effectRecord, isRequired bool) {
	about, hasMember := aboutOf(ev.Data)
	if about == nil {
		if hasMember && isRequired {
			a.check(rulePairs, false, EnvelopeMismatch, `the event lacks "about", which log format 9 requires`)
		}
		return
	}
	b := &e.Prepared.Binding
	want := events.About{Producer: e.actor(), Step: e.link().FirstCausalID, Resource: b.Resource, BusinessKey: b.BusinessKey}
	a.check(rulePairs, *about == want, EnvelopeMismatch, `"about" does not match the effect's producer, step, resource and business key`)
}
