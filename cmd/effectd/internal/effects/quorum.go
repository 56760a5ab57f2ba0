package effects

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// describeApprovals describes the approval progress of an effect that needs several approvals or
// approval from a specific group, as in "1 of 2, by main/ann; requires 2 from finance". It returns
// "" if a single approval from any approver is enough.
func describeApprovals(signed []events.Actor, needed int, quorums []wire.Quorum) string {
	if needed <= 1 && len(quorums) == 0 {
		return ""
	}
	text := fmt.Sprintf("%d of %d", len(signed), needed)
	if len(signed) > 0 {
		text += ", by " + display.Join(signed)
	}
	if len(quorums) > 0 {
		text += "; requires " + aggregate.QuorumWords(quorums)
	}
	return text
}

// formatPermitApprovals is like [describeApprovals], but takes the approvals from an effect's
// permit. It returns "" if p is nil.
func formatPermitApprovals(p *wire.Permit) string {
	if p == nil || p.Approvals == nil {
		return ""
	}
	return describeApprovals(*p.Approvals, p.Needed, *cmp.Or(p.Quorums, new([]wire.Quorum)))
}

// describeLifts describes each control that an approval of x overrides, and who may override it.
func describeLifts(p *cli.Page, lifts events.Lifts, x *wire.Pending) (controls []string) {
	if lifts.DuplicateOf != "" {
		var key wire.Quorum
		if i := slices.IndexFunc(x.Quorums, func(q wire.Quorum) bool { return q.Policy == "business key" }); i >= 0 {
			key = x.Quorums[i]
		}
		controls = append(controls, "the business key "+x.BusinessKey+", held by "+display.Join(keyHolders(x))+describeLifters(key.Group, key.Needed))
	}
	for _, l := range lifts.Limits {
		controls = append(controls, "the soft limit "+p.Limit(l.TaskLimit)+" of task "+string(l.TaskID)+describeLifters(l.Approvers, l.Approvals))
	}
	return controls
}

func describeLifters(group string, approvals int) string {
	if by := words.LiftedBy(group, approvals); by != "" {
		return "; needs approval" + by
	}
	return ""
}

// pendingReason explains why an effect is waiting for approval. If the effect needs several
// approvals, the text starts with the number received so far, as in "1 of 2 approvals".
func pendingReason(p *cli.Page, x *wire.Pending) string {
	reason := p.AllUnits().ApprovalReason(x)
	if x.Needed <= 1 {
		return reason
	}
	return fmt.Sprintf("%d of %d approvals; %s", len(x.Approvals), x.Needed, reason)
}
