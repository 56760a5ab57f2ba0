package effects

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/view"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// This file names the commands that list the work which did not happen, but which --not-done omits.
//
// It reads one page of each of those lists, to decide whether that has, or may have, such work. The
// printed commands keep the user's filters, with these exceptions:
//
//   - A list of settled effects omits --min-cost, which would compare the cost and not the amount
//     requested.
//   - `history` keeps only the operation, and a task without --subtasks.
//   - `denials` keeps only the operation, run and user. A denial has no member for its task, but
//     its message names the task if that has ended, or lacked room at a full quota.

// A notDoneComplement is a list of effects that can have such work.
type notDoneComplement struct {
	state   wire.State
	outcome events.Outcome
	text    string
}

const (
	openSteps    = "steps that have not ended; to list those that "
	decidedSteps = "steps that a person or a rule ended, as by closing their task or by a policy; to find them among the "
)

// notDoneComplements are in the order of an effect's life, so that a lookup does not miss one that
// moves on.
var notDoneComplements = []notDoneComplement{
	{state: wire.StatePrepared, text: openSteps + "await approval"},
	{state: wire.StatePermitted, text: openSteps + "have not been admitted"},
	{state: wire.StateAdmitted, text: openSteps + "wait to be sent"},
	{state: wire.StateDispatched, text: openSteps + "are being sent"},
	{state: wire.StateUnknown, text: "steps that may have happened; to list them"},
	{state: wire.StateRefused, text: decidedSteps + "refused effects"},
	{state: wire.StateSettled, outcome: events.OutcomeNoEffect, text: decidedSteps + "effects that did nothing"},
	{state: wire.StateSettled, outcome: events.OutcomeFailed, text: decidedSteps + "effects that failed"},
}

// wantsAllNotDone reports whether the flags ask for the first page of all steps that are not done.
func (c *ListCmd) wantsAllNotDone() bool {
	return c.NotDone && !c.Dropped && !c.selectsAttention() && c.Exception == nil && c.Cursor == ""
}

// noteOmittedSteps names each complement that has, or may have, a step that r omits. After a gap, the ended
// steps share one note, because the gap may be the only reason for their omission.
func (c *ListCmd) noteOmittedSteps(e *cli.Env, r wire.ListRequest, hasGap bool, list func(wire.ListRequest) (wire.List[wire.Effect], error)) {
	isOmitted := func(x wire.Effect) bool { return x.NotDone == nil && x.LatestAttempt == "" }
	hasCollected := false
	var endedLists []hint.Command
	for _, other := range notDoneComplements {
		state := string(other.state)
		if cmp.Or(r.State, state) != state || cmp.Or(r.Outcome, other.outcome) != other.outcome {
			continue
		}
		lookup, command := r, c.addFilters(addFlag(hint.New("list", "--state %s", state), "outcome", string(other.outcome)))
		lookup.NotDone, lookup.State, lookup.Outcome, lookup.Cursor, lookup.Limit = false, state, other.outcome, "", view.DefaultPageRows
		if other.state == wire.StateSettled { // --min-cost would compare the cost, and not the amount requested
			lookup.MinCost = nil
		} else {
			command = addFlag(command, "min-cost", c.MinCost...)
		}
		page, err := list(lookup)
		hasCollected = hasCollected || slices.Contains(page.MayOmit, wire.OmitsCollected)
		switch {
		case err == nil && page.Cursor == "" && !slices.ContainsFunc(page.Items, isOmitted):
		case hasGap && other.state.Terminal():
			endedLists = append(endedLists, command.With("--all"))
		default:
			e.Note("note: this list omits %s, run: %s", other.text, command.With("--all"))
		}
	}
	if hasGap {
		e.Note("note: this list omits steps from before the gap in the ledger's history, such as returned payments; to see those that "+
			"need attention, run: %s", showAttention)
	}
	if len(endedLists) > 0 {
		e.Note("  → to find the others, and steps that a person or a rule ended, run:")
	}
	for _, command := range endedLists {
		e.Note("      %s", command)
	}
	if hasCollected {
		history := addFlag(hint.New("history", "--type refused,settled"), "operation", c.Operation)
		if !c.Subtasks {
			history = addFlag(history, "task", c.Task)
		}
		e.Note("note: this list omits collected steps that a person or a rule ended; to see how each effect ended, run: %s", history)
	}
}

// noteOmittedRequests tells where the requests are that have no effect, unless there is known to be
// none.
func (c *ListCmd) noteOmittedRequests(ctx context.Context, e *cli.Env, l *client.Client, r wire.ListRequest) {
	if e.IsForbidden(wire.DenialsRead) {
		noteOmissionsToProducer(e)
		return
	}
	page, err := l.Denials(ctx, wire.DenialListRequest{Limit: view.DefaultPageRows})
	if refusal, ok := errors.AsType[*wire.Error](err); ok && refusal.Code == wire.Forbidden { // the role of a remote user is not known earlier
		noteOmissionsToProducer(e)
		return
	}
	if status, err := l.Status(ctx); err != nil || !status.Intake.Serving || status.Intake.Waiting > 0 {
		e.Note("note: this list omits requests that are still in the queue, and no command lists those; if they stay there for a "+
			"minute, %s gives their number and the reason", showAttention)
	}
	filter := denialFilter{Operation: c.Operation, RunID: c.RunID, User: string(r.Principal)}
	isOmitted := func(d wire.Denial) bool { return d.RequestSeq != 0 && d.EffectID == "" && filter.matches(&d) }
	if err == nil && page.Cursor == "" && !slices.ContainsFunc(page.Items, isOmitted) {
		return
	}
	caveat, denials := "", hint.New("denials", "")
	if c.addFilters(denials).String() != filter.addTo(denials).String() || len(c.MinCost) > 0 {
		caveat = " (it filters only by operation, run and user)"
	}
	e.Note("note: this list omits requests that were denied in the queue, because they have no effect; to find them in the list of denials%s, "+
		"run: %s", caveat, filter.addTo(denials).With("--all"))
}

func noteOmissionsToProducer(e *cli.Env) {
	e.Note("note: this list omits requests that are still in the queue or were denied there; their producer can look one up: %s",
		hint.New("get", "--run-id RUN --step STEP"))
}

// addFilters adds the flags that select effects, apart from their state, outcome and cost.
func (c *ListCmd) addFilters(list hint.Command) hint.Command {
	list = addFlag(list, "operation", c.Operation)
	list = addFlag(list, "run-id", c.RunID)
	list = addFlag(list, "user", string(c.PrincipalOf(c.User)))
	list = addFlag(list, "task", c.Task)
	if c.Subtasks {
		list = list.With("--subtasks")
	}
	list = addFlag(list, "resource", c.Resource)
	list = addFlag(list, "search", c.Search)
	list = addFlag(list, "field", c.Field...)
	list = addFlag(list, "reason", c.Reason)
	list = addFlag(list, "subject", c.Subject)
	list = addFlag(list, "since", c.Since)
	list = addFlag(list, "until", c.Until)
	list = addFlag(list, "timezone", c.Timezone)
	if c.Contradicted {
		list = list.With("--contradicted")
	}
	list = addFlag(list, "as-of", c.AsOf)
	if c.ApprovedBy != nil {
		list = addFlag(list, "approved-by", *c.ApprovedBy)
	}
	if c.Token != nil {
		list = addFlag(list, "token", *c.Token)
	}
	return list
}

// addFlag adds a flag once for each value that is not empty.
func addFlag(c hint.Command, name string, values ...string) hint.Command {
	for _, value := range values {
		if value != "" {
			c = c.With("--%s %s", name, value)
		}
	}
	return c
}
