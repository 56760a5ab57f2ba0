package scheduler

import (
	"cmp"
	"iter"
	"slices"

	"github.com/effectd/effectd/events"
)

// A fairQueue serves tenants in round-robin order, and likewise the principals of a tenant and the tasks of a
// principal. It serves a task's effects in the order of their admission.
type fairQueue struct {
	tenants roundRobin[events.Tenant, roundRobin[events.Principal, roundRobin[events.TaskID, []*entry]]]
	size    int
}

// allTasks is the place of all tasks of a principal with `concurrency: 1`, which keeps the order across them.
const allTasks events.TaskID = ""

// turn returns the key under which an entry waits among those of its principal.
func (e *entry) turn() events.TaskID {
	if e.Slots == 1 {
		return allTasks
	}
	return e.Task
}

func (q *fairQueue) isEmpty() bool { return q.size == 0 }

// push adds an entry to the queue. An entry that is requeued returns to its original position in its task.
func (q *fairQueue) push(e *entry) {
	entries := q.tenants.getOrCreate(e.Tenant).getOrCreate(e.Principal).getOrCreate(e.turn())
	i, _ := slices.BinarySearchFunc(*entries, e, compareAdmissions)
	*entries = slices.Insert(*entries, i, e)
	q.size++
}

func comparePositions(a, b events.Position) int {
	return cmp.Or(cmp.Compare(a.Seq, b.Seq), cmp.Compare(a.Index, b.Index))
}

func compareAdmissions(a, b *entry) int {
	return cmp.Or(comparePositions(a.Admission, b.Admission), cmp.Compare(a.arrival, b.arrival))
}

// peek returns the next entry. The queue must not be empty.
func (q *fairQueue) peek() *entry { return (*q.tenants.first().first().first())[0] }

// firstInOrderWith returns the oldest entry that keeps the order of admission with e, or nil.
func (q *fairQueue) firstInOrderWith(e *entry) *entry {
	tasks := q.tenants.get(e.Tenant).get(e.Principal)
	if entries := cmp.Or(tasks.get(e.Task), tasks.get(allTasks)); entries != nil {
		return (*entries)[0]
	}
	return nil
}

// pop removes the next entry. The queue must not be empty.
func (q *fairQueue) pop() {
	q.removeFirst()
	q.advance(true)
}

// discard is like pop, but the entry does not use up a turn.
func (q *fairQueue) discard() {
	q.removeFirst()
	q.advance(false)
}

// passTurn is like pop, but the entry stays in the queue.
func (q *fairQueue) passTurn() { q.advance(true) }

// last returns the last selected entry of the principal whose turn it is, or nil.
func (q *fairQueue) last(isSelected func(*entry) bool) *entry {
	tasks := q.tenants.first().first()
	for _, task := range slices.Backward(tasks.turns) {
		for _, e := range slices.Backward(*tasks.values[task]) {
			if isSelected(e) {
				return e
			}
		}
	}
	return nil
}

// firstOfEachTask yields the oldest entry that each principal has in each task.
func (q *fairQueue) firstOfEachTask() iter.Seq[*entry] {
	return func(yield func(*entry) bool) {
		for _, principals := range q.tenants.values {
			for _, tasks := range principals.values {
				seen := map[events.TaskID]bool{}
				for _, entries := range tasks.values {
					for _, e := range *entries {
						if !seen[e.Task] && !yield(e) {
							return
						}
						seen[e.Task] = true
					}
				}
			}
		}
	}
}

// promote moves one of the queue's entries to the front, from where the caller must pop it.
func (q *fairQueue) promote(e *entry) {
	moveToFront(*q.tenants.promote(e.Tenant).promote(e.Principal).promote(e.turn()), e)
}

func moveToFront[T comparable](all []T, x T) {
	copy(all[1:], all[:slices.Index(all, x)])
	all[0] = x
}

func (q *fairQueue) removeFirst() {
	entries := q.tenants.first().first().first()
	(*entries)[0] = nil
	*entries = (*entries)[1:]
	q.size--
}

func (q *fairQueue) advance(endsTurn bool) {
	principals := q.tenants.first()
	tasks := principals.first()
	tasks.advance(len(*tasks.first()) == 0, endsTurn)
	principals.advance(len(tasks.turns) == 0, endsTurn)
	q.tenants.advance(len(principals.turns) == 0, endsTurn)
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

// promote gives the next turn to a key that is present, and returns its value.
func (r *roundRobin[K, V]) promote(key K) *V {
	moveToFront(r.turns, key)
	return r.values[key]
}

// get returns the value for key, or nil. It accepts a nil receiver.
func (r *roundRobin[K, V]) get(key K) *V {
	if r == nil {
		return nil
	}
	return r.values[key]
}

// advance removes the first key if its value is empty, and otherwise moves it to the back if its turn ends.
func (r *roundRobin[K, V]) advance(isEmpty, endsTurn bool) {
	switch key := r.turns[0]; {
	case isEmpty:
		r.turns = r.turns[1:]
		delete(r.values, key)
	case endsTurn && len(r.turns) > 1:
		r.turns = append(r.turns[1:], key)
	}
}
