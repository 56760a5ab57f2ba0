package batch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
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

const supersededNote = "a correction has superseded the row's values; to see the amount that applies and the way back, add --replace --dry-run"

const collectedNote = "a correction has stopped the step, which has since been collected and cannot be continued, even with --revert"

const dismissedNote = "an operator has given the step up, and may have done it in another way; remove the row, or submit it alone with --step"

func (p *Plan) selectReplacements(ctx context.Context) error {
	if !p.options.Replace {
		return p.foreseeMismatches(ctx)
	}
	return forEach(ctx, p.rows, concurrency, func(int, int) {}, func(r *row) error { return p.selectReplacement(ctx, r) })
}

func (p *Plan) selectReplacement(ctx context.Context, r *row) error {
	a := r.found
	if a == nil || a.operation != p.terms.Name {
		return nil
	}
	canBeSent := a.mayHappen() || a.isReissuable
	refusal, err := Compare(ctx, p.ledger, p.requestOf(r))
	if err != nil {
		return p.file.Errorf(r.line, "%w", err)
	}
	r.isChanged = refusal != nil && slices.Contains(refusal.Mismatch.Members, "payload")
	switch {
	case refusal != nil && refusal.Mismatch.Superseded, a.isSuperseded && !r.isChanged:
		return p.selectReturn(ctx, r, refusal)
	case canBeSent && r.isChanged: // it stops the old request even if it cannot be applied
		r.replaces = true
	case !a.isReplaceable:
		if r.isChanged || p.hasOtherCost(r) {
			r.skip(p.describeChange(r))
		}
	case r.isChanged:
		r.replaces = true
	case a.isWithdrawn:
		r.skip("the step was withdrawn, and the row has not changed; remove the row, or submit it alone with --step and --replace")
	case a.advice == wire.AdviceRepeat:
		r.replaces = p.isInOtherTask(a)
	default:
		r.replaces = !a.mayHappen()
	}
	return nil
}

// skipReturn leaves out a row that has gone back to earlier values, because an old file looks the same.
func (p *Plan) skipReturn(r *row, x *wire.Effect, refusal *wire.Error) {
	text := Return{x, refusal, p.options.Command(p.requestOf(r), x.EffectID)}.Describe(p.options.Units)
	if len(r.cost) > 0 {
		text = "the row has " + p.formatCost(r.cost) + ", but " + text
	}
	if other := r.lookalike(); other != nil && other.mayHappen() {
		text = fmt.Sprintf("first check the similar step %q in %s, which %s; %s", other.step, other.describePlace(), other.predicate(), text)
	}
	r.skip(text)
}

// foreseeMismatches finds the changed rows in a dry run. A real run finds them by submitting them.
func (p *Plan) foreseeMismatches(ctx context.Context) error {
	if !p.options.DryRun {
		return nil
	}
	err := forEach(ctx, p.rows, concurrency, func(int, int) {}, func(r *row) error {
		if r.found == nil {
			return nil
		}
		refusal, err := Compare(ctx, p.ledger, p.requestOf(r))
		if refusal != nil && slices.Contains(refusal.Mismatch.Members, "payload") {
			r.result.note = describeMismatch(refusal.Mismatch)
		}
		return err
	})
	for _, r := range p.rows {
		if r.result.note != "" {
			p.foresee(r, "%s", r.result.note)
		}
	}
	return err
}

// describeChange explains why a changed row cannot take the place of its step's request.
func (p *Plan) describeChange(r *row) string {
	if !p.hasOtherCost(r) {
		return "the row has changed, but the step " + r.found.predicate()
	}
	return fmt.Sprintf("the row has %s, but the step exists with %s, and %s", p.formatCost(r.cost), p.formatCost(r.found.cost), r.found.predicate())
}

func (r *row) isCorrection() bool { return r.replaces && r.isChanged }

// changesRequest reports whether r is a correction or takes one back. Neither waits for the end of a pause.
func (r *row) changesRequest() bool { return r.isCorrection() || r.reversion != nil }

// isLateCorrection reports whether r corrects a request that has been performed, or may have been.
func (r *row) isLateCorrection() bool {
	return r.isCorrection() && r.found.mayHappen() && !r.found.isUnderway()
}

// correct submits a row as a correction. If that only stops the old request, it returns that request's attempt.
//
// The request names the attempt that the check found, and sets `no_revert`, so that an old file
// cannot undo a correction.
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
	if x, err = p.getAttempt(ctx, wire.GetRequest{EffectID: m.LatestAttempt}); err != nil {
		return x, err
	}
	r.found = p.terms.newAttempt(&x)
	r.replaces, r.skipped = false, p.describeChange(r)+"; the correction is recorded, and the step needs attention"
	if m.Replaceable {
		r.skipped += "; to apply it, run the command again"
	}
	if lost := words.LostCorrection(x.Verdict); lost != "" {
		r.skipped += "; " + lost
	}
	return x, nil
}

// correctionPatience is the default of [Options.Patience].
const correctionPatience = 20 * time.Second

// Compare has the ledger compare a request with its step, which must exist, because replies contain no payload.
// It returns a refusal with a mismatch, or nil. Unlike `effect.submit`, a repeated `effect.prepare` admits nothing,
// and is not listed as a denial.
func Compare(ctx context.Context, l *client.Client, r wire.PrepareRequest) (refusal *wire.Error, err error) {
	_, err = l.Prepare(ctx, r)
	switch reply, isRefusal := errors.AsType[*wire.Error](err); {
	case !isRefusal:
	case reply.Mismatch != nil:
		return reply, nil
	case reply.Effect != nil, reply.Code == wire.BindingMismatch: // a stored refusal, or one without details
		err = nil
	}
	return nil, err
}

// skip leaves the row's step as it is.
func (r *row) skip(reason string) {
	if r.isCorrection() {
		reason += "; the row has changed, but stops nothing"
	}
	if r.replaces {
		reason += r.found.describeWithdrawal()
	}
	r.replaces, r.reversion, r.skipped = false, nil, reason
}

// describeWithdrawal returns a clause about how to stop an unsent request, or "".
func (a *attempt) describeWithdrawal() string {
	if isUnsent := a.isUnderway() && a.isReplaceable; !isUnsent && !a.isReissuable {
		return ""
	}
	return "; its request can still be sent, unless you run: effectd withdraw " + string(a.id)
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
