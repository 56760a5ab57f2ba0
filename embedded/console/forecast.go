package console

import (
	"maps"
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A forecastCounter identifies a budget or a limit whose usage the forecast tracks.
type forecastCounter struct {
	task    events.TaskID
	limit   events.TaskLimit // for a budget, only the Unit field is set
	subject string           // the resource or principal, if the limit is counted per subject
}

// forecastShortfalls simulates approving the given effects in order, and sets Shortfall on each one
// that would not be sent now. The effects are simulated together because effects in different tasks
// can compete for the budget of a common ancestor. `stalled` lists the operations whose admitted
// effects are waiting for their service.
//
// The result is only a warning, because other effects can reserve or release budget at any time.
func (v *userRequest) forecastShortfalls(all []*approval, stalled []wire.Held) {
	taken, keys := map[forecastCounter]int64{}, map[string]bool{}
	for _, a := range all {
		key := string(a.Operation) + " " + a.Pending.BusinessKey
		if d := a.Pending.Duplicate; d != nil && !d.Approvable {
			a.Shortfall, a.IsBarred = "is a duplicate, which the operation's contract does not allow", true
			continue
		}
		if a.Pending.BusinessKey != "" && keys[key] {
			a.Shortfall, a.IsBarred = "duplicates another effect in this batch", true
			continue
		}
		var after map[forecastCounter]int64
		after, a.Shortfall = v.simulateAdmission(a, taken)
		if a.Shortfall == "" && v.isAdmittedOnApproval(a) {
			maps.Copy(taken, after)
			keys[key] = true
		}
		v.forecastDelay(a, stalled)
	}
}

// holdsAllResources reports whether a wait cannot be that of single resources.
func (v *userRequest) holdsAllResources(h wire.Held) bool {
	if h.HeldBy == wire.HeldByFailing {
		return v.state().HoldOf(h.Operation).InForce()
	}
	o := v.state().Operation(h.Operation, 0)
	return h.HeldBy != wire.HeldByRetryAfter || o == nil || o.Contract.PerResource == nil
}

// forecastDelay adds the obstacles that delay an effect even if the budgets cover it, and sets
// Remedy.
func (v *userRequest) forecastDelay(a *approval, stalled []wire.Held) {
	var obstacles, remedies []string
	if a.Shortfall != "" {
		obstacles, remedies = []string{a.Shortfall}, []string{"its task has room for it", "the producer repeats the request"}
	}
	if e := v.state().Effect(a.EffectID); e != nil && v.state().PauseOf(e) != nil {
		obstacles, remedies = append(obstacles, "falls under a pause"), append([]string{"an operator ends the pause"}, remedies...)
	} else if slices.ContainsFunc(stalled, func(h wire.Held) bool { return h.Operation == a.Operation && v.holdsAllResources(h) }) {
		obstacles, remedies = append(obstacles, "has to wait for its service"), append(remedies, "the service takes requests again")
	}
	a.Shortfall, a.Remedy = strings.Join(obstacles, " and "), strings.Join(remedies, " and ")
}

// isAdmittedOnApproval reports whether one more approval would trigger an admission attempt for the
// effect.
func (v *userRequest) isAdmittedOnApproval(a *approval) bool {
	e := v.state().Effect(a.EffectID)
	return e != nil && e.Prepared.OnPermit == events.OnPermitAdmit && len(a.Pending.Approvals)+1 >= a.Pending.Needed
}

// simulateAdmission simulates admitting an effect. The `taken` map holds the amounts that earlier
// effects in the simulation have used. It returns the new values of the affected counters, or the
// reason why the effect would not be admitted.
func (v *userRequest) simulateAdmission(a *approval, taken map[forecastCounter]int64) (after map[forecastCounter]int64, shortfall string) {
	after = map[forecastCounter]int64{}
	add := func(c forecastCounter, n int64) int64 {
		after[c] = taken[c] + n
		return after[c]
	}
	need := addAmounts(nil, a.MaxCost)
	need[effectCountUnit] = 1
	for _, t := range v.taskAndAncestors(a.TaskID) {
		for unit, n := range need {
			account := t.Accounts[unit]
			reserved := account.Reserved + add(forecastCounter{task: t.ID, limit: events.TaskLimit{Unit: unit}}, n)
			if reserved+account.Spent > account.Max {
				return nil, "exceeds the budget"
			}
			if limit, capped := t.Exposure[unit]; capped && reserved > limit {
				shortfall = "exceeds the exposure cap"
			}
		}
		for _, l := range v.state().LimitStatuses(t, v.now(), aggregate.LimitScope{Resource: a.Resource, Principal: a.Principal}) {
			subject := map[events.LimitScope]string{events.PerResource: operation.NormalizeKey(a.Resource), events.PerPrincipal: string(a.Principal)}[l.Per]
			n := need[l.Unit]
			if n > 0 && l.LimitUse != nil && l.Used+add(forecastCounter{t.ID, l.TaskLimit, subject}, n) > l.Max && !a.Pending.Lifts.OrZero().HasLimit(t.ID, l.TaskLimit) {
				shortfall = "exceeds a limit"
				if l.IsSoft() && l.Used+n <= l.Max {
					shortfall = "exceeds a soft limit when combined with the other effects in this batch, so it must be " +
						"approved separately afterward"
				}
			}
		}
	}
	return after, shortfall
}
