package batch

import (
	"context"

	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/cmd/effectd/internal/paging"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// An attempt has the members of an effect that a row is compared with. A collected effect has no
// task, operation or cost.
type attempt struct {
	id        events.EffectID
	producer  events.Principal
	run       events.RunID
	step      string
	number    int
	task      events.TaskID
	operation events.OperationName
	version   int64
	advice    wire.Advice // see [display.UnderlyingAdvice]
	shown     wire.Advice // the reply's own
	fate      wire.Fate
	key       string // the business key
	next      string // see [nextStep]
	cost      cost
	resource  string
	createdAt events.Instant
	updatedAt events.Instant
	obstacle  string // see [wire.Effect.NotReplaceable]

	isReplaceable, isWithdrawn bool
	isDismissed, isSuperseded  bool
	isRevoked, hasLaterAttempt bool
	isReissuable               bool // an operator can request it again
	isDuplicate                bool // refused because of its business key, and never sent
	isAlreadySent              bool // refused, because the owner has listed its key
	isUndone                   bool
}

func (a *attempt) isNotDone() bool {
	return a.advice == wire.AdviceNewStep || a.advice == wire.AdviceRetry
}

func (a *attempt) isUnderway() bool {
	return a.advice == wire.AdviceWait || a.advice == wire.AdviceRepeat
}

func (a *attempt) mayHappen() bool { return !a.isNotDone() && a.advice != wire.AdviceStop }

func (a *attempt) isCollected() bool { return a.operation == "" }

func (t *terms) newAttempt(x *wire.Effect) *attempt {
	a := &attempt{id: x.EffectID, producer: x.Principal, run: x.RunID, step: display.OriginalCausalID(x), number: x.RetryNumber,
		task: x.TaskID, operation: x.Operation, version: x.Version, advice: display.UnderlyingAdvice(x), shown: x.AdviceOrFallback(), createdAt: x.CreatedAt,
		resource: x.Resource, updatedAt: x.UpdatedAt, isDismissed: x.Dismissed != nil,
		obstacle: x.NotReplaceable, isReplaceable: x.Replaceable, isWithdrawn: x.Reason == events.ReasonWithdrawn || x.StepEnded != nil}
	a.isDuplicate = x.Reason == events.ReasonDuplicate && a.advice == wire.AdviceStop && !x.AlreadySent
	a.isAlreadySent, a.isUndone = x.AlreadySent, x.Undone
	a.isRevoked = x.Reason == events.ReasonRevoked || x.StepEnded != nil && x.StepEnded.Reason == events.ReasonRevoked
	a.fate, a.key, a.next, a.hasLaterAttempt = x.Fate, x.BusinessKey, nextStep(x), x.LatestAttempt != ""
	isCorrectedTooLate := x.Verdict != nil && x.Verdict.Attention == wire.AttentionCause(events.ReasonSuperseded)
	a.isSuperseded, a.isReissuable = x.Fate == wire.FateSuperseded || isCorrectedTooLate, x.Verdict.Remedy(wire.EffectRetry, true) != nil
	if t.hasCost && !a.isCollected() {
		a.cost = t.costOf(x.MaxCost)
	}
	return a
}

// scanOwn visits the producer's effects of the operation, and possibly others, at least once. It uses
// `effect.changes`, because `effect.list` omits collected effects.
func (p *Plan) scanOwn(ctx context.Context, visit func(*wire.Effect)) error {
	r := wire.ChangesRequest{Limit: paging.MaxRows, TimeoutMS: 1}
	var start events.Position
	for {
		page, err := client.Call[wire.ChangesRequest, wire.Changes](ctx, p.ledger, wire.EffectChanges, r)
		if err != nil {
			return err
		}
		if r.After == "" {
			start = page.Position
		}
		for _, x := range page.Items {
			// The changes of a busy producer never end. The remaining effects are live, so they are listed.
			if x.Operation != "" && start.Less(x.Position) {
				return p.scanLive(ctx, p.ledger, visit)
			}
			visit(x)
		}
		// A page is also empty if the node runs out of time while it skips superseded changes.
		switch {
		case len(page.Denied) > 0: // denials follow the last item
			return nil
		case len(page.Items) > 0:
			r.TimeoutMS = 1
		case page.Cursor == r.After:
			return nil
		case r.TimeoutMS > 1000: // other producers keep moving the cursor
			return p.scanLive(ctx, p.ledger, visit)
		default:
			r.TimeoutMS *= 4
		}
		r.After = page.Cursor
	}
}

// scanLive visits the operation's effects that a user can see, except for the collected ones.
func (p *Plan) scanLive(ctx context.Context, l *client.Client, visit func(*wire.Effect)) error {
	return paging.EachEffect(ctx, l, wire.ListRequest{Operation: p.terms.Name}, visit)
}
