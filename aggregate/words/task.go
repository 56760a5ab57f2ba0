package words

import (
	"cmp"
	"time"

	"github.com/effectd/effectd/events"
)

// describeLimit describes a limit, such as "limit usd_cents=5000/day".
func describeLimit(l events.TaskLimit) string {
	if l.IsSoft() {
		return "approval required above " + l.String()
	}
	return "limit " + l.String()
}

func describeLimits(all []events.TaskLimit) (text string) {
	for _, l := range all {
		text = joinNonEmpty(text, describeLimit(l))
	}
	return text
}

// describeAmendment lists the task settings that an amendment changed.
func describeAmendment(d events.TaskAmended) string {
	parts := []string{"revision " + Number(d.Revision)}
	if len(d.Budgets) > 0 {
		parts = append(parts, "budget "+Amounts(d.Budgets))
	}
	if len(d.Exposure) > 0 {
		parts = append(parts, "exposure "+Amounts(d.Exposure))
	}
	if d.Limits != nil {
		parts = append(parts, cmp.Or(describeLimits(*d.Limits), "no limits"))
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
