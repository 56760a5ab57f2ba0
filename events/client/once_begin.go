package client

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// maxPollInterval bounds the delay with which [Once] notices a change.
const maxPollInterval = 250 * time.Millisecond

// begin repeats `effect.begin` until o.effect is granted, done or in doubt. It returns an error if
// the call is refused, or if the wait ends first.
func (o *onceCall) begin(ctx context.Context, seen beginHistory) error {
	waiting, cancel := context.WithTimeout(ctx, o.wait)
	defer cancel()
	for pause := minBackoff; ctx.Err() == nil; pause = min(2*pause, maxPollInterval) {
		refusal, err := o.exchange(ctx, wire.EffectBegin, &o.request)
		if errors.Is(err, ErrNoAnswer) {
			return fmt.Errorf("nothing was run, but the key may have been claimed; try again with the same key; the last try failed with: %w", err)
		}
		if err != nil {
			return err
		}
		e := o.effect
		if refusal != nil {
			e = refusal.Effect
			if clause := describeLargestField(refusal.Code, o.request.Payload); clause != "" {
				refusal.Message += clause + `; pass its digest instead, or leave it out of the comparison with the tag json:"-"`
			}
		}
		o.request.Replaces = seen.chooseReplacement(e, refusal)
		if o.request.Replaces != "" {
			continue
		}
		if isFinal, err := judgeBegin(e, refusal); isFinal {
			return err
		}
		if waiting.Err() == nil {
			sleepWithJitter(waiting, pause)
		} else if ctx.Err() == nil {
			return newWaitError(e)
		}
		if ctx.Err() != nil {
			return fmt.Errorf("%w: %w", ctx.Err(), newWaitError(e))
		}
	}
	return ctx.Err()
}

// judgeBegin reports whether a reply ends the wait, and with which error. Either argument may be nil.
func judgeBegin(e *wire.Effect, refusal *wire.Error) (isFinal bool, _ error) {
	switch {
	case refusal != nil && refusal.Code == wire.BindingMismatch:
		return true, newMismatchError(refusal)
	case e == nil:
		return true, refusal
	case refusal == nil && e.Granted, refusal == nil && isDone(e):
		return true, nil
	case e.AlreadySent:
		return true, newAlreadySentError(e, refusal)
	case e.Alive:
		return false, nil
	case e.StepInDoubt:
		return true, nil
	case refusal != nil:
		refusal.Message = addReasons(refusal.Message, e)
		return true, refusal
	case isInDoubt(e):
		return true, nil
	case hasEnded(e):
		return true, newEndedError(e)
	case e.State == wire.StatePermitted && e.AdmitError != nil:
		return true, &wire.Error{Code: e.AdmitError.Code, Message: e.AdmitError.Message, Shortfall: e.AdmitError.Shortfall, Effect: e}
	}
	return false, nil
}

// A beginHistory holds the facts about a call's earlier replies that restrict its replacements.
type beginHistory struct {
	replies   int
	unclaimed events.EffectID // the attempt that was waiting to start in the previous reply
	replaced  events.EffectID // the attempt that the call last asked to replace
}

// chooseReplacement records a reply, and returns the attempt that the call should replace, or "".
func (h *beginHistory) chooseReplacement(e *wire.Effect, refusal *wire.Error) events.EffectID {
	h.replies++
	switch {
	case refusal != nil && refusal.Code == wire.BindingMismatch:
		// After the first reply, two callers with different payloads would keep replacing each other.
		if refusal.Mismatch == nil || !refusal.Mismatch.Replaceable || h.replies > 1 {
			return ""
		}
		h.replaced = refusal.Mismatch.LatestAttempt
		return h.replaced
	case e == nil, e.AlreadySent:
	case e.State == wire.StateDispatched, e.Alive:
		h.unclaimed = ""
	case !hasEnded(e):
		h.unclaimed = e.EffectID
	case !e.Replaceable, e.EffectID == h.replaced:
	case e.EffectID == h.unclaimed && e.Reason != events.ReasonReported: // stopped while this call waited
	case e.State == wire.StateRefused && !e.Repeat: // the decision on this very call
	case e.State == wire.StateRefused && h.replaced != "":
	default:
		h.replaced = e.EffectID
		return h.replaced
	}
	return ""
}

func hasEnded(e *wire.Effect) bool {
	return e.State == wire.StateSettled || e.State == wire.StateRefused
}

func isDone(e *wire.Effect) bool {
	return e.Advice == wire.AdviceDone || e.Advice == wire.AdviceAccepted
}

func isInDoubt(e *wire.Effect) bool {
	advice := e.AdviceOrFallback()
	return advice == wire.AdviceAskOperator || advice == wire.AdviceCheckFirst
}

// sleepWithJitter returns after about d, or when ctx is done.
func sleepWithJitter(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d/2 + rand.N(d)):
	}
}
