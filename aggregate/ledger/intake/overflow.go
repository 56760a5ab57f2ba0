package intake

import (
	"cmp"
	"context"
	"encoding/json/v2"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/wire"
)

// This file records that the queue has been full (invariant I15). The server does not count the publishes
// that it refuses. But only a removal or a higher limit makes room, so the node looks at those moments.
//
// The leader checks the queue's limit and each producer's share every second, and before and after each removal.
// The check afterward counts the removed requests too, so it can report a queue that was only nearly full.

// An Overflow records that the queue, or one producer's share of it, had no room.
type Overflow struct {
	// Tenant and Principal name the producer. For the whole queue, that is the one with the most bytes,
	// if it is known.
	Tenant       events.Tenant    `json:"tenant,omitzero"`
	Principal    events.Principal `json:"principal,omitzero"`
	IsWholeQueue bool             `json:"whole_queue,omitzero"`
	At           events.Instant   `json:"at"`
}

const (
	// overflowSubject is in the denial stream. No tenant has that name, and older versions ignore it.
	overflowSubject = acceptancePrefix + "FULL"
	// overflowInterval is how long one record stands for an overflow that continues or recurs.
	overflowInterval = 10 * time.Minute
	overflowTTL      = 24*time.Hour + overflowInterval
	// storedOverheadBytes is more than the server stores besides a message's headers and body.
	storedOverheadBytes = 256
)

func (o Overflow) key() aggregate.Caller {
	if o.IsWholeQueue {
		return aggregate.Caller{}
	}
	return aggregate.Caller{Tenant: o.Tenant, Principal: o.Principal}
}

type knownOverflow struct {
	Overflow
	seq uint64 // in the denial stream; 0 until it is stored
}

// An overflowIndex has the newest overflow of each share, and that of the whole queue.
type overflowIndex struct {
	storing sync.Mutex

	mu    sync.Mutex
	byKey map[aggregate.Caller]knownOverflow
}

func (x *overflowIndex) add(o knownOverflow) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if o.At >= x.byKey[o.key()].At {
		x.byKey[o.key()] = o
	}
}

// covering returns the record that already stands for o, if there is one.
func (x *overflowIndex) covering(o Overflow) (Overflow, bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	known, isKnown := x.byKey[o.key()]
	return known.Overflow, isKnown && o.At.Sub(known.At) < overflowInterval
}

func (i *Intake) recentOverflows() []knownOverflow {
	x := &i.indexes.denials.overflows
	x.mu.Lock()
	defer x.mu.Unlock()
	maps.DeleteFunc(x.byKey, func(_ aggregate.Caller, o knownOverflow) bool { return i.denials.now().Sub(o.At) >= overflowTTL })
	return slices.Collect(maps.Values(x.byKey))
}

// Overflows returns the overflows of the last day that this node has indexed, oldest first.
func (i *Intake) Overflows() (all []Overflow) {
	for _, o := range i.recentOverflows() {
		all = append(all, o.Overflow)
	}
	slices.SortFunc(all, func(a, b Overflow) int { return cmp.Compare(a.At, b.At) })
	return all
}

// A queueSize is a number of requests and their stored bytes.
type queueSize struct{ requests, bytes uint64 }

// findOverflows indexes the overflows of the whole queue and of the given subjects, as if `removed` were still
// queued there. It returns the size of the queue, and costs one call unless the queue is long.
func (i *Intake) findOverflows(ctx context.Context, subjects string, removed queueSize) (queueSize, error) {
	stream, err := i.js.Stream(ctx, wire.RequestStream)
	if err != nil {
		return queueSize{}, err
	}
	x, limits, state := &i.indexes.denials.overflows, stream.CachedInfo().Config, stream.CachedInfo().State
	size := queueSize{state.Msgs, state.Bytes}
	reaches := func(n uint64, limit int64) bool { return limit > 0 && int64(n) >= limit }
	if reaches(state.Msgs+removed.requests, limits.MaxMsgsPerSubject) {
		info, err := stream.Info(ctx, jetstream.WithSubjectFilter(subjects))
		if err != nil {
			return size, err
		}
		for subject, n := range info.State.Subjects {
			c, isValid := callerFromSubject(subject)
			o := Overflow{Tenant: c.Tenant, Principal: c.Principal, At: i.denials.now()}
			if _, isCovered := x.covering(o); isValid && !isCovered && reaches(n+removed.requests, limits.MaxMsgsPerSubject) {
				x.add(knownOverflow{Overflow: o})
			}
		}
	}
	largest := uint64(limits.MaxMsgSize + storedOverheadBytes)
	if !reaches(state.Bytes+removed.bytes+largest, limits.MaxBytes) && !reaches(state.Msgs+removed.requests, limits.MaxMsgs) {
		return size, nil
	}
	o := Overflow{IsWholeQueue: true, At: i.denials.now()}
	if known, isCovered := x.covering(o); !isCovered || known.Principal == "" {
		c := i.findLargestProducer(ctx)
		o.Tenant, o.Principal = c.Tenant, c.Principal
		if !isCovered || o.Principal != "" {
			x.add(knownOverflow{Overflow: o})
		}
	}
	return size, nil
}

// findLargestProducer returns the producer with the most queued bytes. After a failure, it returns the zero
// value, and the next call continues to read.
func (i *Intake) findLargestProducer(ctx context.Context) (largest aggregate.Caller) {
	_, state, _ := i.listWaitingSubjects(ctx) // after an error, there are no subjects
	most := 0
	for subject := range state.Subjects {
		c, isValid := callerFromSubject(subject)
		if !isValid {
			continue
		}
		if len(state.Subjects) == 1 {
			return c
		}
		queue := i.indexes.queueOf(c)
		if queue.refresh(ctx) != nil {
			return aggregate.Caller{}
		}
		if bytes := queue.countBytes(); bytes > most {
			largest, most = c, bytes
		}
	}
	return largest
}

// storeOverflows stores the overflows that are not in the denial stream, which begins at firstSeq. After a
// failure, the next call tries again.
func (i *Intake) storeOverflows(ctx context.Context, firstSeq uint64) {
	ctx, cancel := context.WithTimeout(ctx, apiTimeout)
	defer cancel()
	x := &i.indexes.denials.overflows
	x.storing.Lock()
	defer x.storing.Unlock()
	for _, o := range i.recentOverflows() {
		if o.seq >= max(firstSeq, 1) {
			continue
		}
		if ack, err := i.js.Publish(ctx, overflowSubject, events.CanonicalOf(o.Overflow)); err == nil {
			x.add(knownOverflow{o.Overflow, ack.Sequence})
		}
	}
}

func (x *overflowIndex) addStored(m *jetstream.RawStreamMsg) {
	if o := (knownOverflow{seq: m.Sequence}); json.Unmarshal(m.Data, &o.Overflow) == nil {
		x.add(o)
	}
}

// watchOverflows records the overflows of a queue that does not move, and replaces the records that newer
// denials have displaced, until ctx is canceled.
func (p *workerPool) watchOverflows(ctx context.Context) {
	for ok := true; ok; ok = wait.For(ctx, wait.UntilTick(wait.IdleInterval)) {
		if p.hasWorkers() {
			looking, cancel := context.WithTimeout(ctx, apiTimeout)
			_, _ = p.findOverflows(looking, wire.RequestPrefix+">", queueSize{}) // the next round tries again
			cancel()
		}
		if len(p.recentOverflows()) == 0 {
			continue
		}
		if denials, err := p.js.Stream(ctx, wire.DenialStream); err == nil {
			p.storeOverflows(ctx, denials.CachedInfo().State.FirstSeq)
		}
	}
}

// removeNotingOverflows is like [worker.removeGroup], but first records an overflow. It looks again afterward,
// because the queue can fill during the removal.
func (w *worker) removeNotingOverflows(ctx, removal context.Context, group []decidedRequest) {
	look := func(removed queueSize) (size queueSize) {
		_ = w.callAPI(removal, func(ctx context.Context) (err error) { // a warning must not stop the queue
			size, err = w.findOverflows(ctx, w.subject(), removed)
			return err
		})
		w.storeOverflows(removal, 1)
		return size
	}
	before, n := look(queueSize{}), uint64(len(group))
	w.removeGroup(ctx, removal, group)
	if ctx.Err() == nil { // otherwise the group may still be queued
		look(queueSize{n, n * before.bytes / max(before.requests, 1)})
	}
}
