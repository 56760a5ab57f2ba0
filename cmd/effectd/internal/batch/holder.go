package batch

import (
	"cmp"
	"context"
	"slices"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// This file finds the step that a correction with a wrong step name was meant for.

// A Holder is an unfinished step that has the business key of a request.
type Holder struct {
	Latest *wire.Effect // the step's latest attempt
	Step   string
	Fate   string // follows "the step"
	// CanBeWithdrawn is set if the request has not been sent yet.
	CanBeWithdrawn bool
	// AllowsDuplicate is set if an approver can let another step share the key.
	AllowsDuplicate bool
}

// FindHolder returns the producer's oldest other step that is unfinished, and holds the business key of r or
// takes it on admission. It returns nil if there is none, or the key cannot be computed.
func FindHolder(ctx context.Context, l *client.Client, r wire.PrepareRequest) (holder *Holder, err error) {
	t, err := fetchTerms(ctx, l, r)
	if hasCode(err, wire.UnknownOperation) { // the ledger refuses the request
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	key := t.keyOf(r.Payload)
	if key == "" {
		return nil, nil
	}
	query := wire.ListRequest{Operation: t.Name, Limit: pageSize}
	if wire.CheckID("search", key) == nil { // a key can be longer than a search
		query.Search = key
	}
	for {
		page, err := l.List(ctx, query)
		if err != nil {
			return nil, err
		}
		for i := range page.Items {
			x := &page.Items[i]
			if x.BusinessKey != key || x.LatestAttempt != "" || !isUnfinishedHolder(x) {
				continue
			}
			if a := t.newAttempt(x); a.run != *r.RunID || events.CausalID(a.step) != *r.CausalID {
				holder = &Holder{x, a.step, predicateOf(a.fate, a.advice), a.isUnderway() && a.isReplaceable, t.Unique.Duplicate != "refuse"}
			}
		}
		if page.Cursor == "" {
			return holder, nil
		}
		query.Cursor = page.Cursor
	}
}

func isUnfinishedHolder(x *wire.Effect) bool {
	switch x.AdviceOrFallback() {
	case wire.AdviceDone:
		return false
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
