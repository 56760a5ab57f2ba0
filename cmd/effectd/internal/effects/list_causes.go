package effects

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/replay"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/view"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// filterFacts holds what is known about the names that a filter can use. Whatever could not be looked
// up is nil or false, and is never reported as missing.
type filterFacts struct {
	operations         []wire.Operation
	users              []events.User
	isTaskMissing      bool
	areFieldsForbidden bool
}

func lookUpFacts(ctx context.Context, l *client.Client, r wire.ListRequest, users []events.User) (f filterFacts) {
	if r.Operation != "" || r.MinCost != nil || r.HasFieldFilter() {
		f.operations = cli.ListOperations(ctx, l)
	}
	if r.TaskID != "" {
		_, err := l.TaskGet(ctx, wire.TaskGetRequest{TaskID: r.TaskID})
		var refusal *wire.Error
		f.isTaskMissing = errors.As(err, &refusal) && refusal.Code == wire.UnknownTask
	}
	f.users, f.areFieldsForbidden = users, areFieldsForbidden(ctx, l)
	return f
}

func factsAt(m replay.Moment, tenant events.Tenant, r wire.ListRequest) filterFacts {
	f := filterFacts{operations: []wire.Operation{}, users: m.State.Users(), isTaskMissing: r.TaskID != "" && m.State.Task(tenant, r.TaskID) == nil}
	for _, o := range m.State.Operations() {
		f.operations = append(f.operations, m.State.OperationView(o))
	}
	return f
}

// explainEmptyList names the filters of r that probably caused an empty list.
func explainEmptyList(e *cli.Env, r wire.ListRequest, tenant events.Tenant, f filterFacts) {
	causes := slices.DeleteFunc([]string{
		e.ExplainOperation(r.Operation, f.operations),
		explainUser(e, "--user", r.Principal, events.RoleProducer, tenant, f.users),
		explainUser(e, "--approved-by", r.ApprovedBy, events.RoleApprover, tenant, f.users),
		explainMinCost(e, r.MinCost, f.operations),
	}, func(cause string) bool { return cause == "" })
	since, _ := events.ParseTime(r.Since) // already validated; empty means unbounded
	until, _ := events.ParseTime(r.Until)
	switch {
	case until != 0 && until <= since:
		causes = append(causes, "the time range is empty, because --until is not later than --since; the --until time is exclusive")
	case since > events.InstantOf(e.Now()):
		causes = append(causes, "--since is in the future")
	}
	if f.isTaskMissing {
		causes = append(causes, e.Sprintf("--task: there is no task %s that you may see; to list the tasks, run: %s", r.TaskID, hint.New("task tree", "")))
	}
	if r.Outcome != "" && r.State != "" && r.State != string(wire.StateSettled) {
		causes = append(causes, "--outcome cannot match --state "+r.State+", because only a settled effect has an outcome")
	}
	if len(causes) == 0 && r.Resource != "" {
		causes = append(causes, "--resource matches only the whole resource; to match a part of it, use --search")
	}
	if len(causes) == 0 {
		// A state or an alarm that no effect has is an answer, but a name may be misspelled.
		for _, name := range [][2]string{{"--run-id", string(r.RunID)}, {"--reason", string(r.Reason)}, {"--subject", r.Subject}, {"--token", r.TokenID}} {
			if name[1] != "" {
				causes = append(causes, fmt.Sprintf("no effect that you may see has %s %s and matches the other filters", name[0], name[1]))
			}
		}
	}
	canUseFields := !f.areFieldsForbidden
	if len(causes) == 0 && canUseFields && r.HasFieldFilter() {
		causes = append(causes, explainFields(*r.Fields, f.operations))
	}
	if r.Search != "" && canUseFields && !r.HasFieldFilter() {
		causes = append(causes, suggestField(r.Search))
	}
	e.NoteEach("note: %s", causes)
}

func explainUser(e *cli.Env, flag string, name events.Principal, role events.Role, tenant events.Tenant, users []events.User) string {
	i := slices.IndexFunc(users, func(u events.User) bool { return u.Tenant == tenant && u.Principal == name })
	switch {
	case name == "":
		return ""
	case users == nil:
		return fmt.Sprintf("no effect that you may see has %s %s and matches the other filters", flag, name)
	case i < 0:
		return e.Sprintf("%s: there is no user %s in the tenant %s; to list the users, run: %s", flag, name, tenant, hint.New("user list", ""))
	case users[i].Role != role:
		return fmt.Sprintf("%s takes the name of a user with the role %s, but %s has the role %s", flag, role, name, users[i].Role)
	}
	return ""
}

func explainMinCost(e *cli.Env, least *events.Amounts, registered []wire.Operation) string {
	if least == nil || registered == nil {
		return ""
	}
	for _, u := range slices.Sorted(maps.Keys(*least)) {
		if u == aggregate.UnitEffects || !slices.ContainsFunc(registered, func(o wire.Operation) bool { return slices.Contains(o.Units, u) }) {
			return e.Sprintf("--min-cost: no operation has a cost in the unit %s; to see the units, run: %s", u, hint.New("operation list", ""))
		}
	}
	return ""
}

// noteOmittedSubtasks tells the user if the list leaves out the effects of subtasks.
func noteOmittedSubtasks(e *cli.Env, l *client.Client, r wire.ListRequest) {
	if r.TaskID == "" || r.Subtasks {
		return
	}
	r.Subtasks, r.Cursor, r.Limit = true, "", view.DefaultPageRows
	// If a lookup fails, only the note is missing. An approver may list effects, but not tasks.
	tasks, err := l.TaskList(e.Ctx, wire.TaskListRequest{Under: r.TaskID, Limit: 2})
	hasSubtasks := len(tasks.Items) > 1
	if err != nil {
		list, _ := l.List(e.Ctx, r)
		hasSubtasks = slices.ContainsFunc(list.Items, func(x wire.Effect) bool { return x.TaskID != r.TaskID })
	}
	if hasSubtasks {
		noteSubtasks(e, r.TaskID)
	}
}

func noteSubtasks(e *cli.Env, task events.TaskID) {
	e.Note("note: the task %s has subtasks, whose effects are not listed; to include them, add --subtasks", cli.Sanitize(string(task)))
}

// noteEarlierStates explains an empty list whose filter an effect passes only for a while. That no effect
// is in a state is an ordinary answer, unless a period or a reason shows that the question is about the past.
func (c *ListCmd) noteEarlierStates(e *cli.Env, r wire.ListRequest) {
	hasPeriod := r.Since+r.Until != ""
	var flag, event string
	switch {
	case r.Reason != "" && canBeUnknownReason(r.Reason):
		flag, event = "--reason", string(events.TypeUnknown)
	case hasPeriod && c.Exception != nil:
		flag, event = "--exception", string(events.TypeUnknown)
	case hasPeriod && r.State != "" && !wire.State(r.State).Terminal():
		flag, event = "--state", r.State // each state is named after its event
	case hasPeriod && r.Contradicted:
		flag, event = "--contradicted", string(events.TypeContradicted)
	default:
		return
	}
	history := addFlag(hint.New("history", "--type %s", event), "operation", c.Operation)
	history = addFlag(addFlag(history, "run-id", c.RunID), "since", r.Since) // an effect's events can follow --until
	if !c.Subtasks {
		history = addFlag(history, "task", c.Task)
	}
	history.Role = events.RoleAuditor
	state := "the present state"
	if c.ReadsLog() {
		state = "the state at that position"
	}
	e.Note("note: %s looks only at %s; to find the effects that were %s earlier, run: %s", flag, state, event, history)
}

// canBeUnknownReason reports whether an effect can become unknown for this reason.
func canBeUnknownReason(r events.Reason) bool {
	return slices.Contains([]events.Reason{events.ReasonResponseLost, events.ReasonTimeout, events.ReasonAdapterError, events.ReasonDispatcherLost,
		events.ReasonUnclassified, events.ReasonShutdown, events.ReasonHistoryMissing, events.ReasonReported}, r)
}
