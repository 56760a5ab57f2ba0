package main

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// reconcileCmd makes one bounded attempt to learn the outcome of an unknown effect,
// or one for each.
type reconcileCmd struct {
	target
	effectRef
	All       bool          `help:"Every unknown effect, instead of one: an attempt for each."`
	Operation string        `short:"o" placeholder:"NAME" help:"With --all: only of this operation."`
	Method    string        `enum:"query,resubmit_same_key" default:"query" help:"Ask the service, or send again under the same key where the contract proves that safe: ${enum}."`
	Deadline  time.Duration `placeholder:"30s" help:"How long an attempt may take."`
}

// Validate wants one effect, or all of them; kong calls it.
func (c *reconcileCmd) Validate() error {
	switch {
	case !c.All && c.Operation != "":
		return clierr.Usage("--operation goes with --all", "")
	case !c.All:
		return c.effectRef.Validate()
	case c.Effect != "" || c.RunID != "" || c.CausalID != "":
		return clierr.Usage("name one effect, or --all", "")
	}
	return nil
}

// Run implements the command.
func (c *reconcileCmd) Run(e *env) error {
	return c.call(e, events.RoleOperator, func(ctx context.Context, l *client.Client) error {
		if c.All {
			return c.each(ctx, e, l)
		}
		id, err := c.id(ctx, l)
		if err != nil {
			return err
		}
		x, err := l.Reconcile(ctx, c.request(id))
		var refusal *wire.Error
		if errors.As(err, &refusal) && refusal.Code == wire.ReconciliationUnsupported && refusal.Effect != nil && refusal.Effect.State == wire.StateUnknown {
			return clierr.Hint(err, "%s; or accepts the risk: effectd acknowledge EFFECT", e.recoveryOf(*refusal.Effect).hint())
		}
		return e.effect(&x, changed(err), true)
	})
}

func (c *reconcileCmd) request(id events.EffectID) wire.ReconcileRequest {
	return wire.ReconcileRequest{EffectID: id, Method: events.Method(c.Method), DeadlineMS: c.Deadline.Milliseconds()}
}

// asked is what became of one effect of many.
type asked struct {
	EffectID events.EffectID `json:"effect_id"`
	State    wire.State      `json:"state"`
	Outcome  events.Outcome  `json:"outcome,omitzero"`
	Attempt  *wire.Attempt   `json:"attempt,omitzero"` // that proved nothing
	Error    *wire.Error     `json:"error,omitzero"`   // the ledger made no attempt
	effect   wire.Effect     // as it was listed
	result   string          // for people
	tried    bool
}

// askedAll is what became of them all.
type askedAll struct {
	Settled int     `json:"settled"`
	Unknown int     `json:"unknown"` // asked, and nothing was proven
	Refused int     `json:"refused"` // not asked; they are unknown too
	Items   []asked `json:"items"`
}

// asksAtOnce bounds the attempts that are on their way.
const asksAtOnce = 8

// each makes one attempt for every effect that is unknown now, and shows what became
// of it. A fault of the connection ends it; what was done is shown.
func (c *reconcileCmd) each(ctx context.Context, e *env, l *client.Client) error {
	items, err := c.unknown(ctx, l)
	if err != nil {
		return err
	}
	bars := newProgress(e.err)
	defer bars.end()
	var done atomic.Uint64
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(asksAtOnce)
	for i := range items {
		g.Go(func() error {
			err := c.one(ctx, l, &items[i])
			bars.step("reconcile", done.Add(1), uint64(len(items)))
			return err
		})
	}
	err = g.Wait()
	bars.end()
	all := countAsked(items)
	e.show(all, func(p *page) { askedPage(p, all) })
	switch {
	case err != nil:
		return changed(err)
	case all.Unknown+all.Refused > 0:
		c.adviseRemaining(e, items)
		return exitUnknown
	}
	return nil
}

// adviseRemaining prints the hint for the effects that are still unknown.
func (c *reconcileCmd) adviseRemaining(e *env, items []asked) {
	if e.json {
		return
	}
	var remaining []wire.Effect
	for _, a := range items {
		if a.State == wire.StateUnknown {
			remaining = append(remaining, a.effect)
		}
	}
	text := "what is still unknown may have happened: look at the service, and state what is proven: effectd settle EFFECT"
	if events.Method(c.Method) == events.MethodQuery && e.recoveryOf(remaining...).resubmit {
		text += "; or resend under the same key, where the contract allows it: effectd reconcile EFFECT --method resubmit_same_key"
	}
	e.note("  → %s", text)
}

// unknown lists what is unknown now.
func (c *reconcileCmd) unknown(ctx context.Context, l *client.Client) (items []asked, err error) {
	r := wire.ListRequest{State: string(wire.StateUnknown), Operation: events.OperationName(c.Operation), Limit: 500}
	for {
		list, err := l.List(ctx, r)
		if err != nil {
			return nil, err
		}
		for _, x := range list.Items {
			items = append(items, asked{EffectID: x.EffectID, State: x.State, effect: x})
		}
		if r.Cursor = list.Cursor; r.Cursor == "" {
			return items, nil
		}
	}
}

// one makes one attempt. A refusal of the ledger is what became of it.
func (c *reconcileCmd) one(ctx context.Context, l *client.Client, a *asked) error {
	x, err := l.Reconcile(ctx, c.request(a.EffectID))
	var refusal *wire.Error
	if errors.As(err, &refusal) {
		a.tried, a.Error = true, &wire.Error{Code: refusal.Code, Message: refusal.Message, Field: refusal.Field}
		a.result = string(refusal.Code) + ": " + refusal.Message
		return nil
	}
	if err != nil {
		return err
	}
	a.tried, a.State, a.Outcome, a.result = true, x.State, x.Outcome, stateWords(&x)
	if n := len(x.Attempts); x.State == wire.StateUnknown && n > 0 {
		a.Attempt = &x.Attempts[n-1]
		a.result += "; attempt: " + attemptWords(a.Attempt, string(a.Attempt.Result))
	}
	return nil
}

// countAsked leaves out what was not reached.
func countAsked(items []asked) askedAll {
	all := askedAll{Items: []asked{}}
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

func askedPage(p *page, all askedAll) {
	if len(all.Items) > 0 {
		p.row("EFFECT", "RESOURCE", "RESULT")
	}
	for _, a := range all.Items {
		p.row(string(a.EffectID), a.effect.Resource, a.result)
	}
	p.line(fmt.Sprintf("%d asked about: %d settled, %d still unknown, %d not asked", len(all.Items), all.Settled, all.Unknown, all.Refused))
}
