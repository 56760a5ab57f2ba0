package intake

import (
	"context"
	"encoding/json/v2"
	"maps"
	"sync"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger/internal/malformed"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/eventlog/beside"
	"github.com/effectd/effectd/events/wire"
)

const (
	// denialIndexInterval is how often new denials are indexed if no query does it first.
	denialIndexInterval = 2 * time.Second
	// followedIndexInterval replaces it while a producer may be waiting for a denial that another node stores.
	followedIndexInterval = 200 * time.Millisecond
	// minPrunedDenials is the smallest index that is worth pruning.
	minPrunedDenials = 1024
)

// A denialIndex maps each step to the newest denial of a queued request for it.
type denialIndex struct {
	tail      tail
	open      openDenials
	overflows overflowIndex
	followers followers

	mu       sync.Mutex
	newest   map[stepKey]indexedDenial
	subjects map[string]*uint64 // for each subject, a sequence number below which it has no denial
	follow   followIndex
	pruneAt  int
}

type indexedDenial struct {
	seq    uint64
	oldest *uint64 // the value in `subjects`
	// isReported is set while the denial is to be reported beside the step's effect.
	isReported bool
}

func (d indexedDenial) isDropped() bool { return d.seq < *d.oldest }

func newDenialIndex(r *streamReader) *denialIndex {
	x := &denialIndex{newest: map[stepKey]indexedDenial{}, subjects: map[string]*uint64{}, pruneAt: minPrunedDenials}
	x.overflows.byKey = map[aggregate.Caller]knownOverflow{}
	x.tail = tail{streamReader: r, stream: wire.DenialStream, subject: wire.DeniedPrefix + "*.*", isBatched: true, add: x.add, turn: make(chan struct{}, 1)}
	return x
}

// parseQueuedDenial returns nil unless body is the denial of a queued request.
func parseQueuedDenial(body []byte) (*wire.Denial, stepKey) {
	var d wire.Denial
	if json.Unmarshal(body, &d) != nil || d.RequestSeq == 0 {
		return nil, stepKey{}
	}
	return &d, newStepKey(aggregate.Caller{Tenant: d.Tenant, Principal: d.Principal}, d.RunID, d.CausalID)
}

func (x *denialIndex) add(m *jetstream.RawStreamMsg) {
	var d *wire.Denial
	var key stepKey
	if m.Subject == overflowSubject {
		x.overflows.addStored(m)
	} else if !x.addAcceptance(m) {
		d, key = parseQueuedDenial(m.Data)
	}
	if d != nil {
		x.open.add(d, m.Sequence)
	}
	// One lock covers both updates, so that no cursor passes a denial before it is listed.
	x.mu.Lock()
	defer x.mu.Unlock()
	x.follow.advance(m)
	if d == nil || !namesStep(d) {
		return
	}
	if x.subjects[m.Subject] == nil {
		x.subjects[m.Subject] = new(uint64)
	}
	producer := aggregate.Caller{Tenant: d.Tenant, Principal: d.Principal}
	x.newest[key] = indexedDenial{m.Sequence, x.subjects[m.Subject], isReportable(d)}
	x.follow.add(producer, x.newest[key])
	if notify := x.followers.notify.Load(); notify != nil {
		(*notify)(producer)
	}
}

// find returns a step's newest denial, or nil if it is not retained.
func (x *denialIndex) find(ctx context.Context, step stepKey) (*wire.Denial, error) {
	if err := x.tail.catchUp(ctx); err != nil {
		return nil, err
	}
	return x.findIndexed(ctx, step)
}

// findIndexed is like [denialIndex.find], but does not look for new denials.
func (x *denialIndex) findIndexed(ctx context.Context, step stepKey) (*wire.Denial, error) {
	x.mu.Lock()
	indexed, known := x.newest[step]
	x.mu.Unlock()
	if !known {
		return nil, nil
	}
	m, err := x.tail.get(ctx, wire.DenialStream, beside.Request{Seq: indexed.seq})
	if m == nil {
		return nil, err
	}
	d, key := parseQueuedDenial(m.Data)
	if key != step { // the stream has been replaced
		return nil, nil
	}
	return d, nil
}

// isDecided reports whether a restored request, or a later one for the same step, has been denied. It
// does not compare sequence numbers, because that of the request is from another stream.
func (x *denialIndex) isDecided(ctx context.Context, c aggregate.Caller, body []byte, at events.Instant) (bool, error) {
	if err := x.tail.catchUp(ctx); err != nil {
		return false, err
	}
	run, step := malformed.Step(body)
	return x.hasDenied(ctx, newStepKey(c, run, step), at, 0)
}

// hasDenied is like [denialIndex.isDecided] for any request, but does not look for new denials.
func (x *denialIndex) hasDenied(ctx context.Context, step stepKey, at events.Instant, seq uint64) (bool, error) {
	d, err := x.findIndexed(ctx, step)
	return d != nil && d.QueuedAt >= at && d.RequestSeq >= seq, err
}

// prune forgets the denials that the stream has dropped, once the index has doubled in size. Both
// of the stream's limits drop the oldest denials of a subject first.
func (x *denialIndex) prune(ctx context.Context) error {
	x.mu.Lock()
	subjects, isDue := maps.Clone(x.subjects), x.follow.count >= x.pruneAt
	x.mu.Unlock()
	if !isDue {
		return nil
	}
	for subject, oldest := range subjects {
		seq := x.tail.last.Load() + 1
		m, err := x.tail.get(ctx, wire.DenialStream, beside.Request{Seq: 1, NextFor: subject})
		if err != nil {
			return err
		}
		if m != nil {
			seq = m.Sequence
		}
		*oldest = seq // only prune uses the value
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	maps.DeleteFunc(x.newest, func(_ stepKey, d indexedDenial) bool { return d.isDropped() })
	x.follow.prune()
	x.pruneAt = max(minPrunedDenials, 2*x.follow.count)
	return nil
}

// IndexDenials indexes the denials in the background until ctx is canceled, so that [Intake.Find]
// has few left to read. Every node runs it once.
func (i *Intake) IndexDenials(ctx context.Context) {
	for x := i.indexes.denials; ; {
		// Errors are ignored, because the next round continues where this one stopped.
		if i.Off() == "" && x.refresh(ctx) == nil {
			_ = x.prune(ctx)
			_ = x.findDiscarded(ctx)
		}
		delay := wait.UntilTick(denialIndexInterval)
		if i.config.Listener == nil && x.followers.areActive(i.denials.now()) { // an embedded server has no other node
			delay = followedIndexInterval
		}
		if !wait.For(ctx, delay) {
			return
		}
	}
}
