package feed

import (
	"regexp"
	"sync"

	"github.com/effectd/effectd/events"
)

// mostTraces bounds what is remembered; the oldest is forgotten.
const mostTraces = 4096

// traceparent is the header of W3C Trace Context, version 00.
var traceparent = regexp.MustCompile(`^00-[0-9a-f]{32}-[0-9a-f]{16}-[0-9a-f]{2}$`)

// step is what a trace belongs to: the events of one effect have it in common.
type step struct {
	tenant events.Tenant
	run    events.RunID
	causal events.CausalID
}

// Traces remembers with which trace an effect was asked for. A log of format 1 does not have
// that: there, what is forgotten, or fed after a restart, goes without. The zero Traces is empty;
// it is safe for concurrent use.
type Traces struct {
	// Asked is what the log has of an effect that was prepared before this life of the feed. Nil: nothing.
	Asked func(events.EffectID) string

	mu    sync.Mutex
	of    map[step]string
	order []step // a ring, oldest at next
	next  int
	// without are effects that are not over, and were fed without a trace: nobody is asked for them.
	without map[events.EffectID]struct{}
}

// Note remembers the trace of a step, if that is one; the first stays.
func (t *Traces) Note(tenant events.Tenant, run events.RunID, causal events.CausalID, parent string) {
	if parent == "" || run == "" || causal == "" || !traceparent.MatchString(parent) {
		return
	}
	s := step{tenant, run, causal}
	t.mu.Lock()
	defer t.mu.Unlock()
	if _, known := t.of[s]; known {
		return
	}
	if t.of == nil {
		t.of, t.order = map[step]string{}, make([]step, mostTraces)
	}
	delete(t.of, t.order[t.next])
	t.of[s], t.order[t.next] = parent, s
	t.next = (t.next + 1) % mostTraces
}

// parent is the trace of an event, which comes after those before it in the log.
func (t *Traces) parent(ev *events.Event) string {
	if p, ok := ev.Data.(events.Prepared); ok {
		t.Note(ev.Tenant, ev.RunID, ev.CausalID, p.Traceparent)
	}
	known, sure := t.remembered(ev)
	if !sure && t.Asked != nil && ev.EffectID != "" {
		known = t.Asked(ev.EffectID)
	}
	return known
}

// remembered is the trace of an event, or that it has none, as far as that is remembered.
func (t *Traces) remembered(ev *events.Event) (parent string, sure bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if parent = t.of[step{ev.Tenant, ev.RunID, ev.CausalID}]; parent != "" {
		return parent, true
	}
	if p, ok := ev.Data.(events.Prepared); ok && p.Traceparent == "" {
		if t.without == nil || len(t.without) == mostTraces {
			t.without = map[events.EffectID]struct{}{}
		}
		t.without[ev.EffectID] = struct{}{}
	}
	_, sure = t.without[ev.EffectID]
	if ev.Type == events.TypeSettled || ev.Type == events.TypeRefused {
		delete(t.without, ev.EffectID)
	}
	return "", sure
}
