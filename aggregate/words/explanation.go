package words

import (
	"strings"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// Explanation returns the remarks that the node has added to an event of an effect.
func Explanation(item wire.HistoryItem) (lines []string) {
	if item.Policy != nil {
		lines = append(lines, Ruling(item.Policy))
	}
	for _, w := range item.Waits {
		lines = append(lines, describeWait(w))
	}
	if item.Unexplained {
		lines = append(lines, "rules or waits may be missing here, because an earlier entry is unreadable or not indexed yet")
	}
	return lines
}

// Ruling describes why the policy demanded an approval, or which revision refused an effect.
func Ruling(r *wire.Ruling) string {
	revision := "policy revision " + Number(r.Revision)
	if r.Decision == "deny" {
		return "denied by " + revision
	}
	if len(r.ApprovalRequiredBy) == 0 {
		return "approval required by " + revision + ", in which no rule allows it without one"
	}
	var rules []string
	for _, rule := range r.ApprovalRequiredBy {
		rules = append(rules, "rule "+rule.Policy+" ("+Count(rule.Approvals, "approval", "approvals")+labeled(" from", rule.Group)+")")
	}
	return "approval required by " + revision + ", " + strings.Join(rules, " and ")
}

// Attribution describes the stated author and reason of a change, or returns "". The warning comes first,
// where the stated text cannot displace it.
func Attribution(a events.Attribution) string {
	return labeled("stated, not authenticated:", joinNonEmpty(labeled("by", a.By), labeled("reason:", a.Reason)))
}

func describeWait(w wire.Wait) string {
	length, since := Duration(w.Until.Sub(w.Since)), w.Since.Time().Format(time.RFC3339)
	switch w.Cause {
	case wire.WaitPause:
		text := "held by a pause of " + w.Scope.Describe() + labeled(" by", string(w.By)) + " from " + since
		if !w.Until.IsZero() {
			text += " for " + length
		}
		return text + ": " + w.Reason
	case wire.WaitDelay:
		return "held by a delay of " + length + " before this retry"
	case wire.WaitRestart:
		return "still waiting when a node started or took over at " + since
	case wire.WaitOther:
		return "waited " + length + " without a pause or a delay; the node's own log has other holds, such as an outage"
	}
	return "held by " + string(w.Cause) + " from " + since // the node is newer than this program
}

// describeRules names the policy's revision, and its rules that allowed an effect.
func describeRules(a events.Authorization) string {
	label := "rule"
	if len(a.Determining) > 1 {
		label = "rules"
	}
	return joinNonEmpty("policy revision "+Number(a.PolicyRevision), labeled(label, strings.Join(a.Determining, " and ")))
}

// describeLiftedLimits names the soft limits that demanded an approval.
func (u Units) describeLiftedLimits(l events.Lifts) (text string) {
	for _, limit := range l.Limits {
		text += ", above the limit of " + u.FormatLimit(limit.TaskLimit) + " in task " + string(limit.TaskID)
	}
	return text
}
