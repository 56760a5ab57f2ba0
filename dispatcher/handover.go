package dispatcher

import (
	"slices"
	"time"

	"github.com/effectd/effectd/events"
)

// This file passes a slot on while the result of its send is being recorded, so that the result and the next claim
// can share an entry (invariant D22).
//
// Only a success does so, because a failure can begin a hold, which changes the choice of the next effect. The effect
// keeps its place in the limits of its resource, and its role as a probe, until it leaves the scheduler.

// A handover is the slot of an effect that is still reporting its success.
type handover struct {
	from     events.EffectID
	reported chan struct{} // closed once the result is in the log or the spool
}

// unreported returns the effect whose result must precede a claim in this slot, or "". It accepts a nil receiver.
func (h *handover) unreported() events.EffectID {
	if h == nil {
		return ""
	}
	select {
	case <-h.reported:
		return ""
	default:
		return h.from
	}
}

// offerSlot lets another effect take the slot of a running one.
func (sch *scheduler) offerSlot(t dispatchTask) {
	sch.update(t, func(e *taskEntry) {
		e.offer = &handover{from: e.id, reported: make(chan struct{})}
		e.queue.offers = append(e.queue.offers, e.offer)
	})
}

func (e *taskEntry) canTakeSlot() bool {
	return e.queue.running-min(len(e.queue.offers), 1) < e.slots
}

// takeSlot prefers a free slot to an offered one.
func (e *taskEntry) takeSlot() {
	q := e.queue
	if q.running < e.slots {
		q.running++
		return
	}
	e.handover, q.offers = q.offers[0], q.offers[1:]
}

// returnSlot undoes takeSlot. A slot is free only when both of the effects that share it have returned it.
func (e *taskEntry) returnSlot() {
	switch q := e.queue; {
	case e.offer != nil:
		close(e.offer.reported)
		if i := slices.Index(q.offers, e.offer); i >= 0 {
			q.offers = slices.Delete(q.offers, i, i+1)
			q.running--
		}
	case e.handover.unreported() != "":
		q.offers = append(q.offers, e.handover)
	default:
		q.running--
	}
	e.offer, e.handover = nil, nil
}

// awaitHandover waits for the result that a claim has overtaken, and reports whether the effect can be claimed now. The
// wait is limited, because the effect may have an idle connection.
func (d *Dispatcher) awaitHandover(t dispatchTask, limit time.Duration) bool {
	select {
	case <-t.handover.reported:
		return d.mayStillClaim(t)
	case <-time.After(limit):
	case <-d.intake.Done():
	}
	return false
}
