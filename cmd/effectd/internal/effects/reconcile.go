package effects

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/paging"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// ReconcileCmd makes a single time-limited attempt to determine an unknown effect's outcome. With
// --all, it makes one attempt per unknown effect.
type ReconcileCmd struct {
	cli.Target
	optionalEffectRef
	All       bool          `help:"Make one attempt to reconcile each unknown effect."`
	Operation string        `short:"o" placeholder:"NAME" help:"Reconcile only the effects of this operation. Requires --all."`
	Method    string        `enum:"query,resubmit_same_key" default:"query" help:"How to reconcile: \"query\" asks the service for the outcome, and \"resubmit_same_key\" resends the request with the same idempotency key, if the contract allows it."`
	Deadline  time.Duration `placeholder:"30s" help:"Timeout for each attempt."`
}

// Validate checks that the user specified either a single effect or `--all`. It is called by the
// kong parser.
func (c *ReconcileCmd) Validate() error {
	switch {
	case !c.All && c.Operation != "":
		return clierr.Usage("--operation requires --all", "")
	case !c.All:
		return c.EffectRef.Validate()
	case c.Effect != "" || c.RunID != "" || c.CausalID != "":
		return clierr.Usage("specify either one effect or --all, not both", "")
	}
	return nil
}

// Run implements the command.
func (c *ReconcileCmd) Run(e *cli.Env) error {
	return c.Call(e, events.RoleOperator, func(ctx context.Context, l *client.Client) error {
		if c.All {
			return c.reconcileAll(ctx, e, l)
		}
		id, err := c.ResolveLatest(ctx, l)
		if err != nil {
			return err
		}
		x, err := l.Reconcile(ctx, c.newRequest(id))
		if refusal, ok := errors.AsType[*wire.Error](err); ok && refusal.Code == wire.ReconciliationUnsupported && refusal.Effect != nil && refusal.Effect.State == wire.StateUnknown {
			return clierr.Hint(err, "%s", e.EffectHint(refusal.Effect))
		}
		return showEffect(e, &x, cli.MarkOutcomeUnknown(err), true)
	})
}

func (c *ReconcileCmd) newRequest(id events.EffectID) wire.ReconcileRequest {
	return wire.ReconcileRequest{EffectID: id, Method: events.Method(c.Method), DeadlineMS: c.Deadline.Milliseconds()}
}

// A reconcileResult is the per-effect result of "reconcile --all".
type reconcileResult struct {
	EffectID events.EffectID `json:"effect_id"`
	State    wire.State      `json:"state"`
	Outcome  events.Outcome  `json:"outcome,omitzero"`
	// LatestAttempt is set if the step has a later attempt, which the node makes with keep_trying.
	LatestAttempt events.EffectID `json:"latest_attempt,omitzero"`
	Attempt       *wire.Attempt   `json:"attempt,omitzero"` // set if the attempt was inconclusive
	// Error is set if the ledger refused to attempt reconciliation.
	Error  *wire.Error `json:"error,omitzero"`
	effect wire.Effect // as the attempt has left it
	result string      // shown in the table's RESULT column
	tried  bool
}

// A ReconcileSummary is the output of "reconcile --all".
type ReconcileSummary struct {
	Settled int               `json:"settled"`
	Unknown int               `json:"unknown"` // attempted, but inconclusive
	Refused int               `json:"refused"` // not attempted, and still unknown
	Items   []reconcileResult `json:"items"`
}

// maxConcurrentAttempts limits the number of attempts in flight.
const maxConcurrentAttempts = 8

// reconcileAll makes one attempt for every unknown effect and prints the results. After a
// connection error, it stops and prints the results so far.
func (c *ReconcileCmd) reconcileAll(ctx context.Context, e *cli.Env, l *client.Client) error {
	items, err := c.listUnknown(ctx, l)
	if err != nil {
		return err
	}
	if len(items) == 0 && c.Operation != "" {
		e.NoteUnknownOperation(l, c.Operation)
	}
	bars := cli.NewProgress(e.Err)
	defer bars.Close()
	var done atomic.Uint64
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(maxConcurrentAttempts)
	for i := range items {
		g.Go(func() error {
			err := c.reconcileOne(ctx, l, &items[i])
			bars.UpdateBar("reconcile", done.Add(1), uint64(len(items)))
			return err
		})
	}
	err = g.Wait()
	bars.Close()
	all := summarize(items)
	e.Show(all, func(p *cli.Page) { printReconcileSummary(p, all) })
	switch {
	case err != nil:
		return cli.MarkOutcomeUnknown(err)
	case all.Unknown+all.Refused > 0:
		c.printHintForUnknownEffects(e, items)
		return cli.ExitUnknown
	}
	return nil
}

// printHintForUnknownEffects prints a hint about what to do with the effects whose outcome is still
// unknown.
func (c *ReconcileCmd) printHintForUnknownEffects(e *cli.Env, items []reconcileResult) {
	if e.JSON {
		return
	}
	var remaining []wire.Effect
	for _, a := range items {
		if a.State == wire.StateUnknown {
			remaining = append(remaining, a.effect)
		}
	}
	reasons, waits := words.DescribeQueries(cli.QueryOutlooks(remaining))
	e.NoteEach("  → %s", slices.Concat(reasons, waits))
	if !slices.ContainsFunc(remaining, needsOperator) {
		return
	}
	text := "effects that are still unknown may have happened; check the service's records, then record the proven outcome: " +
		e.Suggest(hint.New("settle", "EFFECT --outcome OUTCOME --source TEXT --reference TEXT"))
	if events.Method(c.Method) == events.MethodQuery && cli.CanReconcile(events.MethodResubmitSameKey, remaining) {
		text += "; or resend the request with the same key, if the contract allows it: " +
			e.Suggest(hint.New("reconcile", "EFFECT --method resubmit_same_key"))
	}
	e.Note("  → %s", text)
}

// needsOperator reports whether the unknown effect x has a remedy now, apart from waiting for a query, or if that
// wait may never end.
func needsOperator(x wire.Effect) bool {
	remedies := cli.Remedies(&x)
	return len(remedies) == 0 || cli.AwaitsNode(x) || !slices.Contains(remedies[0].After, wire.AfterWait)
}

// listUnknown returns the effects that are currently unknown.
func (c *ReconcileCmd) listUnknown(ctx context.Context, l *client.Client) (items []reconcileResult, err error) {
	r := wire.ListRequest{State: string(wire.StateUnknown), Operation: events.OperationName(c.Operation)}
	err = paging.EachEffect(ctx, l, r, func(x *wire.Effect) {
		items = append(items, reconcileResult{EffectID: x.EffectID, State: x.State, effect: *x})
	})
	return items, err
}

// reconcileOne makes one reconciliation attempt. If the ledger refuses the attempt, the refusal is
// stored in the result instead of being returned as an error.
func (c *ReconcileCmd) reconcileOne(ctx context.Context, l *client.Client, a *reconcileResult) error {
	x, err := l.Reconcile(ctx, c.newRequest(a.EffectID))
	if refusal, ok := errors.AsType[*wire.Error](err); ok {
		a.tried, a.Error = true, &wire.Error{Code: refusal.Code, Message: refusal.Message, Field: refusal.Field}
		a.result = string(refusal.Code) + ": " + refusal.Message
		return nil
	}
	if err != nil {
		return err
	}
	a.tried, a.State, a.Outcome, a.result, a.effect = true, x.State, x.Outcome, words.State(&x), x
	a.LatestAttempt = x.LatestAttempt
	if x.LatestAttempt != "" {
		a.result += "; retried as " + string(x.LatestAttempt) + ", so do not do it by hand"
	}
	if n := len(x.Attempts); x.State == wire.StateUnknown && n > 0 {
		a.Attempt = &x.Attempts[n-1]
		a.result += "; attempt: " + words.Attempt(a.Attempt, string(a.Attempt.Result))
	}
	return nil
}

// summarize counts the results of each kind. Effects that the command did not get as far as
// processing are left out of the summary.
func summarize(items []reconcileResult) ReconcileSummary {
	all := ReconcileSummary{Items: []reconcileResult{}}
	for _, a := range items {
		switch {
		case !a.tried:
			continue
		case a.Error != nil:
			all.Refused++
		case a.State == wire.StateUnknown:
			all.Unknown++
		default:
			all.Settled++
		}
		all.Items = append(all.Items, a)
	}
	return all
}

func printReconcileSummary(p *cli.Page, all ReconcileSummary) {
	if len(all.Items) > 0 {
		p.Row("EFFECT", "RESOURCE", "RESULT")
	}
	for _, a := range all.Items {
		p.Row(string(a.EffectID), a.effect.Resource, p.AddConnectionFlags(a.result))
	}
	p.Line(fmt.Sprintf("%d processed: %d settled, %d still unknown, %d not attempted", len(all.Items), all.Settled, all.Unknown, all.Refused))
}
