package words

import (
	"cmp"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// LiftedBy returns a suffix that names who may lift a soft limit or a business key, as in " by 2
// from finance". It returns "" if any one approver may.
func LiftedBy(group string, approvals int) string {
	if group == "" && approvals <= 1 {
		return ""
	}
	return " by " + aggregate.QuorumWords([]wire.Quorum{{Group: group, Needed: max(approvals, 1)}})
}

// describeLimit describes a limit, such as "limit USD 50.00 per day".
func (u Units) describeLimit(l events.TaskLimit) string {
	if l.IsSoft() {
		return "approval" + LiftedBy(l.Approvers, l.Approvals) + " required above " + u.FormatLimit(l)
	}
	return "limit " + u.FormatLimit(l)
}

func (u Units) describeLimits(all []events.TaskLimit) (text string) {
	for _, l := range all {
		text = joinNonEmpty(text, u.describeLimit(l))
	}
	return text
}

// describeAmendment lists the task settings that an amendment changed.
func (u Units) describeAmendment(d events.TaskAmended) string {
	parts := []string{"revision " + Number(d.Revision)}
	if len(d.Budgets) > 0 {
		parts = append(parts, "budget "+u.FormatAll(d.Budgets))
	}
	if len(d.Exposure) > 0 {
		parts = append(parts, "exposure "+u.FormatAll(d.Exposure))
	}
	if d.Limits != nil {
		parts = append(parts, cmp.Or(u.describeLimits(*d.Limits), "no limits"))
	}
	for _, h := range d.Holders {
		parts = append(parts, "holder "+string(h))
	}
	if d.ExpiresAt != 0 {
		parts = append(parts, "expires "+d.ExpiresAt.Time().Format(time.RFC3339))
	}
	if d.Zone != nil {
		parts = append(parts, "time zone "+d.Zone.Name)
	}
	return joinNonEmpty(parts...)
}
