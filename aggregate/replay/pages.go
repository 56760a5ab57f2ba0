package replay

import (
	"cmp"
	"slices"
	"sort"
	"sync"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A pageCache has the results of the scans that every page of a list needs. Without it, the time
// for all pages would grow with the square of their number.
type pageCache struct {
	kept keptEffects // as of the moment; it never changes

	mu           sync.Mutex
	newestFirst  []listedEffect
	hasCollected map[string]bool // by the record ID of a run
}

type listedEffect struct {
	id        events.EffectID
	collected *collectedEffect // nil for a live effect
}

// cache returns the moment's cache, or an empty one if no [Fold] has captured the moment.
func (m Moment) cache() *pageCache { return cmp.Or(m.pages, &pageCache{}) }

// listNewestFirst returns the live and the kept effects.
func (m Moment) listNewestFirst() []listedEffect {
	c := m.cache()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.newestFirst != nil {
		return c.newestFirst
	}
	var all []listedEffect
	m.State.EachEffect(func(e *aggregate.Effect) bool {
		all = append(all, listedEffect{id: events.EffectID([]byte(e.ID))}) // a copy, which does not keep the record in memory
		return true
	})
	for i := range c.kept.all {
		all = append(all, listedEffect{c.kept.all[i].request.ID, &c.kept.all[i]})
	}
	slices.SortFunc(all, func(a, b listedEffect) int { return cmp.Compare(b.id, a.id) })
	if m.State.Unread() == nil {
		c.newestFirst = all
	}
	return all
}

// readPage returns the first `enough` effects that match the part and are older than `before`. Both
// are ignored if they are zero.
func (m Moment) readPage(part Part, before events.EffectID, enough int) (out []*wire.Effect) {
	all := m.listNewestFirst()
	first := sort.Search(len(all), func(i int) bool { return before == "" || all[i].id < before })
	for _, x := range all[first:] {
		switch {
		case enough > 0 && len(out) == enough:
			return out
		case x.collected == nil:
			out = m.appendIfMatching(out, part, m.State.Effect(x.id))
		case m.cache().kept.covers(part):
			out = m.appendIfKept(out, part, x.collected)
		}
	}
	return out
}

func (m Moment) hasCollected(tenant events.Tenant, run events.RunID) bool {
	c, key := m.cache(), runRecordID(tenant, run)
	c.mu.Lock()
	defer c.mu.Unlock()
	found, isKnown := c.hasCollected[key]
	if isKnown {
		return found
	}
	found = m.State.HasCollected(tenant, run)
	if m.State.Unread() == nil {
		c.hasCollected = map[string]bool{key: found} // one list asks about one run
	}
	return found
}
