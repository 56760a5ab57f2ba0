package scheduler

import (
	"slices"

	"github.com/effectd/effectd/events"
)

// This file passes a slot on while the result of its send is being recorded, so that the result and the next claim
// can share an entry (invariant D22).
//
// Only a success does so, because a failure can begin a hold, which changes the choice of the next effect. The effect
// keeps its place in the limits of its resource, and its role as a probe, until it leaves the scheduler.

// A Handover is the slot of an effect that is still reporting its success.
type Handover struct {
	from     events.EffectID
	reported chan struct{} // closed once the result is in the log or the spool
}

// Unreported returns the effect whose result must precede a claim in this slot, or "". It accepts a nil receiver.
func (h *Handover) Unreported() events.EffectID {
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

// OfferSlot lets another effect take the slot of a running one.
func (sch *Scheduler) OfferSlot(ticket Ticket) {
	sch.update(ticket, func(e *entry) {
		e.offer = &Handover{from: e.ID, reported: make(chan struct{})}
		e.queue.offers = append(e.queue.offers, e.offer)
	})
}

// Reported returns a channel that is closed once the result is in the log or the spool.
func (h *Handover) Reported() <-chan struct{} { return h.reported }

func (e *entry) canTakeSlot() bool {
	return e.queue.running-min(len(e.queue.offers), 1) < e.Slots
}

// takeSlot prefers a free slot to an offered one.
func (e *entry) takeSlot() {
	q := e.queue
	if q.running < e.Slots {
		q.running++
		return
	}
	e.Handover, q.offers = q.offers[0], q.offers[1:]
}

// returnSlot undoes takeSlot. A slot is free only when both of the effects that share it have returned it.
func (e *entry) returnSlot() {
	switch q := e.queue; {
	case e.offer != nil:
		close(e.offer.reported)
		if i := slices.Index(q.offers, e.offer); i >= 0 {
			q.offers = slices.Delete(q.offers, i, i+1)
			q.running--
		}
	case e.Handover.Unreported() != "":
		q.offers = append(q.offers, e.Handover)
	default:
		q.running--
	}
	e.offer, e.Handover = nil, nil
}
