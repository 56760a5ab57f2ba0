package batch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file selects the rows that replace their step's latest attempt (invariant B5).

// A Change is a row that replaces an attempt with another payload.
type Change struct {
	Line int            `json:"line"`
	Step string         `json:"step"`
	Old  events.Amounts `json:"old"`
	New  events.Amounts `json:"new"`
}

// A Remark is a sentence about one row.
type Remark struct {
	Line    int    `json:"line"`
	Step    string `json:"step"`
	Message string `json:"message"`
}

const supersededNote = "the row has values that a correction has superseded, so this seems to be an old copy of the file; use the corrected file"

const dismissedNote = "an operator has given the step up, and may have done it in another way; remove the row, or submit it alone with --step"

func (p *Plan) selectReplacements(ctx context.Context) error {
	if !p.options.Replace {
		return nil
	}
	status, err := p.ledger.Status(ctx)
	if err != nil {
		return err
	}
	p.canStop = status.Format >= 7
	return forEach(ctx, p.rows, concurrency, func(int, int) {}, func(r *row) error { return p.selectReplacement(ctx, r) })
}

func (p *Plan) selectReplacement(ctx context.Context, r *row) error {
	a := r.found
	if a == nil || a.operation != p.terms.Name {
		return nil
	}
	canBeSent := a.mayHappen() || a.isReissuable
	isStoppable := p.canStop && canBeSent
	if !isStoppable && !a.isReplaceable && a.obstacle == "" && !p.hasOtherCost(r) {
		return nil
	}
	m, err := p.compareRequest(ctx, r)
	if err != nil {
		return err
	}
	r.isChanged = slices.Contains(m.Members, "payload")
	switch {
	case m.Superseded, a.isSuperseded && !r.isChanged:
		r.skip(supersededNote)
	case isStoppable && r.isChanged:
		r.replaces = true
	case !a.isReplaceable:
		if r.isChanged || p.hasOtherCost(r) {
			r.skip(p.describeChange(r))
		}
	case r.isChanged:
		r.replaces = true
	case a.isWithdrawn:
		r.skip("the step was withdrawn, and the row has not changed; remove the row")
	case a.advice == wire.AdviceRepeat:
		r.replaces = p.isInOtherTask(a)
	default:
		r.replaces = a.isNotDone()
	}
	return nil
}

// describeChange explains why a changed row cannot take the place of its step's request.
func (p *Plan) describeChange(r *row) string {
	if !p.hasOtherCost(r) {
		return "the row has changed, but the step " + r.found.describeFate()
	}
	return fmt.Sprintf("the row has %s, but the step exists with %s, and %s", p.formatCost(r.cost), p.formatCost(r.found.cost), r.found.describeFate())
}

func (r *row) isCorrection() bool { return r.replaces && r.isChanged }

// isLateCorrection reports whether r corrects a request that has been performed, or may have been.
func (r *row) isLateCorrection() bool {
	return r.isCorrection() && r.found.mayHappen() && !r.found.isUnderway()
}

// correct submits a row as a correction. If that only stops the old request, it returns that request's attempt.
func (p *Plan) correct(ctx context.Context, r *row, request wire.SubmitRequest) (wire.Effect, error) {
	request.Replaces, request.NoRevert = r.found.id, true
	x, err := connect.SubmitCorrection(ctx, p.ledger, request, cmp.Or(p.options.Patience, correctionPatience))
	refusal, isRefusal := errors.AsType[*wire.Error](err)
	if !isRefusal || refusal.Mismatch == nil {
		return x, err
	}
	m := refusal.Mismatch
	if !m.Stopped || m.Superseded {
		return x, err
	}
	r.found.advice = m.Advice
	r.replaces, r.skipped = false, p.describeChange(r)+"; the correction is recorded, and the step needs attention"
	if m.Replaceable {
		r.skipped += "; to apply it, run the command again"
	}
	return p.getAttempt(ctx, wire.GetRequest{EffectID: m.LatestAttempt})
}

// correctionPatience is the default of [Options.Patience].
const correctionPatience = 20 * time.Second

// compareRequest has the ledger compare a row with its existing step, because replies contain no payload.
// Unlike a repeated `effect.submit`, a repeated `effect.prepare` admits nothing.
func (p *Plan) compareRequest(ctx context.Context, r *row) (wire.Mismatch, error) {
	_, err := p.ledger.Prepare(ctx, p.requestOf(r))
	switch refusal, isRefusal := errors.AsType[*wire.Error](err); {
	case isRefusal && refusal.Mismatch != nil:
		return *refusal.Mismatch, nil
	case isRefusal && refusal.Effect != nil: // the stored refusal of the same request
		return wire.Mismatch{}, nil
	}
	return wire.Mismatch{}, err
}

// skip leaves the row's step as it is.
func (r *row) skip(reason string) {
	if r.replaces && r.found.isUnderway() {
		reason += "; its earlier request can still be sent, unless you run: effectd withdraw " + string(r.found.id)
	}
	r.replaces, r.skipped = false, reason
}

// describeFate returns a predicate for the attempt's step.
func (a *attempt) describeFate() string {
	switch {
	case a.advice == wire.AdviceDone:
		return "is done"
	case a.advice == wire.AdviceAccepted:
		return "was accepted by the service"
	case a.isUnderway():
		return "is in progress"
	case a.advice == wire.AdviceStop:
		return "was stopped"
	case a.obstacle != "":
		return "cannot be replaced, because " + a.obstacle
	case a.isWithdrawn:
		return "was withdrawn"
	case a.isNotDone():
		return "was not done"
	}
	return "may have been done"
}

// rulesOutReplacement reports whether a, which is another step for the same row, may have performed
// the action, was stopped by somebody, or has newer values.
func (a *attempt) rulesOutReplacement(r *row) bool {
	switch {
	case a.isDuplicate:
		return false
	case !a.isNotDone():
		return true
	case a.createdAt < r.found.createdAt:
		return false
	}
	return a.isWithdrawn || !slices.Equal(a.cost, r.cost)
}

// isCorrectable reports whether a correction would replace the step's request, or would be decided after its result.
func isCorrectable(m *wire.Mismatch) bool { return m.Replaceable || m.Advice == wire.AdviceWait }

func describeMismatch(m *wire.Mismatch) string {
	switch {
	case m == nil:
	case m.Superseded:
		return supersededNote
	case isCorrectable(m) && slices.Contains(m.Members, "payload"):
		return "the step exists with other values; if the row corrects them, run the command again with --replace"
	case m.Replaceable && m.Advice != wire.AdviceWait && m.Advice != wire.AdviceRepeat:
		return "the step exists with other flags, and was not done; run the command again with --replace"
	}
	return "the step exists, and may have been sent, but this row or the flags do not match it; restore them, and keep the run and step"
}
