package effects

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/view"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// AttentionCmd shows the work that is not done, not proceeding normally and not decided.
type AttentionCmd struct {
	cli.Target
	Held bool `help:"Instead, list every version, task and resource whose hold keeps effects waiting. Exits with 0."`
}

// Run implements the command.
func (c *AttentionCmd) Run(e *cli.Env) error {
	return c.Call(e, events.RoleOperator, func(ctx context.Context, l *client.Client) error {
		if err := view.CheckAttentionSupport(ctx, l); err != nil {
			return err
		}
		if c.Held {
			return showHolds(ctx, e, l)
		}
		a, err := l.Attention(ctx)
		if err != nil {
			return err
		}
		refusals := describeNewRefusals(e, l, a.Items)
		v := attentionView{a, groupUnknownCalls(e, l, a.Items), len(refusals) > 0}
		e.Show(v, func(p *cli.Page) { printAttention(p, v, e.InTenant(), e.Now()) })
		e.NoteEach("warning: %s", refusals)
		if len(refusals) > 0 {
			e.Note("  → a refusal takes a minute to become an item; to list the effects, run: %s", hint.New("list", "--state permitted"))
		} else if len(a.Items) == 0 && !e.JSON {
			e.Note("note: work that is held, retried or queried can take a minute to appear, and a retried call of once a few minutes")
		}
		if a.Restricted {
			e.Note("warning: work that the policy does not let you observe needs attention")
		}
		for _, o := range a.MayOmit {
			e.Note("warning: %s", cli.Sanitize(words.Omission(o)))
		}
		if len(a.Items) > 0 {
			return cli.ExitRefused
		}
		return nil
	})
}

// describeNewRefusals describes the refused admissions that have no item, because their producers may still repeat them.
func describeNewRefusals(e *cli.Env, l *client.Client, items []wire.AttentionItem) (all []string) {
	newest, err := l.List(e.Ctx, wire.ListRequest{State: string(wire.StatePermitted), Limit: view.MaxPageRows})
	if err != nil {
		e.Note("warning: could not look for effects that were refused in the last minute: %s", cli.Sanitize(err.Error()))
	}
	type group struct {
		operation events.OperationName
		cause     wire.AttentionCause
	}
	counts := map[group]int{}
	for i := range newest.Items {
		if x := &newest.Items[i]; x.AdmitError != nil && x.AdmitError.At != 0 && x.Dismissed == nil && !x.Guarded {
			counts[group{x.Operation, wire.AttentionCause(x.AdmitError.Code)}]++
		}
	}
	for _, item := range items {
		counts[group{item.Operation, item.Cause}] -= int(item.Count)
	}
	for g, n := range counts {
		if n <= 0 {
			continue
		}
		count := words.Count(n, "effect", "effects")
		if newest.Cursor != "" {
			count = "at least " + count
		}
		all = append(all, fmt.Sprintf("not listed above: %s of %s %s", count, g.operation, words.Cause(g.cause)))
	}
	slices.Sort(all)
	return all
}

func printAttention(p *cli.Page, a attentionView, inTenant string, now time.Time) {
	switch {
	case len(a.Items) > 0:
	case a.hasRefusals:
		p.Line("no item yet" + inTenant + ", but some effects were not admitted")
	case len(a.MayOmit) > 0:
		p.Line("no item was found" + inTenant + ", but the answer may be incomplete")
	case a.Restricted:
		p.Line("nothing that you may see needs attention" + inTenant)
	default:
		p.Line("nothing needs attention" + inTenant)
	}
	for i, item := range a.Items {
		if i > 0 {
			p.Line("")
		}
		p.Heading(strings.TrimSpace(string(item.Operation) + "  " + describeItem(p, item) + ", since " + formatSince(item.Since, now) + inTenant))
		printItem(p, item)
		printGroups(p, item, a.Exceptions)
	}
}

func printItem(p *cli.Page, item wire.AttentionItem) {
	p.Fact(item.Summary)
	for _, detail := range item.Details {
		p.Fact(detail)
	}
	for _, c := range item.Choices {
		p.Choice(c.Text, c.Command)
	}
}

func describeItem(p *cli.Page, item wire.AttentionItem) string {
	if item.Count == 0 { // the work cannot be counted
		return string(item.Cause)
	}
	text := fmt.Sprintf("%d %s", item.Count, item.Cause)
	if item.Cause == wire.AttentionRejected { // the cause also covers work that the service never received
		text = fmt.Sprintf("%d not done", item.Count)
	}
	if item.Absent != nil && *item.Absent {
		text = fmt.Sprintf("%d absent", item.Count)
	}
	switch {
	case len(item.Corrected) > 0:
		text += ", " + describeAmounts(p, item.Amounts, item.Corrected)
	case len(item.Amounts) > 0:
		text += ", " + p.Cost(item.Amounts)
	}
	return text
}

func formatSince(at events.Instant, now time.Time) string {
	if at.Time().Format(time.DateOnly) == now.UTC().Format(time.DateOnly) {
		return at.Time().Format("15:04 UTC")
	}
	return at.Time().Format("2006-01-02 15:04 UTC")
}

// checkCause refuses a cause that no effect can have.
func checkCause(e *cli.Env, l *client.Client, cause wire.AttentionCause) error {
	if next := hintForRequests(e, cause); next != "" {
		return clierr.Hint(fmt.Errorf("the cause %s concerns requests that have no effect", cause), "%s", next)
	}
	if cause == "" || isKnownCause(cause) {
		return nil
	}
	what := fmt.Sprintf("--cause: there is no cause %q", cause)
	withoutCauses := clierr.UsageWithCommand(what, "to see the current causes, run:", hint.New("list", "--attention"))
	if e.IsForbidden(wire.LedgerAttention) {
		return withoutCauses
	}
	a, err := l.Attention(e.Ctx)
	if err != nil {
		return withoutCauses
	}
	var current []string
	for _, item := range a.Items {
		if item.Cause == cause { // the node may be newer than this program
			return nil
		}
		current = append(current, string(item.Cause))
	}
	slices.Sort(current)
	next := "the current causes are: " + cmp.Or(strings.Join(slices.Compact(current), ", "), "none")
	return clierr.Usage(what, cli.Sanitize(next))
}

func isKnownCause(cause wire.AttentionCause) bool {
	named := []wire.AttentionCause{wire.AttentionUnknown, wire.AttentionContradicted, wire.AttentionInDoubt, wire.AttentionPartial,
		wire.AttentionCharged, wire.AttentionReturned, wire.AttentionUnfinished, wire.AttentionRejected, wire.AttentionNotRetried,
		wire.AttentionRetrying, wire.AttentionNotAdmitted, wire.AttentionExpiring, wire.AttentionStalled, wire.AttentionKeyReserved}
	reasons := []events.Reason{wire.NotDoneFailed, wire.NotDoneKeyReleased, events.ReasonCredentialChanged, events.ReasonContextMismatch,
		events.ReasonKeyOutdated, events.ReasonNotSent, events.ReasonUnsendable, events.ReasonHistoryMissing, events.ReasonSuperseded,
		events.ReasonTokenRemoved}
	holds := []wire.HeldBy{wire.HeldByRetryAfter, wire.HeldByUnreachable, wire.HeldByFailing, wire.HeldByCredential}
	return slices.Contains(named, cause) || slices.Contains(reasons, events.Reason(cause)) || slices.Contains(holds, wire.HeldBy(cause)) ||
		wire.Codes()[wire.Code(cause)] != 0
}

// hintForRequests tells where the work of a cause without effects is. It returns "" for any other cause.
// A producer can get these hints, but may not run their commands.
func hintForRequests(e *cli.Env, cause wire.AttentionCause) string {
	switch cause {
	case wire.AttentionDenied:
		return e.Sprintf("only its producer can publish a denied request again; to list them, an operator can run: %s", hint.New("denials", ""))
	case wire.AttentionAlreadySent, wire.AttentionKeyReported:
		return e.Sprintf("a listed key gets an effect when its producer repeats the request; to see the keys, an operator can run: %s", showAttention)
	case wire.AttentionQueued:
		return e.Sprintf("a queued request has no effect until it is decided; to see why the queue waits, an operator can run: %s", showAttention)
	case wire.AttentionCause(wire.QuotaExceeded):
		return e.Sprintf("to see which effects fill the quota, and how to free it, an operator can run: %s", showAttention)
	case wire.AttentionCause(wire.Forbidden), wire.AttentionCause(wire.Unauthenticated), wire.AttentionCause(wire.UnknownOperation):
		return e.Sprintf("only its producer can repeat a refused request, and the item ends with its cause, or after an hour without refusals; "+
			"to see the remedy, an operator can run: %s", showAttention)
	}
	return ""
}
