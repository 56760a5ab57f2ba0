package aggregate

import (
	"cmp"
	"maps"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
)

// Pacing is the set of settings that decide when an admitted effect is sent.
type Pacing struct {
	Rate        operation.Rate
	HoldAfter   int64                     // 0 if failed sends never hold the effect
	PerResource *operation.ResourcePacing // nil if the resources are not paced separately
	// IsPaced is true if the effect can wait for the rate, a hold, a connection or a delay that the
	// service requests. Only the leader sends such an effect.
	IsPaced bool
	// WaitsForService is true if `on_unreachable: wait` or a `hold_after` applies to the effect.
	WaitsForService bool
}

// PacingOf returns the pacing of the effects that are bound to the contract version `own`. The
// `rate`, `hold_after` and `per_resource` of the newest unretired version take precedence, where that
// version sets them, so that a correction applies to the whole backlog.
func (s *State) PacingOf(own *operation.Contract) Pacing {
	newest := own
	if o := s.Operation(own.Name, 0); o != nil {
		newest = o.Contract
	}
	p := Pacing{Rate: cmp.Or(newest.Rate, own.Rate), HoldAfter: cmp.Or(newest.HoldAfter, own.HoldAfter),
		PerResource: cmp.Or(newest.PerResource, own.PerResource)}
	p.IsPaced = own.HonorsRetryAfter() || p.Rate.Count > 0 || p.HoldAfter > 0 || p.PerResource != nil
	p.WaitsForService = own.WaitsIfUnreachable || p.HoldAfter > 0
	return p
}

// trackRate updates [Head.NextByRate] for the claim of e.
func (s *State) trackRate(e *Effect) {
	op := s.contract(&e.Prepared.Binding)
	if s.Format() < 5 || op == nil {
		return
	}
	if rate := s.PacingOf(op.Contract).Rate; rate.Count > 0 {
		next := map[events.OperationName]events.Instant{} // the old map is shared with other branches
		maps.Copy(next, s.head.NextByRate)
		next[e.Operation()] = e.Claim.At.Add(rate.Interval())
		s.head.NextByRate = next
	}
}
