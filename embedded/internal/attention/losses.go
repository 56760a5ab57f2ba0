package attention

import (
	"slices"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// lossTTL is how long a loss is reported if no retained denial is left with which it could be dismissed.
const lossTTL = 24 * time.Hour

// A Loss records that the denial stream has dropped denials which needed attention.
type Loss struct {
	Tenant    events.Tenant        `json:"tenant"`
	Operation events.OperationName `json:"operation,omitzero"`
	Count     int                  `json:"count"`
	Through   events.Instant       `json:"through"` // the time of the newest of them
	At        events.Instant       `json:"at"`      // when that one was dropped
}

func (l Loss) isDismissed(s *aggregate.State) bool {
	return l.Through <= s.DenialsDismissedThrough(l.Tenant, l.Operation)
}

func (l Loss) isReported(s *aggregate.State, now events.Instant, denied []Item) bool {
	if l.isDismissed(s) {
		return false
	}
	return now.Sub(l.At) < lossTTL || slices.ContainsFunc(denied, func(item Item) bool {
		return item.Tenant == l.Tenant && item.Operation == l.Operation && item.Since <= l.At
	})
}

// AddLosses returns a copy of the losses that includes those of some discarded denials.
func AddLosses(losses []Loss, s *aggregate.State, discarded []*wire.Denial, now events.Instant) []Loss {
	losses = slices.DeleteFunc(slices.Clone(losses), func(l Loss) bool { return l.isDismissed(s) })
	if len(discarded) == 0 || s.Format() < 6 {
		return losses
	}
	s, registered := s.Reading(), newRegistry(s)
	for _, d := range discarded {
		in := registered.scopeOfDenial(d)
		if !isOpen(s, d, in) {
			continue
		}
		i := slices.IndexFunc(losses, func(l Loss) bool { return in == scope{l.Tenant, l.Operation} })
		if i < 0 {
			i = len(losses)
			losses = append(losses, Loss{Tenant: in.tenant, Operation: in.operation})
		}
		l := &losses[i]
		l.Count, l.Through, l.At = l.Count+1, max(l.Through, d.Time), now
	}
	return losses
}
