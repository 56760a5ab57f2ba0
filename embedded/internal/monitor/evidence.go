package monitor

import (
	"fmt"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
)

// evidenceFindings reports the open contradictions, and the evidence that could not be applied. A
// reader who oversees a tenant but may not read such an effect gets a finding that does not name it.
func (v *View) evidenceFindings(r Reader) (all []Finding) {
	s := v.State
	alarm := Finding{Alert: "EffectdContradicted", Listed: true}
	warning := Finding{Alert: "EffectdWarning", Check: "evidence", Warning: true, Listed: true}
	add := func(f Finding, t events.Tenant, format string, args ...any) {
		f.Tenant, f.Message = t, fmt.Sprintf(format, args...)
		all = append(all, f)
	}
	var hasHiddenAlarm, hasHiddenWarning bool
	s.EachContradicted(func(e *aggregate.Effect) bool {
		if !r.maySee(s, e) {
			hasHiddenAlarm = hasHiddenAlarm || r.oversees(e.Tenant)
			return true
		}
		release := ""
		if e.BusinessKey() != "" {
			release = "; if the action came back and no other one stands, correct the cost to the service's fee or to 0, and add --release-key, " +
				"so that it can be requested again"
		}
		summary := fmt.Sprintf("effect %s (%s) is contradicted by later evidence, so its recorded outcome or cost may be wrong", e.ID, e.Operation())
		alarm.advice = fmt.Sprintf("to close the alarm, review it with %s, and run either %s or %s%s",
			r.command(e.Tenant, hint.New("list", "--contradicted")),
			r.command(e.Tenant, hint.New("correct", "%s --cost UNIT=N --source TEXT --reference TEXT", e.ID)),
			r.command(e.Tenant, acknowledgeCommand(e.ID)), release)
		add(alarm, e.Tenant, "%s; %s", summary, alarm.advice)
		return true
	})
	s.EachUnapplied(func(u *aggregate.Unapplied) bool {
		if !r.maySeeAll(s, u.Tenant, u.Operation) && !r.maySee(s, s.Effect(u.EffectID)) {
			hasHiddenWarning = hasHiddenWarning || r.oversees(u.Tenant)
			return true
		}
		ifReturned := ""
		if u.Cause == events.UnappliedNoReturnRule {
			ifReturned = "; if the action came back, first run " +
				r.command(u.Tenant, hint.New("correct", "%s --cost UNIT=FEE --release-key --source TEXT --reference TEXT", u.EffectID))
		}
		add(warning, u.Tenant, "evidence for effect %s (%s) arrived at %s and could not be applied, because %s; compare the effect "+
			"with the service's records, then run %s%s", u.EffectID, u.Operation, formatTime(v.wallTime(u.Since)), words.UnappliedCause(u.Cause),
			r.command(u.Tenant, acknowledgeCommand(u.EffectID)), ifReturned)
		return true
	})
	alarm.Listed, warning.Listed = false, false // the console lists only effects that the user may read
	if hasHiddenAlarm {
		alarm.advice = "to close the alarm, ask an operator who may read it"
		add(alarm, r.user.Tenant, "an effect that you may not read is contradicted by later evidence; %s", alarm.advice)
	}
	if hasHiddenWarning {
		add(warning, r.user.Tenant, "evidence for an effect that you may not read could not be applied; tell an operator who may read it")
	}
	return all
}

func acknowledgeCommand(id events.EffectID) hint.Command {
	return hint.New("acknowledge", "%s --reason TEXT", id)
}

// OpenContradictions returns the number of contradictions, in all tenants, that no operator has
// closed.
func (v *View) OpenContradictions() (n int) {
	v.State.EachContradicted(func(e *aggregate.Effect) bool {
		n += e.OpenContradictions()
		return true
	})
	return n
}
