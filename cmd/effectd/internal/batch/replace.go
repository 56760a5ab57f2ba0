package batch

import (
	"context"
	"errors"
	"fmt"
	"slices"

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
	return forEach(ctx, p.rows, concurrency, func(int, int) {}, func(r *row) error { return p.selectReplacement(ctx, r) })
}

func (p *Plan) selectReplacement(ctx context.Context, r *row) error {
	a := r.found
	if a == nil || a.operation != p.terms.Name {
		return nil
	}
	if !a.isReplaceable && a.obstacle == "" && !p.hasOtherCost(r) {
		return nil
	}
	m, err := p.compareRequest(ctx, r)
	if err != nil {
		return err
	}
	r.isChanged = slices.Contains(m.Members, "payload")
	switch {
	case m.Superseded:
		r.skip(supersededNote)
	case !a.isReplaceable && !p.hasOtherCost(r):
		if r.isChanged {
			r.skip("the row has changed, but the step " + a.describeFate())
		}
	case !a.isReplaceable:
		r.skip(fmt.Sprintf("the row has %s, but the step exists with %s, and %s", p.formatCost(r.cost), p.formatCost(a.cost), a.describeFate()))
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
	if r.replaces && !r.found.isNotDone() {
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
	case a.advice == wire.AdviceWait, a.advice == wire.AdviceRepeat:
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

func describeMismatch(m *wire.Mismatch) string {
	switch {
	case m == nil:
	case m.Superseded:
		return supersededNote
	case m.Replaceable && slices.Contains(m.Members, "payload"):
		return "the step exists with other values; if the row corrects them, run the command again with --replace"
	case m.Replaceable && m.Advice != wire.AdviceWait && m.Advice != wire.AdviceRepeat:
		return "the step exists with other flags, and was not done; run the command again with --replace"
	}
	return "the step exists, and may have been sent, but this row or the flags do not match it; restore them, and keep the run and step"
}
