package dispatcher

import (
	"cmp"
	"slices"

	"github.com/effectd/effectd/events"
)

// A fairQueue serves tenants in round-robin order. Within a tenant it serves principals in
// round-robin order, and each principal's effects in the order of their admission.
type fairQueue struct {
	tenants roundRobin[events.Tenant, roundRobin[events.Principal, []*taskEntry]]
}

func (q *fairQueue) isEmpty() bool { return len(q.tenants.turns) == 0 }

// push adds an entry to the queue. Each principal's entries are sorted by admission, so an
// entry that is requeued returns to its original position.
func (q *fairQueue) push(e *taskEntry) {
	entries := q.tenants.getOrCreate(e.tenant).getOrCreate(e.principal)
	i, _ := slices.BinarySearchFunc(*entries, e, compareAdmissions)
	*entries = slices.Insert(*entries, i, e)
}

func compareAdmissions(a, b *taskEntry) int {
	return cmp.Or(cmp.Compare(a.admission.Seq, b.admission.Seq), cmp.Compare(a.admission.Index, b.admission.Index), cmp.Compare(a.arrival, b.arrival))
}

// peek returns the next entry. The queue must not be empty.
func (q *fairQueue) peek() *taskEntry { return (*q.tenants.first().first())[0] }

// pop removes the next entry. The queue must not be empty.
func (q *fairQueue) pop() {
	principals := q.tenants.first()
	entries := principals.first()
	(*entries)[0] = nil
	*entries = (*entries)[1:]
	principals.advance(len(*entries) > 0)
	q.tenants.advance(len(principals.turns) > 0)
}

// discard is like pop, but the entry does not use up its producer's turn.
func (q *fairQueue) discard() {
	principals := q.tenants.first()
	entries := principals.first()
	(*entries)[0] = nil
	*entries = (*entries)[1:]
	if len(*entries) == 0 {
		principals.advance(false)
	}
	if len(principals.turns) == 0 {
		q.tenants.advance(false)
	}
}

// A roundRobin is a map whose keys are served in rotation.
type roundRobin[K comparable, V any] struct {
	turns  []K
	values map[K]*V
}

// getOrCreate returns a pointer to the value for key. If the key is not present, it is added to the
// end of the rotation with a zero value.
func (r *roundRobin[K, V]) getOrCreate(key K) *V {
	if r.values[key] == nil {
		if r.values == nil {
			r.values = map[K]*V{}
		}
		r.values[key], r.turns = new(V), append(r.turns, key)
	}
	return r.values[key]
}

func (r *roundRobin[K, V]) first() *V { return r.values[r.turns[0]] }

// advance moves the first key to the back if keep is true, and removes it otherwise.
func (r *roundRobin[K, V]) advance(keep bool) {
	key := r.turns[0]
	if r.turns = r.turns[1:]; keep {
		r.turns = append(r.turns, key)
	} else {
		delete(r.values, key)
	}
}
