package holdreason

import (
	"context"
	"sync"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A route identifies effects that wait for the same reason, apart from their own delays.
type route struct {
	operation  events.OperationName
	version    int64
	tenant     events.Tenant
	credential events.Digest
}

func routeOf(e *aggregate.Effect) route {
	return route{e.Operation(), e.Prepared.Binding.OperationVersion, e.Tenant, e.Permit.CredentialSHA256}
}

// Waits returns what holds each admitted effect of s. The times and the forecast follow from the log, so
// they are the same on every node and after a restart. The work is done at the first admitted effect.
func (h *Annotator) Waits(ctx context.Context, s *aggregate.State, now events.Instant) func(*aggregate.Effect) aggregate.Wait {
	load := sync.OnceValues(func() (map[route]aggregate.Wait, func(*aggregate.Effect) bool) {
		return h.routeWaits(ctx, s, now), monitor.LateEffects(s, now)
	})
	return func(e *aggregate.Effect) aggregate.Wait {
		if e == nil || e.State != wire.StateAdmitted || e.IsCall() || s.PauseOf(e) != nil {
			return aggregate.Wait{}
		}
		routes, isLate := load()
		w, from := routes[routeOf(e)], s.SendableFrom(e)
		isMoving := w.HeldBy == wire.HeldByRate || w.HeldBy == wire.HeldByConcurrency
		isBrief := now.Sub(w.Since) < aggregate.AttentionGrace
		switch {
		case w.HasOldSecrets:
		case w.HeldBy == "", from > now && isMoving, from > now && isBrief:
			w = aggregate.Wait{Since: max(w.Since, from)}
		case isBrief && w.HeldBy == wire.HeldByRetryAfter: // throttling must not rename another trouble
			w.HeldBy = ""
		}
		w.WillExpire = isLate(e)
		return w
	}
}

// routeWaits asks the dispatcher about the effect of each route that has been sendable the longest.
func (h *Annotator) routeWaits(ctx context.Context, s *aggregate.State, now events.Instant) map[route]aggregate.Wait {
	cohorts := map[route]aggregate.Cohort{}
	eachAdmitted(s, monitor.Owner(), func(c aggregate.Cohort, isPaused bool) {
		if isPaused {
			return
		}
		r := routeOf(c.Effect)
		if other, isKnown := cohorts[r]; !isKnown || s.SendableFrom(c.Effect) < s.SendableFrom(other.Effect) {
			cohorts[r] = c
		}
	})
	var query heldEffectsQuery
	oldest := map[route]*aggregate.Effect{}
	for r, c := range cohorts {
		oldest[r] = s.FirstMember(c)
		query.Effects = append(query.Effects, oldest[r].ID)
	}
	reasons, inFlight := h.lookUpReasons(ctx, query).Effects, monitor.CountInFlight(s)
	waits := map[route]aggregate.Wait{}
	for r, e := range oldest {
		w := waitOf(s, e, reasons[e.ID].HeldBy, inFlight[r.operation] > 0, now)
		w.HasOldSecrets = h.hasOldSecrets(s, r)
		waits[r] = w
	}
	return waits
}

func (h *Annotator) hasOldSecrets(s *aggregate.State, r route) bool {
	op := s.Operation(r.operation, r.version)
	if op == nil || r.credential == "" || s.RejectedCredential(r.operation) == "" {
		return false
	}
	current := h.Fingerprint(op.Contract)
	return current != "" && current != r.credential
}

// waitOf returns the wait of the route whose oldest effect is e. A route counts as moving only if the
// log shows that, because a slot is also in use while a connection hangs.
func waitOf(s *aggregate.State, e *aggregate.Effect, reported wire.HeldBy, isSending bool, now events.Instant) aggregate.Wait {
	name, from := e.Operation(), s.SendableFrom(e)
	var interval time.Duration
	if op := s.Operation(name, e.Prepared.Binding.OperationVersion); op != nil {
		interval = s.PacingOf(op.Contract).Rate.Interval()
	}
	w, moved := aggregate.Wait{}, s.ProgressOf(name).At
	switch {
	case reported == wire.HeldByUnreachable, reported == wire.HeldByCredential:
		w.HeldBy, moved = reported, s.RouteMovedAt(e) // other routes may work
	case s.IsHeld(e):
		w.HeldBy = wire.HeldByFailing
	case reported == wire.HeldByRetryAfter && from <= now:
		w.HeldBy = reported
	case reported == wire.HeldByRate, interval > 0 && now <= s.Head().NextByRate[name].Add(interval): // a poll can take a turn
		w.HeldBy = wire.HeldByRate
	case isSending:
		w.HeldBy = wire.HeldByConcurrency
	}
	w.Since = min(now, max(from, moved.Add(interval)))
	if s.IsHeld(e) { // the probes replace the oldest effects
		w.Since = min(w.Since, s.HoldOfVersion(name, e.Prepared.Binding.OperationVersion).Since)
	}
	return w
}
