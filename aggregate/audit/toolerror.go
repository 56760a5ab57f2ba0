package audit

import (
	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
)

// noteToolError recognizes the error of a guarded tool.
func (a *Audit) noteToolError(e *effectRecord, d events.Unknown) {
	if e.IsToolError || d.Reason != events.ReasonUnclassified || d.Evidence == nil || d.Evidence.Status != 1 {
		return
	}
	c := a.rules.lookupContract(&e.Prepared.Binding)
	e.IsToolError = c != nil && c.Guarded && len(e.Prepared.Binding.MaxCost) == 0
	if a.countsAsSent(e) {
		a.countToolError(e)
	}
}

// countsAsSent reports whether limits count the unknown effect e only in the window of its claim.
func (a *Audit) countsAsSent(e *effectRecord) bool { return e.IsToolError && a.head.Format >= 6 }

func (a *Audit) countToolError(e *effectRecord) {
	e.CountsAt = e.Claimed
	a.adjustLimitReservations(e, -1)
	a.chargeLimits(e, events.Amounts{aggregate.UnitEffects: 1})
}

// countEarlierToolErrors runs at the upgrade to log format 6.
func (a *Audit) countEarlierToolErrors() {
	for _, e := range a.effects.inMemory { // unknown effects are never evicted
		if e.IsToolError && e.Stage == stageUnknown {
			a.countToolError(e)
		}
	}
}
