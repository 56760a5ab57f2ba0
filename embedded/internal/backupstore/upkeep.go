package backupstore

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/effectd/effectd/aggregate/ledger/sealed"
	"github.com/effectd/effectd/events"
)

// progress describes what the backup has after a call of [Writer.Append].
type progress struct {
	appended  events.Instant // the generation
	last      uint64         // the last entry
	refusal   error          // see [Writer.Undeleted]
	hasCopies bool           // see [Writer.HasUnverifiedCopies]
	queueKey  *sealed.Key    // see [QueueChange.Key]

	stream            *StreamState // whose payloads have been copied; nil if there is no stream
	arePayloadsBehind bool
	resumptions       int // changes when the stream may have another history
}

// A handover passes the results of [Writer.Append] to [Writer.Upkeep] (invariant B13).
type handover struct {
	mu       sync.Mutex
	progress *progress
	// reserved has the payload objects that upkeep must ignore, because its progress does not cover
	// them. The value reports whether the newest progress does.
	reserved map[string]bool
	shredded []string // the subjects that new entries record as shredded
}

func (h *handover) reserve(name string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.reserved[name] = false
}

func (h *handover) isReserved(name string) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	_, found := h.reserved[name]
	return found
}

func (h *handover) noteShredded(subjects []string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.shredded = append(h.shredded, subjects...)
}

func (h *handover) publish(p progress) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.progress = &p
	for name := range h.reserved {
		h.reserved[name] = true
	}
}

// take returns the newest progress, or nil, and what has been added since the last call.
func (h *handover) take() (p *progress, objects, shredded []string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for name, isCovered := range h.reserved {
		if isCovered {
			objects = append(objects, name)
		}
	}
	maps.DeleteFunc(h.reserved, func(_ string, isCovered bool) bool { return isCovered })
	slices.Sort(objects)
	shredded, h.shredded = h.shredded, nil
	return h.progress, objects, shredded
}

// A keeper is the state of [Writer.Upkeep].
type keeper struct {
	worker
	progress
	passes int

	payloads storedPayloads
	// replaced has the payload objects that have left the index, and are not deleted yet.
	replaced map[string]*payloadObject
	shredded map[uint32]bool // the subjects that may have been shredded, by [hashSubject]

	// The older generations are known to have no plain queue, and no shredded payload.
	areOlderEncrypted, areOlderErased bool

	index        revision // as last written
	unrestorable []string // see [Writer.Unrestorable]
	hasUnchecked bool     // the scrub has yet to read some log objects
}

// A backup with more than manyObjects objects of one kind has them all listed only once in
// passesPerListing passes, and after a failure.
const (
	manyObjects      = 64
	passesPerListing = 64
)

// Upkeep removes, merges, verifies and repairs objects, up to the point that [Writer.Append] has
// reached. It may run at the same time as that method, which never waits for it (invariant B13).
func (w *Writer) Upkeep(ctx context.Context) error {
	p, added, shredded := w.handover.take()
	if p == nil {
		return nil
	}
	k := w.keeper
	if k == nil || k.generation != p.appended {
		k = &keeper{worker: worker{shared: w.shared, generation: p.appended, keepsListing: true}, replaced: map[string]*payloadObject{}, shredded: map[uint32]bool{}}
		w.keeper = k
	}
	if k.resumptions != p.resumptions {
		k.payloads = storedPayloads{}
	}
	k.progress, k.undeleted = *p, p.refusal
	for _, subject := range shredded {
		k.shredded[hashSubject(subject)], k.areOlderErased = true, false
	}
	k.passes++
	if k.passes%passesPerListing == 0 {
		k.listing, k.payloads.isListed = nil, false
	}
	err := k.pass(ctx, added)
	if err != nil {
		k.listing, k.payloads.isListed = nil, false
	}
	return err
}

func (k *keeper) pass(ctx context.Context, added []string) error {
	log, err := k.listOwnLog(ctx)
	if err != nil {
		return err
	}
	// An unreadable stream must not keep the log from being merged and repaired.
	payloadErr := k.maintainPayloads(ctx, added)
	return cmp.Or(k.maintainLog(ctx, log), payloadErr, k.encryptOlderQueues(ctx), k.eraseOlderPayloads(ctx))
}

func (k *keeper) maintainLog(ctx context.Context, log []logObject) error {
	log, err := k.copyLog(ctx, log, 1, k.last)
	if err != nil {
		return err
	}
	if log, err = k.compactLog(ctx, log, k.last); err != nil {
		return err
	}
	if err := k.scrubLog(ctx, log); err != nil {
		return err
	}
	k.unrestorable = k.describeLosses(log)
	k.hasUnchecked = slices.ContainsFunc(log, k.isUnchecked)
	return nil
}

// HasUnverifiedCopies reports whether more upkeep is due at once, because the generation may have
// inherited damage (invariant B15). It must not run during [Writer.Upkeep].
func (w *Writer) HasUnverifiedCopies() bool {
	return w.keeper != nil && w.keeper.hasCopies && w.keeper.hasUnchecked
}

// Unrestorable describes the ranges of entries that the last complete upkeep found to be missing or
// unreadable, and could not write again (invariant B9). It must not run during [Writer.Upkeep].
func (w *Writer) Unrestorable() []string {
	if w.keeper == nil {
		return nil
	}
	return w.keeper.unrestorable
}

// Undeleted returns a deletion that the store refused during the last upkeep or the update before
// it, or nil. It must not run during [Writer.Upkeep].
func (w *Writer) Undeleted() error {
	if w.keeper == nil {
		return nil
	}
	return w.keeper.undeleted
}
