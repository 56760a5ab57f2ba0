package intake

import (
	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
)

// Note records the refusal of a direct request, whatever its code. It does not block, and only counts
// the denial if too many are waiting to be stored (invariant I7).
func (d *Denials) Note(r endpoint.Request, refusal *wire.Error) {
	denial := newDenial(d.now(), aggregate.Caller{Tenant: r.Caller.Tenant, Principal: r.Caller.Principal}, r.Verb, refusal)
	denial.RunID, denial.CausalID = parseStep(r.Body)
	select {
	case d.queue <- denial:
	default:
		d.dropped.Add(1)
	}
}
