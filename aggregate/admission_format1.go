package aggregate

import (
	"fmt"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// format1AdmitError returns the reason why an effect was not admitted when it was approved, or nil. Log format 1
// does not record the reason, and later states no longer show it, so the fold derives it with the rules of that
// format. They are kept apart from today's admission, which is therefore free to change.
func (s *State) format1AdmitError(e *Effect) *wire.AdmitError {
	if e.Permit.Authorization.Kind != events.AuthorizationApproval || e.Prepared.OnPermit != events.OnPermitAdmit {
		return nil
	}
	if run := s.Run(e.Tenant, e.Prepared.Context.RunID); run != nil && run.Outcome != "" {
		return &wire.AdmitError{Code: wire.RunFinished, Message: "run_id: the run has its outcome"}
	}
	lines := linesInChainOrder(e, s.taskWithAncestors(e.Tenant, e.TaskID()))
	for _, l := range lines {
		task := s.Task(e.Tenant, l.TaskID)
		account, hasBudget := task.Accounts[l.Unit]
		limit, isCapped := task.Exposure[l.Unit]
		switch prefix := fmt.Sprintf("%s: task %s", l.Unit, task.ID); {
		case l.Amount > account.available() && !hasBudget:
			return &wire.AdmitError{Code: wire.BudgetExceeded, Message: prefix + " has no budget in this unit, only in " + task.describeUnits()}
		case l.Amount > account.available():
			return &wire.AdmitError{Code: wire.BudgetExceeded, Message: fmt.Sprintf("%s has %d left and the effect may cost %d", prefix, account.available(), l.Amount)}
		case isCapped && l.Amount+account.Reserved > limit:
			return &wire.AdmitError{Code: wire.ExposureExceeded, Message: prefix + " would be exposed beyond its cap"}
		}
	}
	if _, fits := (&draft{s: s}).admissionWith(e, sortLines(lines)); !fits {
		return &wire.AdmitError{Code: wire.RecordTooLarge, Message: "the reservation in task and ancestors exceeds the record limit of the ledger"}
	}
	return nil
}
