package projector

import (
	"slices"
	"sort"
	"sync"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
)

const (
	// recentWindow is the minimum number of changes and entries, counted together, that stay in
	// memory. At most twice as many do.
	recentWindow = 16 << 10
	// maxChangeWaits limits the requests that wait for a change. It is half of the requests that a
	// node serves at once, so that waits leave room for other requests.
	maxChangeWaits = 4096
	// reservedChangeWaits of them are only for producers that are not waiting yet.
	reservedChangeWaits = 1024
)

// recentChanges holds the newest changes of each producer, and the requests that wait for the next
// one. Reading rows forces the backlog to be stored, which would make a producer that keeps up
// with its changes slow down the ledger.
type recentChanges struct {
	mu        sync.Mutex
	window    int             // defaults to recentWindow; smaller in tests
	start     events.Position // earlier changes were applied before the projection was opened
	producers map[aggregate.Caller]*producerChanges
	digests   []shortDigest // of the entries up to lastSeq
	lastSeq   uint64
	added     int    // changes and entries since the last trim
	trimmed   uint64 // lastSeq at the last trim
	waits     int
}

type producerChanges struct {
	dropped events.Position // the newest change that is no longer in memory
	changes []change        // elements are never modified, so readers need no lock
	waiting map[chan struct{}]struct{}
}

func newRecentChanges(head aggregate.Head) *recentChanges {
	return &recentChanges{window: recentWindow, start: head.Last, lastSeq: head.Seq, trimmed: head.Seq, producers: map[aggregate.Caller]*producerChanges{}}
}

func (r *recentChanges) of(c aggregate.Caller) *producerChanges {
	if r.producers[c] == nil {
		r.producers[c] = &producerChanges{dropped: r.start, waiting: map[chan struct{}]struct{}{}}
	}
	return r.producers[c]
}

// add records consecutive entries and their changes. It must be called before their state is
// published, and [recentChanges.wake] afterwards.
func (r *recentChanges) add(entries []events.Stored, changes []ownedChange) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for i := range entries {
		r.digests, r.lastSeq = append(r.digests, shorten(entries[i].SHA256)), entries[i].Seq
	}
	for _, c := range changes {
		own := r.of(c.producer)
		own.changes = append(own.changes, c.change)
	}
	r.added += len(entries) + len(changes)
	if r.added >= r.window {
		r.trim()
	}
}

// trim drops everything that was added before the previous trim.
func (r *recentChanges) trim() {
	for _, own := range r.producers {
		if n := sort.Search(len(own.changes), func(i int) bool { return own.changes[i].at.Seq > r.trimmed }); n > 0 {
			own.dropped, own.changes = own.changes[n-1].at, append([]change(nil), own.changes[n:]...)
		}
	}
	r.digests = slices.Clone(r.digests[len(r.digests)-int(r.lastSeq-r.trimmed):])
	r.added, r.trimmed = 0, r.lastSeq
}

// between returns a producer's changes after one position and up to another. It returns false if
// some of them may no longer be in memory.
func (r *recentChanges) between(c aggregate.Caller, after, through events.Position) ([]change, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	own := r.of(c)
	count := func(at events.Position) int {
		return sort.Search(len(own.changes), func(i int) bool { return at.Less(own.changes[i].at) })
	}
	end := count(through)
	return own.changes[min(count(after), end):end], !after.Less(own.dropped)
}

func (r *recentChanges) digestOf(seq uint64) (shortDigest, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if seq > r.lastSeq || r.lastSeq-seq >= uint64(len(r.digests)) {
		return shortDigest{}, false
	}
	return r.digests[len(r.digests)-1-int(r.lastSeq-seq)], true
}

// watch returns a channel that signals the producer's changes, or nil if too many requests wait.
func (r *recentChanges) watch(c aggregate.Caller) (woken <-chan struct{}, leave func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	own := r.of(c)
	if r.waits >= maxChangeWaits || r.waits >= maxChangeWaits-reservedChangeWaits && len(own.waiting) > 0 {
		return nil, nil
	}
	ch := make(chan struct{}, 1)
	own.waiting[ch] = struct{}{}
	r.waits++
	return ch, func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		delete(own.waiting, ch)
		r.waits--
	}
}

// wakeProducer signals the requests that wait for one producer.
func (r *recentChanges) wakeProducer(c aggregate.Caller) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if own := r.producers[c]; own != nil {
		for ch := range own.waiting {
			signal(ch)
		}
	}
}

// wake signals the requests that wait for the producers of the given changes (invariant P8).
func (r *recentChanges) wake(changes []ownedChange) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for i, c := range changes {
		if r.waits == 0 || i > 0 && c.producer == changes[i-1].producer {
			continue
		}
		for ch := range r.of(c.producer).waiting {
			signal(ch)
		}
	}
}
