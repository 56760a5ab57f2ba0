package effects

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/view"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// RevokeCmd closes a step permanently, and cancels its attempt if that has not been claimed yet.
type RevokeCmd struct {
	cli.Target
	optionalEffectRef
	Reason     string `placeholder:"TEXT" help:"Reason for revoking the effect, recorded in the log."`
	ReleaseKey bool   `help:"The work was not done by hand: leave the business key free for a new step, or free it after an earlier revocation."`
	Dropped    bool   `help:"Close every dropped step permanently. --operation, --task and --run-id narrow the selection."`
	Operation  string `short:"o" placeholder:"NAME" help:"Revoke only the steps of this operation. Requires --dropped or --state."`
	Task       string `short:"t" placeholder:"ID" help:"Revoke only the steps of this task, without its subtasks. Requires --dropped or --state."`
	State      string `placeholder:"STATE" help:"Close every step of --task that is prepared (awaits approval) or permitted (was not admitted), which frees its producer's quota."`
	// These are pointers, so that an unset shell variable cannot widen the selection.
	Resource  *string `placeholder:"NAME" help:"Revoke only the steps of this resource. Requires --state."`
	Principal *string `placeholder:"USER" help:"Revoke only the steps of this producer. Requires --state."`
	cli.YesFlag

	// logFormat returns zero if the status cannot be read, which must not keep an operator from stopping an effect.
	logFormat func() int
}

const formatWithReservedKeys = 9

// explainFreeKey tells why a revocation has not reserved its business key.
func (c *RevokeCmd) explainFreeKey() string {
	switch format := c.logFormat(); {
	case format == 0:
		return "the business key was not reserved; revoke the step again to see why"
	case format < formatWithReservedKeys:
		return keyStaysFree
	}
	return "the business key was not reserved, because another effect holds or awaits it; if the work was done by hand, stop that effect too, " +
		"or it can still be sent: " + hint.New("revoke", "EFFECT").String()
}

// Validate checks that the user specified a single effect, `--dropped` or `--state`. It is called by kong.
func (c *RevokeCmd) Validate() error {
	switch {
	case c.State != "":
		return c.validateState()
	case c.Resource != nil, c.Principal != nil:
		return clierr.Usage("--resource and --principal require --state", "")
	case !c.Dropped && c.Operation+c.Task != "":
		return clierr.Usage("--operation and --task require --dropped or --state", "")
	case !c.Dropped:
		return c.EffectRef.Validate()
	case c.Effect+c.CausalID != "":
		return clierr.Usage("specify either one effect or --dropped, not both", "")
	}
	return nil
}

func (c *RevokeCmd) validateState() error {
	switch state := wire.State(c.State); {
	case state != wire.StatePrepared && state != wire.StatePermitted:
		return clierr.Usage("--state must be prepared or permitted", "")
	case c.Dropped, c.Effect+c.CausalID != "":
		return clierr.Usage("specify only one of an effect, --dropped and --state", "")
	case c.Task == "":
		return clierr.UsageWithCommand("--state requires --task", toSeeAttention, showAttention)
	case c.Resource != nil && *c.Resource == "", c.Principal != nil && *c.Principal == "":
		return clierr.Usage("the value of --resource or --principal is empty", "specify a name, or omit the flag")
	}
	return nil
}

// Run implements the command.
func (c *RevokeCmd) Run(e *cli.Env) error {
	return c.Call(e, events.RoleOperator, func(ctx context.Context, l *client.Client) error {
		c.logFormat = sync.OnceValue(func() int {
			status, _ := l.Status(ctx)
			return status.Format
		})
		if c.Dropped || c.State != "" {
			return c.revokeSelected(ctx, e, l)
		}
		id, err := c.ResolveLatest(ctx, l)
		if err != nil {
			return err
		}
		x, err := c.revoke(ctx, l, id)
		if err != nil {
			return c.explainLateRevocation(cli.MarkOutcomeUnknown(err))
		}
		e.Show(x, func(p *cli.Page) { Print(p, &x, e.Now()) })
		printAlarmHints(e, &x)
		e.PrintRemedies(&x)
		e.Note("note: %s", closedPermanently)
		if kind, text := c.describeKey(&x); text != "" {
			e.Note("%s: %s", kind, text)
		}
		return nil
	})
}

func (c *RevokeCmd) revoke(ctx context.Context, l *client.Client, id events.EffectID) (wire.Effect, error) {
	r := wire.EffectReasonRequest{EffectID: id, Reason: c.Reason}
	if c.ReleaseKey {
		x, err := l.RevokeAndReleaseKey(ctx, r)
		// A node of the previous release refuses the member, and reserves no key.
		if refusal, isRefusal := errors.AsType[*wire.Error](err); !isRefusal || refusal.Field != "release_key" {
			return x, err
		}
	}
	return l.Revoke(ctx, r)
}

// describeKey tells what has become of the business key of a revoked step, as a "note" or a "warning".
func (c *RevokeCmd) describeKey(x *wire.Effect) (kind, text string) {
	switch {
	case x.KeyReserved && x.ReservedBy == x.EffectID:
		return "note", "the business key is reserved, so a new step for this work is a duplicate; if the work was not done by hand, " +
			"free the key: " + hint.New("revoke", "%s --release-key", x.EffectID).String()
	case x.KeyReserved:
		return "note", wire.DescribeReservedKey(x.ReservedBy)
	case x.BusinessKey == "" && x.Collected && !c.ReleaseKey:
		return "warning", "no business key was reserved; if the step had one, a new step with it may still be sent"
	case x.BusinessKey == "":
		return "", ""
	case c.ReleaseKey:
		return "note", "this revocation does not hold the business key"
	}
	return "warning", c.explainFreeKey() + "; to list the effects with this key, run: " + cli.Sanitize(hint.New("list", "--search %s", x.BusinessKey).String())
}

const closedPermanently = "the step is closed permanently, so nobody can retry, resubmit or replace it"

const keyStaysFree = "the business key stays free, so a new step with the same key can still be sent, even if the work was " +
	"done by hand; to reserve it, run effectd ledger upgrade, and then revoke the step again"

// explainLateRevocation adds a hint if a revocation came too late for the latest attempt, but has closed its step.
func (c *RevokeCmd) explainLateRevocation(err error) error {
	refusal, isRefusal := errors.AsType[*wire.Error](err)
	if !isRefusal || refusal.Code != wire.TooLate || refusal.Effect == nil {
		return err
	}
	x := refusal.Effect
	if x.StepEnded == nil || x.StepEnded.Reason != events.ReasonRevoked {
		return err
	}
	_, key := c.describeKey(x)
	if key != "" {
		key = "\n  → " + key
	}
	return clierr.Hint(err, "%s; but this attempt cannot be recalled, so check its outcome before you do the work in another way: %s%s",
		closedPermanently, hint.New("get", "%s", x.EffectID), key)
}

// A revokeSummary is the output of "revoke --dropped" and "revoke --state".
type revokeSummary struct {
	Revoked int `json:"revoked"`
	// Unreserved lists the revoked steps whose business key no revocation holds, although --release-key was not given.
	Unreserved []events.EffectID `json:"unreserved,omitempty"`
	// Refused lists the steps that the ledger did not revoke, for example because they had been retried.
	Refused []refusedRevocation `json:"refused"`
}

type refusedRevocation struct {
	EffectID events.EffectID `json:"effect_id"`
	Error    *wire.Error     `json:"error"`
}

// maxConcurrentRevocations lets the ledger write many revocations in one entry.
const maxConcurrentRevocations = 64

func (c *RevokeCmd) buildListRequest() wire.ListRequest {
	resource, principal := *cmp.Or(c.Resource, new(string)), *cmp.Or(c.Principal, new(string))
	return wire.ListRequest{State: c.State, Operation: events.OperationName(c.Operation), TaskID: events.TaskID(c.Task),
		EffectFilter: wire.EffectFilter{Dropped: c.Dropped, RunID: events.RunID(c.RunID), Resource: resource, Principal: events.Principal(principal)}}
}

// revokeSelected revokes the steps that the flags select now. After a connection error, it stops and prints
// the results so far.
func (c *RevokeCmd) revokeSelected(ctx context.Context, e *cli.Env, l *client.Client) error {
	kind := cmp.Or(c.State, "dropped")
	steps, err := view.ListNotDone(ctx, l, c.buildListRequest())
	if err != nil {
		return err
	}
	if len(steps) == 0 {
		e.NoteUnknownOperation(l, c.Operation)
	} else if err := c.Ask(e, "Revoke them?", func(p *cli.Page) {
		p.Field("gives up", view.DescribeEffects(p, steps, kind+" step", kind+" steps")+", which are closed permanently and can then never be retried")
		switch {
		case !slices.ContainsFunc(steps, func(x wire.Effect) bool { return x.BusinessKey != "" }):
		case c.ReleaseKey:
			p.Field("business keys", "stay free for new steps")
		case c.logFormat() == 0:
		case c.logFormat() >= formatWithReservedKeys:
			p.Field("business keys", "are reserved, so new steps for this work are duplicates; --release-key leaves them free")
		default:
			p.Field("warning", keyStaysFree)
		}
	}); err != nil {
		return err
	}
	if c.State != "" {
		if steps, err = c.keepSelected(ctx, l, steps); err != nil {
			return err
		}
	}
	all, err := c.revokeEach(ctx, l, steps)
	e.Show(all, func(p *cli.Page) {
		for _, r := range all.Refused {
			p.Row(string(r.EffectID), string(r.Error.Code)+": "+p.AddConnectionFlags(r.Error.Message))
		}
		p.Line(fmt.Sprintf("%s revoked, %d refused", words.Count(all.Revoked, kind+" step", kind+" steps"), len(all.Refused)))
	})
	if n := len(all.Unreserved); n > 0 {
		e.Note("warning: for %s, such as %s, %s", words.Count(n, "step", "steps"), all.Unreserved[0], c.explainFreeKey())
	}
	switch {
	case err != nil:
		return cli.MarkOutcomeUnknown(err)
	case len(all.Refused) > 0:
		return cli.ExitRefused
	}
	return nil
}

// keepSelected drops the steps that were approved or admitted while the confirmation was open.
func (c *RevokeCmd) keepSelected(ctx context.Context, l *client.Client, steps []wire.Effect) ([]wire.Effect, error) {
	current, err := view.ListNotDone(ctx, l, c.buildListRequest())
	isSelected := map[events.EffectID]bool{}
	for i := range current {
		isSelected[current[i].EffectID] = true
	}
	return slices.DeleteFunc(steps, func(x wire.Effect) bool { return !isSelected[x.EffectID] }), err
}

func (c *RevokeCmd) revokeEach(ctx context.Context, l *client.Client, steps []wire.Effect) (revokeSummary, error) {
	all := revokeSummary{Refused: []refusedRevocation{}}
	// Of several steps that await one key, only the last revocation reserves it.
	keyOf := func(x *wire.Effect) [2]string { return [2]string{string(x.Operation), x.BusinessKey} }
	isReserved := map[[2]string]bool{}
	var revoked []*wire.Effect
	var mu sync.Mutex
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(maxConcurrentRevocations)
	for i := 0; i < len(steps) && ctx.Err() == nil; i++ {
		g.Go(func() error {
			x, err := c.revoke(ctx, l, steps[i].EffectID)
			mu.Lock()
			defer mu.Unlock()
			var refusal *wire.Error
			switch {
			case err == nil:
				all.Revoked++
				isReserved[keyOf(&steps[i])] = isReserved[keyOf(&steps[i])] || x.KeyReserved
				revoked = append(revoked, &steps[i])
			case errors.As(err, &refusal) && refusal.Code == wire.TooLate:
				all.Refused = append(all.Refused, refusedRevocation{steps[i].EffectID, wire.NewError(refusal.Code, refusal.Message)})
			default:
				return err
			}
			return nil
		})
	}
	err := g.Wait()
	for _, x := range revoked {
		if x.BusinessKey != "" && !c.ReleaseKey && !isReserved[keyOf(x)] {
			all.Unreserved = append(all.Unreserved, x.EffectID)
		}
	}
	return all, err
}
