package main

import (
	"context"

	"github.com/effectd/effectd/aggregate/replay"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// listCmd shows pages of effects, newest first.
type listCmd struct {
	target
	State     string `enum:",prepared,permitted,refused,admitted,dispatched,unknown,settled" default:"" placeholder:"STATE" help:"Only in this state: prepared, permitted, refused, admitted, dispatched, unknown or settled."`
	Operation string `short:"o" placeholder:"NAME" help:"Only of this operation."`
	Task      string `short:"t" placeholder:"ID" help:"Only of this task."`
	RunID     string `name:"run-id" placeholder:"ID" help:"Only of this run."`
	Resource  string `placeholder:"TEXT" help:"Only with this target, as get shows it."`
	Outcome   string `enum:",succeeded,failed,partial,no_effect" default:"" placeholder:"OUTCOME" help:"Only with this outcome: succeeded, failed, partial or no_effect."`
	Reason    string `placeholder:"WORD" help:"Only refused, settled or unknown for this reason, such as timeout."`
	User      string `placeholder:"NAME" help:"Only asked for by this user."`
	Subject   string `placeholder:"WHO" help:"Only asked for on behalf of this subject."`
	Since     string `placeholder:"TIME|1h" help:"Created at or after."`
	Until     string `placeholder:"TIME|1h" help:"Created before."`
	paging
	asOf
	MinPosition string `name:"min-position" placeholder:"SEQ.N" help:"Answer from this position of the log or later."`
}

// Run implements the command.
func (c *listCmd) Run(e *env) error {
	r, err := c.request(e)
	if err != nil {
		return err
	}
	if c.AsOf != "" {
		return c.past(e, r)
	}
	return c.call(e, events.RoleOperator, func(ctx context.Context, l *client.Client) error {
		var unknown []wire.Effect
		err := c.each(e, func(cursor string) (string, error) {
			r.Cursor = cursor
			list, err := l.List(ctx, r)
			if err == nil {
				e.show(list, func(p *page) { effectRows(p, list.Items, e.now()) })
			}
			for _, x := range list.Items {
				if x.State == wire.StateUnknown && x.Acknowledged == nil {
					unknown = append(unknown, x)
				}
			}
			return list.Cursor, err
		})
		if len(unknown) > 0 {
			e.adviseUnknowns(unknown...)
		}
		return err
	})
}

func (c *listCmd) request(e *env) (wire.ListRequest, error) {
	r := wire.ListRequest{State: c.State, Operation: events.OperationName(c.Operation), TaskID: events.TaskID(c.Task),
		Limit: c.Limit, MinPosition: c.MinPosition, EffectFilter: wire.EffectFilter{RunID: events.RunID(c.RunID), Resource: c.Resource,
			Outcome: events.Outcome(c.Outcome), Reason: events.Reason(c.Reason), Principal: events.Principal(c.User), Subject: c.Subject}}
	var err error
	if r.Since, err = moment("since", c.Since, e.now(), -1); err != nil {
		return r, err
	}
	r.Until, err = moment("until", c.Until, e.now(), -1)
	return r, err
}

// past lists what was there at a point of the log.
func (c *listCmd) past(e *env, r wire.ListRequest) error {
	then, damage, err := c.then(e, c.target)
	if err != nil {
		return err
	}
	part := replay.Part{Tenant: c.tenant(), Task: r.TaskID, State: wire.State(r.State), Operation: r.Operation, EffectFilter: r.EffectFilter}
	part.Since, _ = events.ParseInstant(r.Since) // checked before; empty is no bound
	part.Until, _ = events.ParseInstant(r.Until)
	err = c.each(e, func(cursor string) (string, error) {
		list := then.List(part, events.EffectID(cursor), int(c.Limit))
		e.show(list, func(p *page) { effectRows(p, deref(list.Items), then.Time.Time()) })
		return list.Cursor, nil
	})
	if err != nil {
		return err
	}
	return e.damaged(damage)
}
