package batch

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/cmd/effectd/internal/paging"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// This file finds the step that a correction with a wrong step name was meant for.

// A Holder is a step that has the business key of a request, or another spelling of that key or of its name.
type Holder struct {
	Latest *wire.Effect // the step's latest attempt
	Step   string
	Fate   string // follows "the step"
	// Respelling describes the resemblance, and precedes "the step". It is empty if the keys are equal.
	Respelling string
	// CanBeWithdrawn is set if the request has not been sent yet.
	CanBeWithdrawn bool
	// AllowsDuplicate is set if an approver can let another step share the key.
	AllowsDuplicate bool
}

// FindHolder returns the producer's other step that the correction r may be meant for, or nil.
func FindHolder(ctx context.Context, l *client.Client, r wire.PrepareRequest) (*Holder, error) {
	p, err := planCorrection(ctx, l, r)
	if p == nil {
		return nil, err
	}
	if holder, err := p.findKeyHolder(ctx, p.rows[0]); holder != nil || err != nil {
		return holder, err
	}
	return p.findRespelledStep(ctx, p.rows[0])
}

// FindRespelling is like [FindHolder], but looks only for another spelling of the correction's name or key.
func FindRespelling(ctx context.Context, l *client.Client, r wire.PrepareRequest) (*Holder, error) {
	p, err := planCorrection(ctx, l, r)
	if p == nil {
		return nil, err
	}
	return p.findRespelledStep(ctx, p.rows[0])
}

// planCorrection returns a plan whose only row is r. It returns nil for an unknown operation, which the ledger refuses.
func planCorrection(ctx context.Context, l *client.Client, r wire.PrepareRequest) (*Plan, error) {
	t, err := fetchTerms(ctx, l, r)
	if hasCode(err, wire.UnknownOperation) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	own := &row{step: string(*r.CausalID), key: t.keyOf(r.Payload)}
	return &Plan{options: Options{Request: r, Replace: true}, ledger: l, terms: t, rows: []*row{own}}, nil
}

func (t *terms) newHolder(x *wire.Effect) *Holder {
	a := t.newAttempt(x)
	return &Holder{Latest: x, Step: a.step, Fate: predicateOf(a.fate), CanBeWithdrawn: a.isUnderway() && a.isReplaceable,
		AllowsDuplicate: t.Unique != nil && t.Unique.Duplicate != "refuse"}
}

// findKeyHolder returns the oldest other step that holds the business key of r or takes it on admission. It prefers
// an unfinished step, whose values can still matter.
func (p *Plan) findKeyHolder(ctx context.Context, r *row) (holder *Holder, _ error) {
	if r.key == "" {
		return nil, nil
	}
	query := wire.ListRequest{Operation: p.terms.Name}
	if wire.CheckID("search", r.key) == nil { // a key can be longer than a search
		query.Search = r.key
	}
	err := paging.EachEffect(ctx, p.ledger, query, func(x *wire.Effect) {
		if x.BusinessKey != r.key || x.LatestAttempt != "" || !p.terms.isKeyHolder(x) {
			return
		}
		if x.AdviceOrFallback() == wire.AdviceDone && holder != nil && holder.Latest.AdviceOrFallback() != wire.AdviceDone {
			return
		}
		if h := p.terms.newHolder(x); x.RunID != *p.options.Request.RunID || h.Step != r.step {
			holder = h
		}
	})
	if err != nil {
		return nil, err
	}
	return holder, nil
}

// findRespelledStep returns a step that is or may be paid, at any cost, and whose name or business key r respells.
func (p *Plan) findRespelledStep(ctx context.Context, r *row) (holder *Holder, _ error) {
	s := newRespellings(p)
	if len(s.anyCost.open) == 0 { // neither the name nor the key has several parts
		return nil, nil
	}
	err := p.scanOwn(ctx, func(x *wire.Effect) {
		a := p.terms.newAttempt(x)
		s.add(a)
		found := s.anyCost.found[r]
		if found.attempt != a {
			return
		}
		holder = p.terms.newHolder(x)
		switch {
		case found.isKey:
			holder.Respelling = fmt.Sprintf("the business key %q may be another spelling of %q, which belongs to another step:", r.key, a.key)
		case r.key == "" || r.key != a.key:
			holder.Respelling = fmt.Sprintf("the name %q may be another spelling of an existing step:", r.step)
		}
	})
	return holder, err
}

func (t *terms) isKeyHolder(x *wire.Effect) bool {
	switch display.UnderlyingAdvice(x) {
	case wire.AdviceDone: // a window begins with the success, which is not before the request
		return t.Unique != nil && (t.Unique.WithinMS == 0 || time.Since(x.CreatedAt.Time()).Milliseconds() < t.Unique.WithinMS)
	case wire.AdviceNewStep, wire.AdviceRetry, wire.AdviceStop: // a failure with a cost keeps its key
		return slices.ContainsFunc(cmp.Or(x.Verdict, &wire.StepVerdict{}).Remedies, func(r wire.Remedy) bool { return r.ReleaseKey })
	}
	return true
}

// keyOf returns the business key of a payload, or "". The payload need not be valid, because an invalid
// correction is meant to stop its step too.
func (t *terms) keyOf(raw events.Raw) string {
	payload, err := operation.ParsePayload(raw)
	if err != nil || t.keyed == nil {
		return ""
	}
	key, _ := t.keyed.BusinessKey(payload)
	return key
}
