package holdreason

import (
	"context"
	"sync"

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

// A routeWait is the wait of a route, and the waits of its resources and tasks that can need attention.
type routeWait struct {
	aggregate.Wait
	resources *resourceWaits // nil if there are none
	tasks     taskWaits
}

// Waits returns what holds each admitted effect of s. The times and the forecast follow from the log, so
// they are the same on every node and after a restart, apart from those of resources and tasks.
// The work is done at the first admitted effect.
//
// A backlog's wait counts from its latest progress plus one interval of its rate, or from when its oldest
// effect could first be sent, if that is later. Probes and a change of `held_by` do not restart it. For
// `unreachable` and `credential`, only progress of the same tenant and version counts.
//
// The forecast is [monitor.LateEffects]. It uses the slowest of three paces: the rate, the average time of a
// send divided by `concurrency`, and the pace at which effects have been leaving the backlog. The observations
// in [aggregate.Progress] start again with a new version, and after a silence of more than 4 s plus three
// intervals of the rate. A backlog has the `concurrency` of the version with most of its effects, and keeps its
// time of a send until the next result.
func (h *Annotator) Waits(ctx context.Context, s *aggregate.State, now events.Instant) func(*aggregate.Effect) aggregate.Wait {
	load := sync.OnceValues(func() (map[route]routeWait, func(*aggregate.Effect) bool) {
		return h.routeWaits(ctx, s, now), monitor.LateEffects(s, now)
	})
	return func(e *aggregate.Effect) aggregate.Wait {
		if e == nil || e.State != wire.StateAdmitted || e.IsCall() || s.PauseOf(e) != nil {
			return aggregate.Wait{}
		}
		routes, isLate := load()
		shared := routes[routeOf(e)]
		w, from := shared.Wait, s.SendableFrom(e)
		isMoving := isPace(w.HeldBy)
		isBrief := now.Sub(w.Since) < aggregate.AttentionGrace
		switch {
		case w.HasOldSecrets:
		case w.HeldBy == "", from > now && isMoving, from > now && isBrief:
			w = aggregate.Wait{Since: max(w.Since, from)}
		case isBrief && w.HeldBy == wire.HeldByRetryAfter: // throttling must not rename another trouble
			w.HeldBy = ""
		}
		switch resource, ofTask := e.Prepared.Binding.Resource, shared.tasks[e.TaskID()]; {
		case ofTask.isLasting(now):
			w = aggregate.Wait{HeldBy: ofTask.HeldBy, Since: ofTask.Since}
		case shared.resources == nil:
		case e.ID == "": // a stand-in has no resource of its own
			w.HeldResources = shared.resources
		case shared.resources.Has(resource):
			own := shared.resources.of(resource)
			w = aggregate.Wait{HeldBy: own.HeldBy, Since: own.Since, HeldResources: shared.resources}
		}
		w.WillExpire = isLate(e)
		return w
	}
}

// askAboutRoutes asks the dispatcher about the effect of each route that has been sendable the longest.
func (h *Annotator) askAboutRoutes(ctx context.Context, s *aggregate.State) (map[route]*aggregate.Effect, heldEffectsReply) {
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
	query := heldEffectsQuery{Resources: true}
	oldest := map[route]*aggregate.Effect{}
	for r, c := range cohorts {
		oldest[r] = s.FirstMember(c)
		query.Effects = append(query.Effects, oldest[r].ID)
	}
	return oldest, h.lookUpReasons(ctx, query)
}

func (h *Annotator) routeWaits(ctx context.Context, s *aggregate.State, now events.Instant) map[route]routeWait {
	oldest, reasons := h.askAboutRoutes(ctx, s)
	waits, inFlight := map[route]routeWait{}, monitor.CountInFlight(s)
	for r, e := range oldest {
		reported, resources, tasks := reasons.Effects[e.ID].HeldBy, reasons.Resources[e.ID], reasons.Tasks[e.ID]
		if resources.of(e.Prepared.Binding.Resource).HeldBy == reported || tasks[e.TaskID()].HeldBy == reported {
			reported = "" // that says nothing about the other resources and tasks
		}
		w := routeWait{Wait: waitOf(s, e, reported, inFlight[r.operation] > 0, now)}
		if isPace(w.HeldBy) && h.isBlocked() {
			w.HeldBy = ""
		}
		w.HasOldSecrets = h.hasOldSecrets(s, r) || w.HeldBy == wire.HeldByUnreachable && h.hasInvalidCertificate(s, r)
		// A long outage explains every wait. A brief one must not hide a resource or a task that has failed for longer.
		isOutage := isServiceWait(w.HeldBy) && now.Sub(w.Since) >= aggregate.AttentionGrace
		if !isOutage && !w.HasOldSecrets {
			w.tasks = tasks
			if lasting := resources.lasting(now); len(lasting) > 0 {
				w.resources = &lasting
			}
		}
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

func (h *Annotator) hasInvalidCertificate(s *aggregate.State, r route) bool {
	op := s.Operation(r.operation, r.version)
	return op != nil && h.InvalidCertificate != nil && h.InvalidCertificate(op.Contract) != ""
}

// waitOf returns the wait of the route whose oldest effect is e. A route counts as moving only if the
// log shows that, because a slot is also in use while a connection hangs.
func waitOf(s *aggregate.State, e *aggregate.Effect, reported wire.HeldBy, isSending bool, now events.Instant) aggregate.Wait {
	name, from := e.Operation(), s.SendableFrom(e)
	var pacing aggregate.Pacing
	if op := s.Operation(name, e.Prepared.Binding.OperationVersion); op != nil {
		pacing = s.PacingOf(op.Contract)
	}
	interval := pacing.Rate.Interval()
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
	case pacing.PerResource != nil && now < moved.Add(2*pacing.PerResource.Rate.Interval()):
		w.HeldBy = wire.HeldByRate
	}
	w.Since = min(now, max(from, moved.Add(interval)))
	if s.IsHeld(e) { // the probes replace the oldest effects
		w.Since = min(w.Since, s.HoldOfVersion(name, e.Prepared.Binding.OperationVersion).Since)
	}
	return w
}
