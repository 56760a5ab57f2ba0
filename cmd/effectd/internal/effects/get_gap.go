package effects

import (
	"slices"

	"github.com/effectd/effectd/aggregate/spelling"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

const ifNothingStands = "first check the service's records, and go on only if no payment or action for this work still stands, under any step:"

// printWayPastGap explains how the work of a step can still be done if a gap in the history, or a key
// that was listed as sent during one, keeps both its producer and an operator from continuing it.
func printWayPastGap(e *cli.Env, l *client.Client, x *wire.Effect) {
	var gaps []wire.Gap
	if isDeadEnd(x) {
		gaps = listGaps(e, l)
	}
	switch {
	case isStuckBeforeGap(x, gaps):
		e.Note("  → the step began before or during a gap in the ledger's history, and cannot be continued; " + ifNothingStands)
		e.Note("    an operator closes the step: %s", hint.New("revoke", "%s --release-key", x.EffectID))
	case mayBeListedReturn(x, gaps):
		printWayPastListing(e, l, x)
		return
	case x.AlreadySent && x.Fate == wire.FateStopped && x.LatestAttempt == "":
		e.Note("  → if the payment was returned, or the key was listed by mistake, such as that of a declined request, " + ifNothingStands)
	default:
		return
	}
	printKeyRemoval(e, l, x)
	if x.ByCaller {
		e.Note("    its producer calls the function with a new key")
		return
	}
	e.Note("    its producer submits the right values under a new step: %s",
		hint.New("submit", "--task %s --operation %s --run-id %s --step NEW_STEP PAYLOAD", x.TaskID, x.Operation, x.RunID))
}

// pointToWayPastGap names the command that prints the way for a step that is in doubt after a gap.
func pointToWayPastGap(e *cli.Env, x *wire.Effect, gaps []wire.Gap) {
	if isStuckBeforeGap(x, gaps) || mayBeListedReturn(x, gaps) {
		e.Note("  → if the work is still needed, see how to request it again after checking the service's records: %s", hint.New("get", "%s", x.EffectID))
	}
}

// printWayPastListing continues the step itself, because no gap can hide a later attempt of it.
func printWayPastListing(e *cli.Env, l *client.Client, x *wire.Effect) {
	e.Note("  → an undone step cannot be requested again while its business key is listed as already sent; " + ifNothingStands)
	printKeyRemoval(e, l, x)
	e.Note("    an operator requests it again: %s", hint.New("retry", "--replace %s", x.EffectID))
}

func printKeyRemoval(e *cli.Env, l *client.Client, x *wire.Effect) {
	if x.BusinessKey == "" {
		return
	}
	e.Note("    if its key was listed as already sent, the owner removes it: %s",
		hint.New("ledger confirm-place", "--not-sent %s/%s=%s", x.Tenant, x.Operation, x.BusinessKey))
	if mayHaveOtherReadings(e, l, x) {
		e.Note("      that can also free other readings of the key, in which a separator belongs to another value; " +
			"add --show to list them first, and check them too")
	}
}

// mayHaveOtherReadings reports whether other values could form the text of x's business key.
func mayHaveOtherReadings(e *cli.Env, l *client.Client, x *wire.Effect) bool {
	templates := listKeyTemplates(cli.ListOperations(e.Ctx, l), x.Operation)
	return len(templates) == 0 || slices.ContainsFunc(templates, func(t spelling.Template) bool { return t.IsAmbiguous(x.BusinessKey) })
}

// listKeyTemplates returns the `unique.key` of each version of an operation that has one.
func listKeyTemplates(operations []wire.Operation, name events.OperationName) (all []spelling.Template) {
	for _, o := range operations {
		if o.Name == name && o.Unique != nil {
			all = append(all, spelling.ParseTemplate(o.Unique.Key))
		}
	}
	return all
}

// listGaps returns nothing without the status, because no gap is then known.
func listGaps(e *cli.Env, l *client.Client) []wire.Gap {
	status, _ := l.Status(e.Ctx)
	return status.Gaps
}

func isStuckBeforeGap(x *wire.Effect, gaps []wire.Gap) bool {
	isOlder := x.FromGap != nil || slices.ContainsFunc(gaps, func(g wire.Gap) bool { return x.CreatedAt <= g.ConfirmedAt })
	return isOlder && isDeadEnd(x)
}

// mayBeListedReturn reports whether an undone step may be in doubt because its business key is listed as already sent.
func mayBeListedReturn(x *wire.Effect, gaps []wire.Gap) bool {
	return isDeadEnd(x) && x.Undone && !x.ByCaller && x.BusinessKey != "" && len(gaps) > 0
}

// isDeadEnd reports whether x has ended without its action, but its step is in doubt and can only be closed.
func isDeadEnd(x *wire.Effect) bool {
	if x.Fate != wire.FateUnknown || !x.State.Terminal() || x.LatestAttempt != "" || x.Verdict.Remedy(wire.PermitRevoke, false) == nil {
		return false
	}
	return !slices.ContainsFunc(x.Verdict.Remedies, func(r wire.Remedy) bool {
		return r.Verb == wire.EffectRetry || r.Verb == wire.EffectSubmit || r.Verb == wire.EffectBegin
	})
}
