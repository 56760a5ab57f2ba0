package guard

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// crossingTime is how long after a result a cancellation means that the client has discarded it.
const crossingTime = 10 * time.Second

// A delivery is the way of a write's last response to the client (invariant G8).
type delivery struct {
	call   wire.GuardedCall // without its arguments
	effect events.EffectID
	// repeated has the ended calls with lost results in spite of which a person approved this one.
	repeated []events.EffectID
}

// An answeredCall is a call that was answered with a write's result, and can still be canceled.
type answeredCall struct {
	*delivery
	isCanceled bool
}

// A deliveredResult was written to the client, and ends at an offset in the output.
type deliveredResult struct {
	*delivery
	end int64
}

func (w *write) newDelivery(x wire.Effect) *delivery {
	d := &delivery{call: w.payload, effect: x.EffectID}
	d.call.Arguments = ""
	for _, earlier := range w.undelivered {
		if earlier.State != wire.StateDispatched {
			d.repeated = append(d.repeated, earlier.EffectID)
		}
	}
	return d
}

// sendResult answers a call with a write's result, and removes the marks if the client has it. It runs
// under guard.mu.
func (g *guard) sendResult(c *call, r reply) {
	key, line, answered := keyOf(c.id), r.responseTo(c), &answeredCall{delivery: r.delivery}
	g.answered[key] = answered
	g.toClient.add(func() {
		// A pipe accepts a write for as long as any process has it open.
		isGone := errors.Is(context.Cause(g.ctx), errClientGone)
		end, err := g.writeToClient(line)
		g.locked(func() {
			if err == nil && !isGone && !answered.isCanceled {
				g.Ledger.ClearUndelivered(answered.call, answered.effect)
				g.Ledger.ClearUndelivered(answered.call, answered.repeated...)
				g.delivered = append(g.delivered, deliveredResult{answered.delivery, end})
				g.delivered = g.delivered[max(0, len(g.delivered)-maxResults):]
			}
		})
		time.AfterFunc(crossingTime, func() {
			g.mu.Lock()
			defer g.mu.Unlock()
			if g.answered[key] == answered {
				delete(g.answered, key)
			}
		})
	})
}

// cancelResult marks a write again whose result has crossed its cancellation. It runs under guard.mu.
func (g *guard) cancelResult(key idKey, reason string) {
	answered := g.answered[key]
	// opencode sends this after every call, including those whose result it has used.
	isRoutine := g.client.name == "opencode" && strings.HasPrefix(reason, "AbortError")
	if answered != nil && !isRoutine {
		answered.isCanceled = true
		_ = g.Ledger.MarkUndelivered(answered.call, answered.effect) // while marks fail, no write is sent
	}
}

// markUnread marks the writes again whose results the client has left unread at the end of its session.
func (g *guard) markUnread() {
	if g.CountUnread == nil {
		return
	}
	g.outMu.Lock()
	read := g.written - int64(g.CountUnread())
	g.outMu.Unlock()
	for _, d := range g.delivered {
		if d.end > read {
			_ = g.Ledger.MarkUndelivered(d.call, d.effect) // while marks fail, no write is sent
		}
	}
}

// findUndelivered returns the same calls whose results no client has, oldest first.
func (w *write) findUndelivered() ([]wire.Effect, error) {
	g := w.g
	if found, err := g.Ledger.Undelivered(g.ctx, w.payload); len(found) == 0 {
		return nil, err
	}
	// The client may have read a result whose mark is about to be removed.
	written := make(chan struct{})
	g.toClient.add(func() { close(written) })
	select {
	case <-written:
	case <-w.ctx.Done():
		return nil, context.Cause(w.ctx)
	}
	return g.Ledger.Undelivered(g.ctx, w.payload)
}

// checkNotOvertaken stops an allowed write if another guard has sent the same call between the search
// for marks and the preparation. From then on, the ledger refuses the same call.
func (w *write) checkNotOvertaken() {
	switch found, err := w.findUndelivered(); {
	case err != nil:
		w.stop(err)
	case len(found) > 0:
		w.stop(fmt.Errorf("the same call has just been sent as the effect %s, so another one needs approval", found[0].EffectID))
	}
}
