package main

import (
	"fmt"
	"strings"

	"github.com/effectd/effectd/aggregate"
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
		names := make([]string, len(signed))
		for i, a := range signed {
			names[i] = string(a)
		}
		text += ", by " + strings.Join(names, ", ")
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
	var quorums []wire.Quorum
	if p.Quorums != nil {
		quorums = *p.Quorums
	}
	return describeApprovals(*p.Approvals, p.Needed, quorums)
}

// pendingReason explains why an effect is waiting for approval. If the effect needs several
// approvals, the text starts with the number received so far, as in "1 of 2 approvals".
func pendingReason(x *wire.Pending) string {
	if x.Needed <= 1 {
		return x.Reason
	}
	return fmt.Sprintf("%d of %d approvals; %s", len(x.Approvals), x.Needed, x.Reason)
}
