// Package holdreason explains why admitted effects are still waiting to be sent, on the leader and
// on standbys.
package holdreason

import (
	"context"
	"encoding/json/v2"
	"log/slog"
	"maps"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/embedded/internal/attention"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
)

// Verb is the verb that a standby uses to ask the leader why effects are waiting.
const Verb wire.NodeVerb = "held"

// heldQueryTimeout limits how long a standby delays its reply while it asks the leader why effects
// are waiting.
const heldQueryTimeout = 500 * time.Millisecond

type heldEffectsQuery struct {
	Effects []events.EffectID `json:"effects,omitempty"`
	// Resources also requests the waiting resources and tasks on the route of each effect.
	Resources bool       `json:"resources,omitzero"`
	Holds     *HoldQuery `json:"holds,omitzero"`
	// Backlog requests the backlog of all tenants, and BacklogOf the backlog that one user may see.
	Backlog   bool              `json:"backlog,omitzero"`
	BacklogOf *aggregate.Caller `json:"backlog_of,omitzero"`
}

type heldEffectsReply struct {
	Effects   map[events.EffectID]wire.Held     `json:"effects,omitempty"`
	Backlog   []wire.Held                       `json:"backlog,omitempty"`
	Resources map[events.EffectID]resourceWaits `json:"resources,omitempty"`
	Tasks     map[events.EffectID]taskWaits     `json:"tasks,omitempty"`
	Holds     *attention.HoldPage               `json:"holds,omitzero"`
}

// Annotator annotates replies with the reasons why admitted effects are still waiting to
// be sent. These reasons are not recorded in the log. A standby must ask the leader for them,
// because only the leader queues the effects of rate-limited operations.
type Annotator struct {
	Dispatcher interface {
		HeldBy(events.EffectID) (wire.Held, bool)
		HeldCohort(*aggregate.State, aggregate.Cohort) (wire.Held, bool)
	}
	// Holds is the dispatcher's method. If it is nil, no task or resource waits.
	Holds     func(*aggregate.Effect) []wire.Hold
	State     func() *aggregate.State
	HasWriter func() bool
	Conn      *nats.Conn
	Subject   string
	Logger    *slog.Logger
	// Fingerprint identifies the current secrets of a contract. It returns "" if one is missing.
	Fingerprint func(*operation.Contract) events.Digest
	// InvalidCertificate, if set, tells why a contract's client certificate cannot be used, or returns "".
	InvalidCertificate func(*operation.Contract) string
	// IsBlocked, if set, reports whether a fault keeps this node from sending at all.
	IsBlocked func() bool
}

// paceFilter returns a function that drops the reasons `rate` and `concurrency` while the node is blocked. The
// scheduler still reports them, but the effects would not be sent without them either.
func (h *Annotator) paceFilter() func(wire.Held, bool) (wire.Held, bool) {
	isBlocked := h.isBlocked()
	return func(held wire.Held, ok bool) (wire.Held, bool) {
		if isBlocked && isPace(held.HeldBy) {
			return wire.Held{}, false
		}
		return held, ok
	}
}

func (h *Annotator) isBlocked() bool { return h.IsBlocked != nil && h.IsBlocked() }

func isPace(by wire.HeldBy) bool { return by == wire.HeldByRate || by == wire.HeldByConcurrency }

// Annotate is middleware that adds the reasons why effects are waiting to any reply that contains
// an effect or a list of effects.
func (h *Annotator) Annotate(next endpoint.Serve) endpoint.Serve {
	return func(ctx context.Context, r endpoint.Request) (any, *wire.Error) {
		reply, refusal := next(ctx, r)
		switch v := reply.(type) {
		case *wire.Effect:
			reply = h.withReason(ctx, v)
		case *wire.List[*wire.Effect]:
			h.addReasons(ctx, v.Items)
		case *wire.Changes:
			h.addReasons(ctx, v.Items)
		}
		if refusal != nil && refusal.Effect != nil { // for example, after a wait has timed out
			copied := *refusal
			copied.Effect = h.withReason(ctx, refusal.Effect)
			refusal = &copied
		}
		return reply, refusal
	}
}

func (h *Annotator) withReason(ctx context.Context, view *wire.Effect) *wire.Effect {
	one := []*wire.Effect{view}
	h.addReasons(ctx, one)
	return one[0]
}

// addReasons annotates each waiting effect in views with the reason why it is waiting. It replaces
// the slice element with a modified copy, because the original may be shared with other callers.
func (h *Annotator) addReasons(ctx context.Context, views []*wire.Effect) {
	var request heldEffectsQuery
	for _, v := range views {
		if v != nil && v.State == wire.StateAdmitted {
			request.Effects = append(request.Effects, v.EffectID)
		}
	}
	if len(request.Effects) == 0 {
		return
	}
	reasons := h.lookUpReasons(ctx, request).Effects
	for i, v := range views {
		if held, ok := reasons[v.EffectID]; ok && v.State == wire.StateAdmitted && v.HeldBy == "" {
			copied := *v
			copied.HeldBy, copied.HeldUntil, copied.HeldDetail = held.HeldBy, held.Until, held.Detail
			views[i] = &copied
		}
	}
}

// Backlog counts the reader's admitted effects that are waiting to be sent, grouped by operation
// and reason.
func (h *Annotator) Backlog(ctx context.Context, r monitor.Reader) (all []wire.Held) {
	isQueued := false
	eachAdmitted(h.State(), r, func(c aggregate.Cohort, isPaused bool) {
		if isPaused {
			all = wire.AddHeld(all, wire.Held{Operation: c.Effect.Operation(), HeldBy: wire.HeldByPause, Effects: c.Count})
		}
		isQueued = isQueued || !isPaused
	})
	if !isQueued {
		return all
	}
	return append(all, h.lookUpReasons(ctx, heldEffectsQuery{Backlog: r.Caller() == nil, BacklogOf: r.Caller()}).Backlog...)
}

func eachAdmitted(s *aggregate.State, r monitor.Reader, f func(c aggregate.Cohort, isPaused bool)) {
	s.EachCohort(func(c aggregate.Cohort) bool {
		if r.MayCount(s, c.Effect) {
			f(c, s.PauseOf(c.Effect) != nil)
		}
		return true
	})
}

// lookUpReasons asks both this node's dispatcher and the leader why the requested effects are
// waiting. If the leader does not reply in time, the result contains only the reasons known to this
// node.
func (h *Annotator) lookUpReasons(ctx context.Context, request heldEffectsQuery) heldEffectsReply {
	reply := h.localReasons(request)
	if h.HasWriter() {
		return reply
	}
	leader, err := h.askLeader(context.WithoutCancel(ctx), request, heldQueryTimeout)
	if err != nil {
		return reply
	}
	maps.Copy(reply.Effects, leader.Effects)
	reply.Resources, reply.Tasks = leader.Resources, leader.Tasks
	reply.Backlog = leader.Backlog // it includes the effects that this standby has queued too
	return reply
}

func (h *Annotator) askLeader(ctx context.Context, request heldEffectsQuery, timeout time.Duration) (reply heldEffectsReply, _ error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	msg, err := h.Conn.RequestWithContext(ctx, h.Subject, events.CanonicalOf(request))
	if err != nil {
		return reply, err
	}
	err = json.Unmarshal(msg.Data, &reply)
	return reply, err
}

func (h *Annotator) localReasons(request heldEffectsQuery) heldEffectsReply {
	reply := heldEffectsReply{Effects: map[events.EffectID]wire.Held{}, Resources: map[events.EffectID]resourceWaits{},
		Tasks: map[events.EffectID]taskWaits{}}
	if request.Holds != nil {
		if page, err := h.listLocally(*request.Holds); err == nil { // the standby reports a missing page
			reply.Holds = page
		}
	}
	filter := h.paceFilter()
	for _, id := range request.Effects {
		if held, ok := filter(h.Dispatcher.HeldBy(id)); ok {
			reply.Effects[id] = held
		}
		if request.Resources {
			reply.Resources[id], reply.Tasks[id] = h.localWaits(h.State().Effect(id))
		}
	}
	if request.Backlog || request.BacklogOf != nil {
		s, r := h.State(), monitor.Owner()
		if request.BacklogOf != nil {
			r = monitor.ReaderOf(s, *request.BacklogOf)
		}
		waits := map[route]resourceWaits{}
		eachAdmitted(s, r, func(c aggregate.Cohort, isPaused bool) {
			held, ok := filter(h.Dispatcher.HeldCohort(s, c))
			switch {
			case !c.IsSingle() && !isPaused && h.Holds != nil:
				key := routeOf(c.Effect)
				if waits[key] == nil {
					waits[key], _ = h.localWaits(c.Effect)
				}
				reply.Backlog = addCohort(reply.Backlog, s, c, held, waits[key])
			case ok:
				reply.Backlog = wire.AddHeld(reply.Backlog, held)
			}
		})
	}
	return reply
}

// ServeStandbys replies to queries from standbys until ctx is canceled. It runs only on the leader.
func (h *Annotator) ServeStandbys(ctx context.Context) {
	sub, err := h.Conn.Subscribe(h.Subject, func(msg *nats.Msg) {
		var request heldEffectsQuery
		if strings.HasPrefix(msg.Reply, wire.InboxPrefix) && json.Unmarshal(msg.Data, &request) == nil {
			// The error can be ignored: without a reply, the standby reports only the reasons that
			// it knows itself.
			_ = msg.Respond(events.CanonicalOf(h.localReasons(request)))
		}
	})
	if err != nil {
		h.Logger.Warn("cannot report the status of waiting effects to standbys", "error", err)
		return
	}
	<-ctx.Done()
	_ = sub.Unsubscribe() // Unsubscribe fails only if the connection is closed.
}
