package offline

import (
	"cmp"
	"maps"
	"slices"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
)

// A Resumption has the facts of a log with a gap that select the owner's remaining steps.
type Resumption struct {
	// Since is the start of the newest gap, on the wall clock.
	Since     events.Instant
	LogFormat int
	// Blocked lists the operations that refuse new effects, or will.
	Blocked []events.OperationName
	// NeedsQuery is set if an operation has a query that only an operator can start.
	NeedsQuery  bool
	HasWebhooks bool
	// Operators lists the operators of the tenants that have effects, or else of all tenants.
	Operators []events.User
}

// describeResumption returns the facts that hold once the confirmation is in the log.
func describeResumption(confirmation home.Confirmation, end *aggregate.State) Resumption {
	var place ConfirmedPlace
	place.listBlocked(confirmation, end)
	r := Resumption{LogFormat: end.Format(), Blocked: append(place.Refused, slices.Sorted(maps.Keys(place.Until))...)}
	since := confirmation.Since
	if gap := end.Head().Gap; gap != nil {
		since = cmp.Or(since, gap.From)
	}
	r.Since = end.Head().Clock.WallTime(since)
	for _, o := range end.Operations() {
		c := o.Contract
		r.HasWebhooks = r.HasWebhooks || c.Webhook != nil
		if c.Reconcile != nil && c.Reconcile.Query && !c.Reconcile.Auto {
			r.NeedsQuery = true
		}
	}
	hasEffects := map[events.Tenant]bool{}
	end.EachTotal(func(t *aggregate.Total) bool {
		hasEffects[t.Tenant] = true
		return true
	})
	r.Operators = slices.DeleteFunc(slices.Clone(end.Users()), func(u events.User) bool { return u.Role != events.RoleOperator })
	if busy := slices.DeleteFunc(slices.Clone(r.Operators), func(u events.User) bool { return !hasEffects[u.Tenant] }); len(busy) > 0 {
		r.Operators = busy
	}
	return r
}

// describeResumption describes the recovered log. Its audit may end before the entry that records the gap.
func (rec *recovery) describeResumption() Resumption {
	if !rec.historyMissing {
		return Resumption{}
	}
	end := rec.audit.State()
	return describeResumption(home.Confirmation{HistoryMissing: true, Since: cmp.Or(rec.gapStart, end.Head().Time)}, end)
}
