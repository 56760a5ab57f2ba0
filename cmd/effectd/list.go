package main

import (
	"cmp"
	"context"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/replay"
	"github.com/effectd/effectd/aggregate/sheet"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// listCmd lists effects, newest first, with pagination.
type listCmd struct {
	target
	State     string `enum:",prepared,permitted,refused,admitted,dispatched,unknown,settled" default:"" placeholder:"STATE" help:"Filter by state: prepared, permitted, refused, admitted, dispatched, unknown or settled."`
	Operation string `short:"o" placeholder:"NAME" help:"Filter by operation."`
	Task      string `short:"t" placeholder:"ID" help:"Filter by task."`
	RunID     string `name:"run-id" placeholder:"ID" help:"Filter by run."`
	Resource  string `placeholder:"TEXT" help:"Filter by resource, as shown by effectd get."`
	Search    string `placeholder:"TEXT" help:"Show only effects whose resource, step, run, provider reference or business key contains this text, ignoring case."`
	Outcome   string `enum:",succeeded,failed,partial,no_effect" default:"" placeholder:"OUTCOME" help:"Filter by outcome: succeeded, failed, partial or no_effect."`
	Reason    string `placeholder:"WORD" help:"Filter by reason code, such as \"timeout\". Applies to refused, settled and unknown effects."`
	User      string `placeholder:"NAME" help:"Filter by the user who requested the effect."`
	Subject   string `placeholder:"WHO" help:"Filter by the subject on whose behalf the effect was requested."`
	Since     string `placeholder:"TIME|1h" help:"Show only effects created at or after this time. A duration such as 1h means one hour ago."`
	Until     string `placeholder:"TIME|1h" help:"Show only effects created before this time. A duration such as 1h means one hour ago."`
	// Token is a pointer so that an empty value is rejected instead of selecting every effect.
	Token        *string `placeholder:"ID" help:"Show only effects that were requested with this bearer token. Run \"effectd user remove-token NAME\" to list a user's token IDs."`
	Contradicted bool    `help:"Show only effects with an open contradiction."`
	CSV          bool    `name:"csv" help:"Print all matching effects as CSV, for use in a spreadsheet."`
	pagingFlags
	asOfFlag
	MinPosition string `name:"min-position" placeholder:"SEQ.N" help:"Require the result to reflect the log up to at least this position."`
}

// Run implements the command.
func (c *listCmd) Run(e *env) error {
	hasLimit := c.Limit != defaultPageRows
	if c.CSV && !hasLimit {
		c.Limit = maxPageRows
	}
	c.All = c.All || c.CSV
	r, err := c.buildRequest(e)
	if err := cmp.Or(checkCSV(e, c.CSV), err); err != nil {
		return err
	}
	if c.CSV && hasLimit {
		e.note("warning: --csv exports all pages, and --limit only sets the page size; to export fewer effects, use a filter " +
			"such as --since")
	}
	if c.AsOf != "" {
		return c.runAsOf(e, r)
	}
	return c.call(e, events.RoleOperator, func(ctx context.Context, l *client.Client) error {
		var unknown []wire.Effect
		var export []wire.Effect
		contradicted := false
		err := c.forEachPage(e, func(cursor string) (string, error) {
			r.Cursor = cursor
			list, err := l.List(ctx, r)
			if err == nil {
				c.showPage(e, &export, list, list.Items, e.now())
			}
			for _, x := range list.Items {
				contradicted = contradicted || x.ContradictionsOpen > 0
				if x.State == wire.StateUnknown && x.Acknowledged == nil {
					unknown = append(unknown, x)
				}
			}
			return list.Cursor, err
		})
		if c.CSV && err == nil {
			err = writeCSV(e, export)
		}
		if len(unknown) > 0 && !c.CSV {
			e.printUnknownListingHint(unknown...)
		}
		if contradicted && !c.CSV && !e.json {
			e.note("  → to see the evidence of an open contradiction and how to close it, run: effectd get EFFECT")
		}
		return err
	})
}

// showPage prints one page of effects. If --csv is set, it adds the effects to the export instead.
func (c *listCmd) showPage(e *env, export *[]wire.Effect, reply any, effects []wire.Effect, now time.Time) {
	if !c.CSV {
		e.show(reply, func(p *page) { printEffectTable(p, effects, now) })
		return
	}
	*export = append(*export, effects...)
}

func writeCSV(e *env, all []wire.Effect) error {
	return sheet.Effects{}.Write(e.out, func(add func(*wire.Effect) error) (err error) {
		for i := 0; i < len(all) && err == nil; i++ {
			err = add(&all[i])
		}
		return err
	})
}

func (c *listCmd) buildRequest(e *env) (wire.ListRequest, error) {
	r := wire.ListRequest{State: c.State, Operation: events.OperationName(c.Operation), TaskID: events.TaskID(c.Task),
		Search: c.Search, Limit: c.Limit, MinPosition: c.MinPosition, EffectFilter: wire.EffectFilter{RunID: events.RunID(c.RunID), Resource: c.Resource,
			Outcome: events.Outcome(c.Outcome), Reason: events.Reason(c.Reason), Principal: events.Principal(c.User), Subject: c.Subject, Contradicted: c.Contradicted}}
	if c.Token != nil {
		r.TokenID = *c.Token
		if _, _, isSecret := wire.UserOfToken(r.TokenID); isSecret || r.TokenID == "" {
			return r, clierr.Usage("--token takes the ID of a token, not the token itself or an empty value", "to list a user's token IDs, run: effectd user remove-token NAME")
		}
	}
	var err error
	if r.Since, err = parseTime("since", c.Since, e.now(), -1); err != nil {
		return r, err
	}
	r.Until, err = parseTime("until", c.Until, e.now(), -1)
	return r, err
}

// runAsOf lists the effects as of an earlier log position or time.
func (c *listCmd) runAsOf(e *env, r wire.ListRequest) error {
	snapshot, damage, err := c.loadState(e, c.target)
	if err != nil {
		return err
	}
	part := replay.Part{Tenant: c.tenant(), Task: r.TaskID, State: wire.State(r.State), Operation: r.Operation, EffectFilter: r.EffectFilter}
	part.Search = aggregate.SearchFor(r.Search)
	part.Since, _ = events.ParseInstant(r.Since) // already validated; empty means unbounded
	part.Until, _ = events.ParseInstant(r.Until)
	var export []wire.Effect
	err = c.forEachPage(e, func(cursor string) (string, error) {
		list := snapshot.List(part, events.EffectID(cursor), int(c.Limit))
		c.showPage(e, &export, list, derefAll(list.Items), snapshot.Time.Time())
		return list.Cursor, nil
	})
	if err != nil {
		return err
	}
	if c.CSV {
		_ = writeCSV(e, export) // e.out records any write error itself
	}
	return e.reportDamage(damage)
}
