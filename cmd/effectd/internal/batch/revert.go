package batch

import (
	"context"
	"errors"
	"slices"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// This file returns to requests that a correction has stopped without replacing them (invariant B8).

// A Reversion is a row that [Options.Revert] submits with the values that a correction had stopped.
type Reversion struct {
	Line    int            `json:"line"`
	Step    string         `json:"step"`
	MaxCost events.Amounts `json:"max_cost"`
	Payload events.Raw     `json:"payload"`
	// Corrected is the maximum cost of the latest valid correction, if there is one.
	Corrected events.Amounts `json:"corrected,omitempty"`
	// Done is set if the values were performed before the correction came, so that nothing is sent.
	Done bool `json:"done,omitzero"`
}

// A reversion is the stop that a row would take back, as the check saw it.
type reversion struct {
	stoppedAt     events.Instant
	corrected     events.Amounts // the maximum cost of the latest valid correction, or nil
	decision      string         // "withdrawn", "revoked" or "dismissed", if somebody has given the attempt up
	isDone        bool
	isBehindQueue bool // a request for the step has not been decided yet
}

// selectReturn decides a row whose values a correction has superseded. refusal is the result of [Compare].
func (p *Plan) selectReturn(ctx context.Context, r *row, refusal *wire.Error) error {
	x, err := p.getAttempt(ctx, wire.GetRequest{EffectID: r.found.id})
	if err != nil {
		return err
	}
	if !isRevertible(&x) || x.EffectID != r.found.id || !isStoppedPayload(refusal) {
		p.skipReturn(r, &x, refusal)
		return nil
	}
	back, err := p.readReversion(ctx, r, &x)
	switch {
	case err != nil: // the file's corrections must still reach the ledger
		r.skip("a correction has stopped these values, and the step's history cannot be read: " + err.Error())
	case back.isDone && !back.followsOnlyTypos():
		p.skipReturn(r, &x, refusal)
	case back.decision != "":
		r.skip("the step was " + back.decision + ", and may have been done in another way; remove the row, or submit it alone with --step and --replace")
	case back.isBehindQueue:
		r.skip("a correction has stopped these values, and a request for the step is still in the queue; " + runAgain + " once that has been decided")
	case r.fault != nil:
		r.skip("a correction has stopped these values, and they cannot be requested again: " + r.fault.Error())
	default:
		r.reversion, r.replaces = back, !back.isDone
	}
	return nil
}

// isRevertible reports whether a correction has stopped x, which either can be replaced or was done with a cost.
// Without a cost, the ledger does not show whether a late correction was valid.
func isRevertible(x *wire.Effect) bool {
	if x.Verdict == nil || x.Verdict.Superseded == nil || x.StepEnded == nil || x.LatestAttempt != "" {
		return false
	}
	return x.Fate == wire.FateSuperseded && x.Replaceable || x.Fate == wire.FateDone && len(x.MaxCost) > 0
}

// isStoppedPayload reports whether a superseded request has the payload of the step's latest attempt.
func isStoppedPayload(refusal *wire.Error) bool {
	return refusal == nil || !refusal.Mismatch.Withdrawn && !slices.Contains(refusal.Mismatch.Members, "payload")
}

// followsOnlyTypos reports whether every correction was invalid. A valid correction of a payment that was
// made is left to a person, because the money may have gone astray.
func (b *reversion) followsOnlyTypos() bool {
	return b.corrected == nil && b.decision == "" && !b.isBehindQueue
}

// readReversion reads the history of x, because a correction hides an earlier withdrawal, dismissal or
// correction from the attempt's view.
func (p *Plan) readReversion(ctx context.Context, r *row, x *wire.Effect) (*reversion, error) {
	// Only a read that waits looks at the queue.
	step, err := p.ledger.Get(ctx, wire.GetRequest{RunID: x.RunID, CausalID: events.CausalID(r.step), Wait: wire.WaitAdmitted, TimeoutMS: 1})
	if refusal, isRefusal := errors.AsType[*wire.Error](err); isRefusal && refusal.Effect != nil {
		step, err = *refusal.Effect, nil
	}
	if err != nil {
		return nil, err
	}
	back := &reversion{stoppedAt: x.StepEnded.At, isDone: x.Fate == wire.FateDone,
		isBehindQueue: step.Request != nil && step.Request.State == wire.RequestQueued}
	for query := (wire.HistoryRequest{EffectID: x.EffectID, MinPosition: x.Position.String()}); ; {
		page, err := client.Call[wire.HistoryRequest, wire.History](ctx, p.ledger, wire.EffectHistory, query)
		if err != nil {
			return nil, err
		}
		for _, item := range page.Items {
			event, err := item.Open()
			if err != nil {
				return nil, err
			}
			back.apply(event.Data)
		}
		if page.Cursor == "" {
			return back, nil
		}
		query.Cursor = page.Cursor
	}
}

func (b *reversion) apply(data events.Data) {
	var reason events.Reason
	switch d := data.(type) {
	case events.Dismissed:
		b.decision = "dismissed"
	case events.StepEnded:
		reason = d.Reason
		if d.MaxCost != nil {
			b.corrected = *d.MaxCost
		}
	case events.Refused:
		reason = d.Reason
	case events.Settled:
		reason = d.Reason
	default:
	}
	if reason == events.ReasonWithdrawn || reason == events.ReasonRevoked {
		b.decision = string(reason)
	}
}

// listReversions lists the rows that have passed every check. Without Revert, it counts and skips them, so that
// the command suggests the flag only for rows that it would continue.
func (p *Plan) listReversions() {
	for _, r := range p.rows {
		switch back := r.reversion; {
		case back == nil:
		case p.options.Revert:
			p.Summary.Reverted = append(p.Summary.Reverted, Reversion{r.line, r.step, p.terms.amounts(r.cost), r.payload, back.corrected, back.isDone})
		default:
			p.Summary.Revertible++
			r.skip(p.describeStop(r))
		}
	}
}

func (p *Plan) describeStop(r *row) string {
	request := "the step's request"
	if len(r.found.cost) > 0 {
		request += ", for " + p.formatCost(r.found.cost) + ","
	}
	if r.reversion.isDone {
		return request + " is done, and an invalid correction came too late; --replace --revert takes that back, and sends nothing"
	}
	return "a correction has stopped " + request + " so nothing will be paid or sent; --replace never goes back, but --replace --revert does"
}

// revert submits a row in place of its own stopped request. The ledger would also let that request stop a newer
// correction or revive a withdrawn step, so the step is read again just before.
//
// Unlike a correction, the request omits `no_revert`. A correction, withdrawal or dismissal between
// the read and the request is not noticed.
func (p *Plan) revert(ctx context.Context, r *row, request wire.SubmitRequest) (wire.Effect, error) {
	x, err := p.getAttempt(ctx, wire.GetRequest{EffectID: r.found.id})
	if err != nil {
		return x, err
	}
	if x.EffectID != r.found.id || !r.reversion.isCurrent(&x) {
		r.skip("the step has changed since it was listed, so it was left as it is; to see it, " + runAgain)
		return x, nil
	}
	request.Replaces = r.found.id
	x, err = p.ledger.Submit(ctx, request)
	refusal, isRefusal := errors.AsType[*wire.Error](err)
	if !isRefusal || refusal.Mismatch == nil {
		return x, err
	}
	x, err = p.getAttempt(ctx, wire.GetRequest{EffectID: refusal.Mismatch.LatestAttempt})
	// Under other flags, such as a new task, the ledger refuses the row of a done step after recording the return.
	isTakenBack := r.reversion.isDone && x.EffectID == r.found.id && x.Fate == wire.FateDone && !isRevertible(&x)
	if !isTakenBack {
		r.skip("the step has changed since it was listed: " + refusal.Message)
	}
	return x, err
}

// isCurrent reports whether x is as the check saw it. Every correction and withdrawal changes the time of the stop.
func (b *reversion) isCurrent(x *wire.Effect) bool {
	return isRevertible(x) && x.Dismissed == nil && x.StepEnded.At == b.stoppedAt && (x.Fate == wire.FateDone) == b.isDone
}
