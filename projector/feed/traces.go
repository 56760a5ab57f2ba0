package feed

import (
	"regexp"
	"sync"

	"github.com/effectd/effectd/events"
)

// maxTraces limits the number of cached traces. The oldest is evicted first.
const maxTraces = 4096

// traceparentPattern matches a version 00 W3C Trace Context header.
var traceparentPattern = regexp.MustCompile(`^00-[0-9a-f]{32}-[0-9a-f]{16}-[0-9a-f]{2}$`)

// stepKey identifies a producer's step, and serves as the key of the trace cache. All events of an
// effect belong to the same step.
type stepKey struct {
	tenant events.Tenant
	run    events.RunID
	causal events.CausalID
}

// Traces caches the trace context of the request that created each effect. The zero value is ready
// to use, and Traces is safe for concurrent use.
type Traces struct {
	// Asked, if not nil, is called on a cache miss. It returns the traceparent that is recorded in
	// the log for the given effect.
	Asked func(events.EffectID) string

	mu     sync.Mutex
	byStep map[stepKey]string
	order  []stepKey // ring buffer; `next` is the index of the oldest entry
	next   int
	// untraced contains the open effects that are known not to have a trace context, so that the
	// Asked callback does not have to be called for them.
	untraced map[events.EffectID]struct{}
}

// note records a step's traceparent. Invalid values are ignored, and only the first value for each
// step is kept.
func (t *Traces) note(tenant events.Tenant, run events.RunID, causal events.CausalID, parent string) {
	if parent == "" || run == "" || causal == "" || !traceparentPattern.MatchString(parent) {
		return
	}
	s := stepKey{tenant, run, causal}
	t.mu.Lock()
	defer t.mu.Unlock()
	if _, known := t.byStep[s]; known {
		return
	}
	if t.byStep == nil {
		t.byStep, t.order = map[stepKey]string{}, make([]stepKey, maxTraces)
	}
	delete(t.byStep, t.order[t.next])
	t.byStep[s], t.order[t.next] = parent, s
	t.next = (t.next + 1) % maxTraces
}

// lookupTraceparent returns the traceparent for an event. Events must be passed in log order.
func (t *Traces) lookupTraceparent(ev *events.Event) string {
	if p, ok := ev.Data.(events.Prepared); ok {
		t.note(ev.Tenant, ev.RunID, ev.CausalID, p.Traceparent)
	}
	known, sure := t.cachedTraceparent(ev)
	if !sure && t.Asked != nil && ev.EffectID != "" {
		known = t.Asked(ev.EffectID)
	}
	return known
}

// cachedTraceparent returns the cached traceparent for an event. It returns false on a cache miss.
func (t *Traces) cachedTraceparent(ev *events.Event) (parent string, sure bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	parent = t.byStep[stepKey{ev.Tenant, ev.RunID, ev.CausalID}]
	if parent != "" {
		return parent, true
	}
	if p, ok := ev.Data.(events.Prepared); ok && p.Traceparent == "" {
		if t.untraced == nil || len(t.untraced) == maxTraces {
			t.untraced = map[events.EffectID]struct{}{}
		}
		t.untraced[ev.EffectID] = struct{}{}
	}
	_, sure = t.untraced[ev.EffectID]
	if ev.Type == events.TypeSettled || ev.Type == events.TypeRefused {
		delete(t.untraced, ev.EffectID)
	}
	return "", sure
}
