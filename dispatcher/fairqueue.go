package dispatcher

import (
	"cmp"
	"slices"

	"github.com/effectd/effectd/events"
)

// A fairQueue serves tenants in turn, the principals of a tenant in turn, and the effects of a
// principal in the order of their arrival.
type fairQueue struct {
	tenants rotation[events.Tenant, rotation[events.Principal, []*entry]]
}

func (q *fairQueue) isEmpty() bool { return len(q.tenants.turns) == 0 }

// push adds an entry. One that was popped before returns to its place among its principal's.
func (q *fairQueue) push(e *entry) {
	entries := q.tenants.at(e.tenant).at(e.principal)
	i, _ := slices.BinarySearchFunc(*entries, e, func(a, b *entry) int { return cmp.Compare(a.arrival, b.arrival) })
	*entries = slices.Insert(*entries, i, e)
}

// peek returns the next entry. The queue must not be empty.
func (q *fairQueue) peek() *entry { return (*q.tenants.first().first())[0] }

// pop removes the next entry. The queue must not be empty.
func (q *fairQueue) pop() {
	principals := q.tenants.first()
	entries := principals.first()
	(*entries)[0] = nil
	*entries = (*entries)[1:]
	principals.advance(len(*entries) > 0)
	q.tenants.advance(len(principals.turns) > 0)
}

// A rotation is a map whose keys take turns.
type rotation[K comparable, V any] struct {
	turns  []K
	values map[K]*V
}

// at returns the value of key. A new key gets the zero value and the last turn.
func (r *rotation[K, V]) at(key K) *V {
	if r.values[key] == nil {
		if r.values == nil {
			r.values = map[K]*V{}
		}
		r.values[key], r.turns = new(V), append(r.turns, key)
	}
	return r.values[key]
}

func (r *rotation[K, V]) first() *V { return r.values[r.turns[0]] }

// advance ends the turn of the first key, which gets the last turn or is removed.
func (r *rotation[K, V]) advance(keep bool) {
	key := r.turns[0]
	if r.turns = r.turns[1:]; keep {
		r.turns = append(r.turns, key)
	} else {
		delete(r.values, key)
	}
}
