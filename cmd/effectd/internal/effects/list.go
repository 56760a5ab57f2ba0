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
	filterFlags
	Reason    string   `placeholder:"WORD" help:"Filter by reason code, such as \"timeout\". Applies to refused, settled and unknown effects. An unknown effect loses its reason when it settles."`
	ShowField []string `sep:"none" placeholder:"NAME" help:"Add a column with this exposed field, which is field_NAME with --csv, and a member of \"fields\" with --json. Repeatable."`
	CSV       bool     `name:"csv" help:"Print all matching effects as CSV, for use in a spreadsheet. With --timezone, it adds the local time of each effect."`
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
			explainEmptyList(e, r, c.Tenant(), lookUpFacts(ctx, l, r, c.LocalUsers()))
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

func (c *ListCmd) buildRequest(e *cli.Env) (wire.ListRequest, error) {
	switch {
	case c.AsOf == "":
	case c.selectsAttention():
		return wire.ListRequest{}, clierr.Usage("--attention and --cause cannot be used with --as-of, because the log does not record every wait", "for a past state, use --not-done")
	case c.Exception != nil:
		return wire.ListRequest{}, clierr.Usage("--exception cannot be used with --as-of, because the log does not record exceptions", "")
	}
	r, err := c.buildFilter(e, c.PrincipalOf)
	if err != nil {
		return r, err
	}
	if c.CSV {
		e.WarnAboutMinutes("since", c.Since)
	}
	r.Reason, r.Limit, r.MinPosition = events.Reason(c.Reason), c.Limit, c.MinPosition
	return r, c.addShownFields(&r)
}
