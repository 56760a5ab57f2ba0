package effects

import (
	"slices"

	"github.com/effectd/effectd/aggregate/spelling"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/hint"
	"github.com/effectd/effectd/events/wire"
)

// printWayPastGap explains how the work of a step can still be done if a gap in the history, or a key
// that was listed as sent during one, keeps both its producer and an operator from continuing it.
func printWayPastGap(e *cli.Env, l *client.Client, x *wire.Effect) {
	const condition = "first check the service's records, and go on only if no step has performed the action:"
	switch {
	case isDeadEnd(x) && isOlderThanGap(e, l, x):
		e.Note("  → the step is older than a gap in the ledger's history, and cannot be continued; " + condition)
		e.Note("    an operator closes the step: %s", hint.New("revoke", "%s", x.EffectID))
	case x.AlreadySent && x.Fate == wire.FateStopped && x.LatestAttempt == "":
		e.Note("  → if the payment was returned, or the key was listed by mistake, such as that of a declined request, " + condition)
	default:
		return
	}
	if x.BusinessKey != "" {
		e.Note("    if its key was listed as already sent, the owner removes it: %s",
			hint.New("ledger confirm-place", "--not-sent %s/%s=%s", x.Tenant, x.Operation, x.BusinessKey))
		if mayHaveOtherReadings(e, l, x) {
			e.Note("      that can also free other readings of the key, in which a separator belongs to another value; " +
				"add --show to list them first, and check them too")
		}
	}
	if x.ByCaller {
		e.Note("    its producer calls the function with a new key")
		return
	}
	e.Note("    its producer submits the right values under a new step: %s",
		hint.New("submit", "--task %s --operation %s --run-id %s --step NEW_STEP PAYLOAD", x.TaskID, x.Operation, x.RunID))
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

// isOlderThanGap returns false without the status, because the cause is then not known to be a gap.
func isOlderThanGap(e *cli.Env, l *client.Client, x *wire.Effect) bool {
	status, err := l.Status(e.Ctx)
	return err == nil && slices.ContainsFunc(status.Gaps, func(g wire.Gap) bool { return x.CreatedAt <= g.ConfirmedAt })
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
