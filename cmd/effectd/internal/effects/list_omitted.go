package effects

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/cmd/effectd/internal/view"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// This file names the commands that list the work which did not happen, but which --not-done omits.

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

// noteOmittedSteps names each complement that has, or may have, a step that r omits.
func (c *ListCmd) noteOmittedSteps(e *cli.Env, r wire.ListRequest, list func(wire.ListRequest) (wire.List[wire.Effect], error)) {
	isOmitted := func(x wire.Effect) bool { return x.NotDone == nil && x.LatestAttempt == "" }
	hasCollected := false
	for _, other := range notDoneComplements {
		state := string(other.state)
		if cmp.Or(r.State, state) != state || cmp.Or(r.Outcome, other.outcome) != other.outcome {
			continue
		}
		lookup, flags := r, formatFlag("state", state)+formatFlag("outcome", string(other.outcome))+c.formatFilters()
		lookup.NotDone, lookup.State, lookup.Outcome, lookup.Cursor, lookup.Limit = false, state, other.outcome, "", view.DefaultPageRows
		if other.state == wire.StateSettled { // --min-cost would compare the cost, and not the amount requested
			lookup.MinCost = nil
		} else {
			flags += formatFlag("min-cost", c.MinCost...)
		}
		page, err := list(lookup)
		hasCollected = hasCollected || slices.Contains(page.MayOmit, wire.OmitsCollected)
		if err != nil || page.Cursor != "" || slices.ContainsFunc(page.Items, isOmitted) {
			e.Note("note: this list omits %s, run: effectd list%s --all", other.text, cli.Sanitize(flags))
		}
	}
	if hasCollected {
		flags := formatFlag("operation", c.Operation)
		if !c.Subtasks {
			flags += formatFlag("task", c.Task)
		}
		e.Note("note: this list omits collected steps that a person or a rule ended; to see how each effect ended, run: "+
			"effectd history --type refused,settled%s", cli.Sanitize(flags))
	}
}

// noteOmittedRequests tells where the requests are that have no effect, unless there is known to be
// none.
func (c *ListCmd) noteOmittedRequests(ctx context.Context, e *cli.Env, l *client.Client, r wire.ListRequest) {
	if e.IsForbidden(wire.DenialsRead) {
		e.Note("note: this list omits requests that are still in the queue or were denied there; their producer can look one up: " +
			"effectd get --run-id RUN --step STEP")
		return
	}
	if status, err := l.Status(ctx); err != nil || !status.Intake.Serving || status.Intake.Waiting > 0 {
		e.Note("note: this list omits requests that are still in the queue, and no command lists those; if they stay there for a " +
			"minute, effectd attention gives their number and the reason")
	}
	filter := denialFilter{Operation: c.Operation, RunID: c.RunID, User: string(r.Principal)}
	page, err := l.Denials(ctx, wire.DenialListRequest{Limit: view.DefaultPageRows})
	isOmitted := func(d wire.Denial) bool { return d.RequestSeq != 0 && d.EffectID == "" && filter.matches(&d) }
	if err == nil && page.Cursor == "" && !slices.ContainsFunc(page.Items, isOmitted) {
		return
	}
	caveat := ""
	if c.formatFilters() != filter.format() || len(c.MinCost) > 0 {
		caveat = " (it filters only by operation, run and user)"
	}
	e.Note("note: this list omits requests that were denied in the queue, because they have no effect; to find them in the list of denials%s, "+
		"run: effectd denials%s --all", caveat, cli.Sanitize(filter.format()))
}

// formatFilters returns the flags that select effects, apart from their state, outcome and cost.
func (c *ListCmd) formatFilters() string {
	flags := formatFlag("operation", c.Operation) + formatFlag("run-id", c.RunID) + formatFlag("user", string(c.PrincipalOf(c.User))) +
		formatFlag("task", c.Task) + formatSwitch("subtasks", c.Subtasks) + formatFlag("resource", c.Resource) + formatFlag("search", c.Search) +
		formatFlag("field", c.Field...) + formatFlag("reason", c.Reason) + formatFlag("subject", c.Subject) +
		formatFlag("since", c.Since) + formatFlag("until", c.Until) + formatFlag("timezone", c.Timezone) +
		formatSwitch("contradicted", c.Contradicted) + formatFlag("as-of", c.AsOf)
	if c.ApprovedBy != nil {
		flags += formatFlag("approved-by", *c.ApprovedBy)
	}
	if c.Token != nil {
		flags += formatFlag("token", *c.Token)
	}
	return flags
}

// formatFlag formats a flag once for each value that is not empty.
func formatFlag(name string, values ...string) (text string) {
	for _, value := range values {
		if strings.HasPrefix(value, "-") {
			text += " --" + name + "=" + display.ShellWord(value)
		} else if value != "" {
			text += " --" + name + " " + display.ShellWord(value)
		}
	}
	return text
}

func formatSwitch(name string, isSet bool) string {
	if !isSet {
		return ""
	}
	return " --" + name
}
