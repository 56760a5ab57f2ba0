package effects

import (
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/wire"
)

// filterFlags selects the effects of `list` and `payload shred`. Each has a --reason of its own.
type filterFlags struct {
	State     string   `enum:",prepared,permitted,refused,admitted,dispatched,unknown,settled" default:"" placeholder:"STATE" help:"Filter by state: prepared, permitted, refused, admitted, dispatched, unknown or settled."`
	Operation string   `short:"o" placeholder:"NAME" help:"Filter by operation."`
	Task      string   `short:"t" placeholder:"ID" help:"Filter by task."`
	Subtasks  bool     `help:"Also select the effects of the subtasks of --task."`
	RunID     string   `name:"run-id" placeholder:"ID" help:"Filter by run."`
	Resource  string   `placeholder:"TEXT" help:"Filter by resource, as shown by effectd get."`
	Search    string   `placeholder:"TEXT" help:"Select only effects whose resource, step, run, business key or reference contains this text, ignoring case. A reference is the provider's, or one that an operator cited as evidence. A guarded call is also found by its directory and short arguments. To search exposed fields, use --field."`
	Field     []string `sep:"none" placeholder:"NAME=VALUE" help:"Select only effects whose exposed field has exactly this value, or is an array that contains it. The name * stands for any field. It also finds collected effects. Repeat the flag to require several values."`
	Outcome   string   `enum:",succeeded,failed,partial,no_effect" default:"" placeholder:"OUTCOME" help:"Filter by outcome: succeeded, failed, partial or no_effect. A job that has completed has its final outcome."`
	User      string   `placeholder:"NAME" help:"Filter by the user who requested the effect."`
	// ApprovedBy is a pointer so that an empty value is rejected instead of selecting every effect.
	ApprovedBy *string         `placeholder:"USER" help:"Select only effects that this user has approved."`
	MinCost    cli.AmountsFlag `sep:"none" placeholder:"UNIT=N" help:"Select only effects that cost at least this amount, such as USD=1000. An effect that is not settled, and a step under --not-done, is compared by its maximum cost."`
	Subject    string          `placeholder:"WHO" help:"Filter by the subject on whose behalf the effect was requested."`
	Since      string          `placeholder:"TIME|1h" help:"Select only effects created at or after this time. A duration such as 1h means one hour ago."`
	Until      string          `placeholder:"TIME|1h" help:"Select only effects created before this time. A duration such as 1h means one hour ago."`
	Timezone   string          `placeholder:"ZONE" help:"Time zone for a date in --since and --until, such as Europe/Berlin (default: UTC)."`
	// Exception is a pointer so that an empty value is rejected instead of selecting every effect.
	Exception *string `placeholder:"TYPE" help:"Select only unknown calls whose exception has this type, or this TYPE/STATUS, as shown by effectd attention."`
	// Token is a pointer so that an empty value is rejected instead of selecting every effect.
	Token        *string             `placeholder:"ID" help:"Select only effects that were requested with this bearer token. Run \"effectd user remove-token NAME\" to list a user's token IDs."`
	Contradicted bool                `help:"Select only effects with an open contradiction."`
	Attention    bool                `help:"Select only effects that need attention."`
	Cause        wire.AttentionCause `placeholder:"CAUSE" help:"Like --attention, but for one cause, as shown by effectd attention."`
	Absent       *bool               `negatable:"" help:"Like --attention, but only the effects that a query has proven absent, or only the rest."`
	NotDone      bool                `help:"Select each step whose action did not happen although nobody decided that."`
	Dropped      bool                `help:"Like --not-done, but select only the steps that expired or were not retried in the last seven days."`
}

func (f *filterFlags) selectsNotDone() bool { return f.NotDone || f.Dropped }

func (f *filterFlags) selectsAttention() bool { return f.Attention || f.Cause != "" || f.Absent != nil }

func (f *filterFlags) buildFilter(e *cli.Env, principalOf func(string) events.Principal) (wire.ListRequest, error) {
	r := wire.ListRequest{State: f.State, Operation: events.OperationName(f.Operation), TaskID: events.TaskID(f.Task),
		Subtasks: f.Subtasks, Search: f.Search, EffectFilter: wire.EffectFilter{RunID: events.RunID(f.RunID), Resource: f.Resource,
			Outcome: events.Outcome(f.Outcome), Principal: principalOf(f.User), Subject: f.Subject, Contradicted: f.Contradicted,
			NotDone: f.NotDone, Dropped: f.Dropped, Attention: f.selectsAttention(), Cause: f.Cause, Absent: f.Absent}}
	if err := f.addFieldConditions(&r); err != nil {
		return r, err
	}
	if f.Exception != nil {
		if err := f.checkException(); err != nil {
			return r, err
		}
		r.State = string(wire.StateUnknown)
	}
	if f.Token != nil {
		r.TokenID = *f.Token
		if _, _, isSecret := wire.UserOfToken(r.TokenID); isSecret || r.TokenID == "" {
			return r, clierr.UsageWithCommand("--token takes the ID of a token, not the token itself or an empty value", "to list a user's token IDs, run:", hint.New("user remove-token", "NAME"))
		}
	}
	if f.ApprovedBy != nil {
		r.ApprovedBy = principalOf(*f.ApprovedBy)
		if r.ApprovedBy == "" {
			return r, clierr.Usage("the value of --approved-by is empty", "specify a user, or omit the flag")
		}
	}
	if f.Subtasks && f.Task == "" {
		return r, clierr.Usage("--subtasks requires --task", "specify a task, or omit the flag to select the effects of all tasks")
	}
	least, err := f.MinCost.Resolve(e, "min-cost")
	if err != nil {
		return r, err
	}
	if least != nil {
		r.MinCost = &least
	}
	zone, err := cli.ParseZone(f.Timezone)
	if err != nil {
		return r, err
	}
	if r.Since, err = cli.ParsePastTime("since", f.Since, e.Now(), zone); err != nil {
		return r, err
	}
	r.Until, err = cli.ParsePastTime("until", f.Until, e.Now(), zone)
	return r, err
}

func (f *filterFlags) checkException() error {
	switch {
	case *f.Exception == "":
		return clierr.Usage("the value of --exception is empty", "specify a type, or omit the flag")
	case f.State != "" && f.State != string(wire.StateUnknown):
		return clierr.Usage("--exception selects only unknown calls", "omit --state")
	}
	return nil
}
