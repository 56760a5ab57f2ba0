package guard

import (
	"context"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"time"

	"github.com/effectd/effectd/events/wire"
)

var errDeadline = errors.New("the call's deadline passed")

// statusInputRequired is never reported, because the write goes on.
const statusInputRequired Status = -1

// perform sends a claimed write and its continuations (invariant G2), and reports the result.
func (w *write) perform(c *call, claim Claim, x wire.Effect) reply {
	r := response{err: w.g.Ledger.MarkUndelivered(w.payload, x.EffectID), isUnsent: true}
	if r.err == nil {
		r = w.send(c, claim)
	}
	if r.isUnsent {
		w.g.Ledger.ClearUndelivered(w.payload, x.EffectID)
		claim.Report(w.g.ctx, StatusNotSent)
		x.State = wire.StateSettled
		return replyUnsent(w.step, x, r.err)
	}
	status := r.status()
	for status == statusInputRequired {
		r = w.sendContinuation(r, claim)
		status = r.status()
	}
	if status == StatusError && w.g.isListed(w.g.ErrorsFail, w.payload.Tool) {
		status = StatusFailed
	}
	w.remember(x, status)
	claim.Report(w.g.ctx, status)
	result := reply{response: r.object, delivery: w.newDelivery(x)}
	switch {
	case errors.Is(r.err, errCanceled): // so an open call is a repeat
		x.State = wire.StateUnknown
		return replyUsedStep(w.step, x, "")
	case r.err != nil:
		return replyUnknown(x, r.err)
	case status == StatusError:
		result.response = addWarning(r.object)
	case status == StatusSucceeded:
		w.g.keepResult(w.step, result)
	}
	return result
}

// send sends a call with the arguments of the write's effect.
func (w *write) send(c *call, claim Claim) response {
	ctx, cancel := context.WithDeadlineCause(w.awaited, claim.Deadline(), errDeadline)
	defer cancel()
	request := c.with("params", c.params.with("arguments", jsontext.Value(w.payload.Arguments)).text())
	return w.g.exchange(ctx, request, func() error {
		if !time.Now().Before(claim.Deadline()) { // timers do not count the time of a suspend
			return errDeadline
		}
		if w.ctx.Err() == nil {
			w.stage = stageSent
		}
		return context.Cause(w.ctx)
	})
}

// sendContinuation passes an input_required result to the client, and sends the call that answers it.
//
// That call must have the same step, arguments and requestState, and arrive before the claim's
// deadline. It is sent only if the claim's check finds that the executor still has its authority,
// and that no pause applies.
func (w *write) sendContinuation(r response, claim Claim) response {
	g := w.g
	g.locked(func() {
		w.stage, w.question = stageInput, r.child("result")
		w.deliver(reply{response: r.object})
	})
	// A client that drops the call tells nobody, so the other writes wait for only one hold.
	release := time.AfterFunc(g.holdTime(), func() {
		g.locked(func() {
			if w.stage == stageInput {
				w.endTurn()
			}
		})
	})
	defer release.Stop()
	ctx, cancel := context.WithDeadlineCause(w.ctx, claim.Deadline(), errDeadline)
	defer cancel()
	c := w.awaitTurn(ctx, stageSent)
	if c == nil {
		return response{err: context.Cause(ctx)}
	}
	if err := claim.Check(g.ctx); err != nil {
		return response{err: fmt.Errorf("its continuation was not sent: %w", err)}
	}
	return w.send(c, claim)
}

// status returns what a response proves about a write that was sent.
func (r response) status() Status {
	if r.err != nil || r.checkKeys("result", "error") != nil {
		return StatusUnanswered
	}
	if r.get("error") != nil {
		if r.get("result") != nil {
			return StatusUnanswered
		}
		return StatusError
	}
	result, err := parseObject(r.get("result"))
	if err != nil || result.checkKeys("isError", "resultType") != nil {
		return StatusUnanswered
	}
	switch isError, kind := result.get("isError"), stringOf(result.get("resultType")); {
	case isError.Kind() == 't':
		return StatusError
	case isError != nil && isError.Kind() != 'f':
		return StatusUnanswered
	case kind == "task", result.child("task").has("taskId"):
		return StatusAccepted
	case kind == "input_required", kind == "" && result.get("inputRequests") != nil:
		return statusInputRequired
	case kind == "", kind == "complete":
		return StatusSucceeded
	}
	return StatusUnanswered
}
