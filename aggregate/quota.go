package aggregate

import (
	"slices"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// checkQuota refuses a new effect that would have to wait, if `prepared_per_principal` effects of its producer
// already do (invariant A37). `permit` is nil unless the decision goes on to admit the effect.
func (t *draft) checkQuota(e *Effect, permit *events.Permit) *wire.Error {
	waiting, _ := t.s.prepared.Get(string(e.Actor()))
	if quota := t.s.head.Limits.PreparedPerPrincipal; quota <= 0 || waiting < quota {
		return nil
	}
	if t.keepsQuotaUsage(e, permit) {
		return nil
	}
	if refusal := t.checkResourceLimits(e); refusal != nil {
		return refusal
	}
	return wire.NewError(wire.QuotaExceeded, "the request would have to wait, and the principal has reached its maximum number "+
		"of prepared effects (prepared_per_principal)")
}

// checkQuota applies the quota to the result of [draft.authorizeNew].
func (c Prepare) checkQuota(t *draft, e *Effect, permit *events.Permit, ends events.Reason) *wire.Error {
	if ends != "" {
		return nil
	}
	if !c.Admit {
		permit = nil
	}
	refusal := t.checkQuota(e, permit)
	if refusal != nil && refusal.Code == wire.QuotaExceeded && c.Queued != 0 && c.Replaces == "" {
		refusal.Shortfall = t.findOwnShortfall(e) // it lets the intake deny the request
	}
	return refusal
}

// findOwnShortfall returns the spent budget or the hard limit of e's own task that e exceeds. It
// returns nil if there is none, or if the task has no parent. A budget that is only reserved may be
// released, so it does not count.
func (t *draft) findOwnShortfall(e *Effect) *events.Shortfall {
	task := t.s.Task(e.Tenant, e.TaskID())
	if task == nil || task.Parent == "" {
		return nil
	}
	own := []*Task{task}
	for _, l := range linesInChainOrder(e, own) {
		if a := task.Accounts[l.Unit]; l.Amount > a.Max-a.Spent {
			return task.budgetExceededError(l.Unit, l.Amount, t.s.Format()).Shortfall
		}
	}
	hard := slices.DeleteFunc(t.s.findLimitViolations(e, own, t.in.At), func(x limitViolation) bool { return x.IsSoft() })
	if len(hard) == 0 {
		return nil
	}
	worst := longestViolation(hard)
	return worst.toError(t.in.At, t.s.head.Clock).Shortfall
}

// keepsQuotaUsage reports whether the new effect leaves its producer with no more unadmitted effects than before.
func (t *draft) keepsQuotaUsage(e *Effect, permit *events.Permit) bool {
	switch {
	case t.displaced.isBeforeAdmission():
		return true
	case permit == nil:
		return false
	case t.displaced != nil: // the decision is rolled back unless it admits e
		return true
	}
	permitted := *e
	permitted.Permit = permit
	_, refusal := (&draft{s: t.s, in: t.in}).buildAdmittedEvent(&permitted)
	return refusal == nil
}

// checkResourceLimits refuses an effect that exceeds a limit per resource, unless an approver can lift that.
// The refusal is final, so the request does not stop the queue for other resources.
func (t *draft) checkResourceLimits(e *Effect) *wire.Error {
	all := slices.DeleteFunc(t.s.findLimitViolations(e, t.s.taskWithAncestors(e.Tenant, e.TaskID()), t.in.At), func(x limitViolation) bool {
		isLiftable := x.IsSoft() && t.s.canRequestApproval(e)
		return x.Per != events.PerResource || isLiftable
	})
	if len(all) == 0 {
		return nil
	}
	worst := longestViolation(all)
	refusal := worst.toError(t.in.At, t.s.head.Clock)
	refusal.Message += "; no effect was created, because the quota prepared_per_principal is full"
	return refusal
}
