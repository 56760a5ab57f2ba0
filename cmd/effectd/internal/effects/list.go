package effects

import (
	"cmp"
	"context"
	"time"

	"github.com/effectd/effectd/aggregate/sheet"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/view"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// ListCmd lists effects, newest first, with pagination.
type ListCmd struct {
	State     string `enum:",prepared,permitted,refused,admitted,dispatched,unknown,settled" default:"" placeholder:"STATE" help:"Filter by state: prepared, permitted, refused, admitted, dispatched, unknown or settled."`
	Operation string `short:"o" placeholder:"NAME" help:"Filter by operation."`
	Task      string `short:"t" placeholder:"ID" help:"Filter by task."`
	Subtasks  bool   `help:"Also show the effects of the subtasks of --task."`
	RunID     string `name:"run-id" placeholder:"ID" help:"Filter by run."`
	Resource  string `placeholder:"TEXT" help:"Filter by resource, as shown by effectd get."`
	Search    string `placeholder:"TEXT" help:"Show only effects whose resource, step, run, business key or reference contains this text, ignoring case. A reference is the provider's, or one that an operator cited as evidence. A guarded call is also found by its directory and short arguments. To search exposed fields, use --field."`
	fieldFlags
	Outcome string `enum:",succeeded,failed,partial,no_effect" default:"" placeholder:"OUTCOME" help:"Filter by outcome: succeeded, failed, partial or no_effect. A job that has completed has its final outcome."`
	Reason  string `placeholder:"WORD" help:"Filter by reason code, such as \"timeout\". Applies to refused, settled and unknown effects. An unknown effect loses its reason when it settles."`
	User    string `placeholder:"NAME" help:"Filter by the user who requested the effect."`
	// ApprovedBy is a pointer so that an empty value is rejected instead of selecting every effect.
	ApprovedBy *string         `placeholder:"USER" help:"Show only effects that this user has approved."`
	MinCost    cli.AmountsFlag `sep:"none" placeholder:"UNIT=N" help:"Show only effects that cost at least this amount, such as USD=1000. An effect that is not settled, and a step under --not-done, is compared by its maximum cost."`
	Subject    string          `placeholder:"WHO" help:"Filter by the subject on whose behalf the effect was requested."`
	Since      string          `placeholder:"TIME|1h" help:"Show only effects created at or after this time. A duration such as 1h means one hour ago."`
	Until      string          `placeholder:"TIME|1h" help:"Show only effects created before this time. A duration such as 1h means one hour ago."`
	Timezone   string          `placeholder:"ZONE" help:"Time zone for a date in --since and --until, such as Europe/Berlin. With --csv, it adds the local time of each effect (default: UTC)."`
	// Exception is a pointer so that an empty value is rejected instead of selecting every effect.
	Exception *string `placeholder:"TYPE" help:"Show only unknown calls whose exception has this type, or this TYPE/STATUS, as shown by effectd attention."`
	// Token is a pointer so that an empty value is rejected instead of selecting every effect.
	Token        *string             `placeholder:"ID" help:"Show only effects that were requested with this bearer token. Run \"effectd user remove-token NAME\" to list a user's token IDs."`
	Contradicted bool                `help:"Show only effects with an open contradiction."`
	Attention    bool                `help:"Show only effects that need attention, with the cause."`
	Cause        wire.AttentionCause `placeholder:"CAUSE" help:"Like --attention, but for one cause, as shown by effectd attention."`
	Absent       *bool               `negatable:"" help:"Like --attention, but only the effects that a query has proven absent, or only the rest."`
	NotDone      bool                `help:"Show each step whose action did not happen although nobody decided that, with the reason and the amount requested."`
	Dropped      bool                `help:"Like --not-done, but show only the steps that expired or were not retried in the last seven days."`
	CSV          bool                `name:"csv" help:"Print all matching effects as CSV, for use in a spreadsheet."`
	pagingFlags
	cli.PastFlags
	cli.FromLogFlag
	MinPosition string `name:"min-position" placeholder:"SEQ.N" help:"Require the result to reflect the log up to at least this position."`
}

// Run implements the command.
func (c *ListCmd) Run(e *cli.Env) error {
	if err := c.CheckSource(e); err != nil {
		return err
	}
	hasLimit := c.Limit != view.DefaultPageRows
	if c.CSV && !hasLimit {
		c.Limit = view.MaxPageRows
	}
	c.All = c.All || c.CSV
	r, err := c.buildRequest(e)
	if err := cmp.Or(cli.CheckCSV(e, c.CSV), err); err != nil {
		return err
	}
	if c.CSV && hasLimit {
		e.Note("warning: --csv exports all pages, and --limit only sets the page size; to export fewer effects, use a filter " +
			"such as --since")
	}
	if c.ReadsLog() {
		return c.runFromLog(e, r)
	}
	return c.Call(e, events.RoleOperator, func(ctx context.Context, l *client.Client) error {
		if err := checkAttentionFilter(e, l, r); err != nil {
			return err
		}
		var unknown []wire.Effect
		contradicted := false
		gap := c.newExportGap(ctx, l, r)
		exceptions := newExceptionReader(e, l)
		outcome, err := c.print(e, e.Now, exceptions, func(cursor string) (wire.List[wire.Effect], error) {
			list, err := readFullPage(cursor, c.Limit, func(cursor string, limit int64) (wire.List[wire.Effect], error) {
				r.Cursor, r.Limit = cursor, limit
				page, err := l.List(ctx, r)
				if err == nil && c.Exception != nil {
					err = exceptions.filter(&page, *c.Exception)
				}
				return page, err
			})
			for _, x := range list.Items {
				gap.subtract(&x)
				contradicted = contradicted || x.ContradictionsOpen > 0
				isToolError := x.Guarded && x.Advice == wire.AdviceCheckFirst
				if x.State == wire.StateUnknown && !isToolError && x.Acknowledged == nil && !c.CSV {
					unknown = append(unknown, x)
				}
			}
			return list, err
		})
		if err != nil {
			return err
		}
		c.noteOmissions(e, r, outcome)
		if outcome.isEmpty {
			explainEmptyList(e, r, c.Tenant(), c.lookUpFacts(ctx, l, r))
			c.noteEarlierStates(e, r)
			if c.Exception != nil {
				e.Note("note: --exception matches only a whole type, with or without its /STATUS; to see the types, run: %s", hint.New("list", "--state unknown"))
			}
		}
		noteOmittedSubtasks(e, l, r)
		noteRequestsWithoutEffects(e, l, r)
		if c.wantsAllNotDone() {
			c.noteOmittedRequests(ctx, e, l, r)
			c.noteOmittedSteps(e, r, len(listGaps(e, l)) > 0, func(r wire.ListRequest) (wire.List[wire.Effect], error) { return l.List(ctx, r) })
		}
		gap.note(e, outcome)
		if len(unknown) > 0 {
			e.PrintUnknownListingHint(unknown...)
		}
		if contradicted && !c.CSV && !e.JSON {
			e.Note("  → to see the evidence of an open contradiction and how to close it, run: %s", hint.New("get", "EFFECT"))
		}
		return nil
	})
}

// A pageReader reads one page of effects, from the node or from a past state.
type pageReader func(cursor string) (wire.List[wire.Effect], error)

// print prints the pages that the flags select. Ages are relative to `now`. A past state has no
// exceptions, so their reader is nil.
func (c *ListCmd) print(e *cli.Env, now func() time.Time, exceptions *exceptionReader, read pageReader) (listOutcome, error) {
	outcome := listOutcome{isEmpty: c.Cursor == ""}
	printTable, notes := view.PrintEffectTable, &stepsFooter{keyless: map[string]bool{}}
	if c.selectsNotDone() || c.selectsAttention() {
		printTable = printNotDoneTable
		defer func() {
			if notes.printWarnings(e); !c.CSV && !e.JSON && !c.ReadsLog() {
				notes.printHints(e)
			}
		}()
	}
	if c.selectsAttention() {
		printTable = printAttentionTable
	}
	each := func(use func(*wire.List[wire.Effect]) error) error {
		return c.forEachPage(e, func(cursor string) (string, error) {
			list, err := read(cursor)
			if err != nil {
				return "", err
			}
			notes.add(e, list.Items)
			outcome.add(&list)
			return list.Cursor, use(&list)
		})
	}
	if c.CSV {
		err := c.export(e, each)
		return outcome, err
	}
	isFirst := true
	err := each(func(list *wire.List[wire.Effect]) error {
		e.Show(list, func(p *cli.Page) {
			if len(list.Items) > 0 {
				printTable(p, list.Items, now(), c.ShowField...)
				if exceptions != nil && !c.selectsNotDone() {
					exceptions.addColumn(p, list.Items)
				}
			} else if isFirst {
				p.Line(c.describeEmptyPage(list))
			}
		})
		isFirst = false
		return nil
	})
	return outcome, err
}

// export prints the pages that `each` yields as CSV.
func (c *ListCmd) export(e *cli.Env, each func(use func(*wire.List[wire.Effect]) error) error) error {
	// An export with missing currencies would look complete, so a failed lookup fails it. A past
	// state must stay readable while the node or its settings are broken.
	units, err := e.LoadUnits()
	if err != nil && !c.ReadsLog() {
		return err
	}
	export := sheet.Effects{Units: units, NotDone: c.selectsNotDone(), Fields: c.ShowField}
	if c.Timezone != "" {
		export.Zone, _ = cli.ParseZone(c.Timezone) // already validated
	}
	return export.Write(e.Out, func(add func(*wire.Effect) error) error {
		return each(func(list *wire.List[wire.Effect]) (err error) {
			for i := 0; i < len(list.Items) && err == nil; i++ {
				err = add(&list.Items[i])
			}
			return err
		})
	})
}

func (c *ListCmd) selectsNotDone() bool { return c.NotDone || c.Dropped }

func (c *ListCmd) selectsAttention() bool { return c.Attention || c.Cause != "" || c.Absent != nil }

func (c *ListCmd) buildRequest(e *cli.Env) (wire.ListRequest, error) {
	r := wire.ListRequest{State: c.State, Operation: events.OperationName(c.Operation), TaskID: events.TaskID(c.Task),
		Subtasks: c.Subtasks, Search: c.Search, Limit: c.Limit, MinPosition: c.MinPosition, EffectFilter: wire.EffectFilter{RunID: events.RunID(c.RunID), Resource: c.Resource,
			Outcome: events.Outcome(c.Outcome), Reason: events.Reason(c.Reason), Principal: c.PrincipalOf(c.User), Subject: c.Subject, Contradicted: c.Contradicted,
			NotDone: c.NotDone, Dropped: c.Dropped, Attention: c.selectsAttention(), Cause: c.Cause, Absent: c.Absent}}
	if r.Attention && c.AsOf != "" {
		return r, clierr.Usage("--attention and --cause cannot be used with --as-of, because the log does not record every wait", "for a past state, use --not-done")
	}
	if err := c.addTo(&r); err != nil {
		return r, err
	}
	if c.Exception != nil {
		if err := c.checkException(); err != nil {
			return r, err
		}
		r.State = string(wire.StateUnknown)
	}
	if c.Token != nil {
		r.TokenID = *c.Token
		if _, _, isSecret := wire.UserOfToken(r.TokenID); isSecret || r.TokenID == "" {
			return r, clierr.UsageWithCommand("--token takes the ID of a token, not the token itself or an empty value", "to list a user's token IDs, run:", hint.New("user remove-token", "NAME"))
		}
	}
	if c.ApprovedBy != nil {
		r.ApprovedBy = c.PrincipalOf(*c.ApprovedBy)
		if r.ApprovedBy == "" {
			return r, clierr.Usage("the value of --approved-by is empty", "specify a user, or omit the flag")
		}
	}
	if c.Subtasks && c.Task == "" {
		return r, clierr.Usage("--subtasks requires --task", "specify a task, or omit the flag to list the effects of all tasks")
	}
	least, err := c.MinCost.Resolve(e, "min-cost")
	if err != nil {
		return r, err
	}
	if least != nil {
		r.MinCost = &least
	}
	zone, err := cli.ParseZone(c.Timezone)
	if err != nil {
		return r, err
	}
	if c.CSV {
		e.WarnAboutMinutes("since", c.Since)
	}
	if r.Since, err = cli.ParsePastTime("since", c.Since, e.Now(), zone); err != nil {
		return r, err
	}
	r.Until, err = cli.ParsePastTime("until", c.Until, e.Now(), zone)
	return r, err
}

func (c *ListCmd) checkException() error {
	switch {
	case *c.Exception == "":
		return clierr.Usage("the value of --exception is empty", "specify a type, or omit the flag")
	case c.AsOf != "":
		return clierr.Usage("--exception cannot be used with --as-of, because the log does not record exceptions", "")
	case c.State != "" && c.State != string(wire.StateUnknown):
		return clierr.Usage("--exception selects only unknown calls", "omit --state")
	}
	return nil
}
