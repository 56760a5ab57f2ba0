package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// This file describes what a command would do to open effects, before the user confirms it. The
// descriptions cover the effects that the user may see.

// unsentStates are the states in which an effect is canceled when it loses its authority.
var unsentStates = []wire.State{wire.StatePrepared, wire.StatePermitted, wire.StateAdmitted}

// listInStates returns every effect that matches r in any of the states. The states must be in the
// order in which effects pass through them, so that an effect that advances is not missed.
func listInStates(ctx context.Context, l *client.Client, r wire.ListRequest, states ...wire.State) (all []wire.Effect, _ error) {
	seen := map[events.EffectID]bool{}
	for _, state := range states {
		for r.State, r.Limit, r.Cursor = string(state), maxPageRows, ""; ; {
			list, err := l.List(ctx, r)
			if err != nil {
				return nil, err
			}
			for _, x := range list.Items {
				if !seen[x.EffectID] {
					all, seen[x.EffectID] = append(all, x), true
				}
			}
			if r.Cursor = list.Cursor; r.Cursor == "" {
				break
			}
		}
	}
	return all, nil
}

// describeEffects formats the number of effects and their total maximum cost, or returns "" if there
// are none.
func (p *page) describeEffects(all []wire.Effect, one, many string) string {
	if len(all) == 0 {
		return ""
	}
	total := events.Amounts{}
	for _, x := range all {
		for u, n := range x.MaxCost {
			total[u] = min(total[u]+n, events.MaxAmount)
		}
	}
	if len(total) == 0 {
		return formatCount(len(all), one, many)
	}
	return formatCount(len(all), one, many) + " for " + p.cost(total)
}

// printCanceled shows the unsent effects that match r, which the command would cancel.
func (e *env) printCanceled(p *page, l *client.Client, r wire.ListRequest) {
	unsent, err := listInStates(e.ctx, l, r, unsentStates...)
	if err != nil {
		p.field("cancels", "every unsent effect; they could not be listed: "+err.Error())
		return
	}
	p.field("cancels", cmp.Or(p.describeEffects(unsent, "unsent effect", "unsent effects"), "no unsent effects"))
}

// printGivenUp shows the dropped steps that match r, which would no longer be listed as not done.
func (e *env) printGivenUp(p *page, l *client.Client, r wire.ListRequest) {
	r.Dropped = true
	dropped, _ := listNotDone(e.ctx, l, r) // if the lookup fails, the description is just less specific
	if text := p.describeEffects(dropped, "dropped step", "dropped steps"); text != "" {
		p.field("gives up", text+", which will no longer be listed as not done")
	}
}

// printUnfinished names the steps of a task that have ended without being done.
func (e *env) printUnfinished(p *page, l *client.Client, id events.TaskID) {
	// If the lookup fails, `attention` still reports them.
	all, _ := e.listBacklog(l, wire.ListRequest{TaskID: id, Subtasks: true, EffectFilter: wire.EffectFilter{Attention: true, ForRetry: true}})
	if ended := all.where(func(s *backlogStep) bool { return s.hasEnded }); len(ended) > 0 {
		p.field("unfinished", ended.describe(p)+", which closing the task does not give up; an operator cannot retry the steps of a closed task")
		ended.printNames(p, p.addConnectionFlags("see effectd list --attention --subtasks --task "+shellQuote(string(id))))
	}
}

// printClosure shows what closing a task does.
func (e *env) printClosure(p *page, l *client.Client, id events.TaskID) {
	p.field("closes", "the task "+string(id)+" and its subtasks; a closed task cannot be opened again")
	// if a lookup fails, the description is just less specific
	below, _ := l.TaskList(e.ctx, wire.TaskListRequest{Under: id, Limit: maxPageRows})
	var open []string
	for _, t := range below.Items {
		if t.TaskID != id && t.Closed == nil {
			open = append(open, string(t.TaskID))
		}
	}
	if below.Cursor != "" {
		open = append(open, "and more")
	}
	p.field("subtasks", strings.Join(open, ", "))
	r := wire.ListRequest{TaskID: id, Subtasks: true}
	e.printCanceled(p, l, r)
	if checkAttentionSupport(e.ctx, l) == nil {
		e.printUnfinished(p, l, id)
	} else {
		e.printGivenUp(p, l, r)
	}
	sent, _ := listInStates(e.ctx, l, r, wire.StateDispatched, wire.StateUnknown)
	if text := p.describeEffects(sent, "effect", "effects"); text != "" {
		p.field("unresolved", text+", which may have happened and can no longer be resubmitted")
	}
}

// A removal describes what the removal of a user does.
type removal struct {
	requested, approved []wire.Effect // the unsent effects that are canceled
	signed              []wire.Effect // the pending effects that lose the user's approval
	warnings            []string      // the approvals that can no longer be given
	unlisted            error         // why the effects could not be listed
}

const forecastTimeout = 10 * time.Second

// forecastRemoval returns the consequences of removing one of the users.
func (e *env) forecastRemoval(h *home.Home, users []events.User, leaving events.User) (r removal) {
	who := events.ActorOf(leaving.Tenant, leaving.Principal)
	users = slices.DeleteFunc(slices.Clone(users), func(u events.User) bool { return u.Tenant != leaving.Tenant || u.Expired(events.InstantOf(e.now())) })
	others := slices.DeleteFunc(slices.Clone(users), func(u events.User) bool { return u.Principal == leaving.Principal })
	if text, err := home.ReadPolicy(h.PolicyFile()); err == nil && leaving.Role == events.RoleApprover {
		if p, err := policy.Parse(text, nil); err == nil {
			for _, f := range p.UnmetQuorums(others) {
				if !slices.Contains(p.UnmetQuorums(users), f) {
					r.warnings = append(r.warnings, fmt.Sprintf("without %s, %s:%d has %s", who, h.PolicyFile(), f.Line, f.Says))
				}
			}
		}
	}
	i := slices.IndexFunc(users, func(u events.User) bool { return u.Role == events.RoleOperator })
	if i < 0 || leaving.Role != events.RoleApprover && leaving.Role != events.RoleProducer {
		return r
	}
	var unsent []wire.Effect
	// An unresponsive node must not delay the end of a user's access.
	limited, cancel := context.WithTimeout(e.ctx, forecastTimeout)
	defer cancel()
	t := target{dataDirFlag: dataDirFlag{h.Dir()}, As: string(events.ActorOf(users[i].Tenant, users[i].Principal))}
	r.unlisted = t.call(e, events.RoleOperator, func(_ context.Context, l *client.Client) (err error) {
		if unsent, err = listInStates(limited, l, wire.ListRequest{}, unsentStates...); len(unsent) > 0 {
			e.units() // while the connection is open
		}
		return err
	})
	var stranded []events.EffectID
	for _, x := range unsent {
		switch hasSigned := slices.Contains(x.ApprovedBy(), who); {
		case x.Principal == leaving.Principal:
			r.requested = append(r.requested, x)
		case x.State != wire.StatePrepared && hasSigned:
			r.approved = append(r.approved, x)
		case hasSigned:
			r.signed = append(r.signed, x)
		}
		if x.State == wire.StatePrepared && canBeApproved(&x, users) && !canBeApproved(&x, others) {
			stranded = append(stranded, x.EffectID)
		}
	}
	if len(stranded) > 0 {
		r.warnings = append(r.warnings, fmt.Sprintf("without %s, too few approvers remain for %s, such as %s; unless you add another approver, "+
			"those effects will expire", who, formatCount(len(stranded), "pending effect", "pending effects"), stranded[0]))
	}
	return r
}

// canBeApproved reports whether the users include enough approvers for a pending effect.
func canBeApproved(x *wire.Effect, users []events.User) bool {
	quorums := []wire.Quorum{{Needed: 1}}
	if x.Permit != nil && x.Permit.Quorums != nil {
		quorums = *x.Permit.Quorums
	}
	return !slices.ContainsFunc(quorums, func(q wire.Quorum) bool {
		for _, u := range users {
			if u.Role == events.RoleApprover && (policy.Quorum{Group: q.Group}).Includes(u) {
				q.Needed--
			}
		}
		return q.Needed > 0
	})
}

func printRemoval(p *page, u events.User, r removal) {
	p.field("removes", string(events.ActorOf(u.Tenant, u.Principal))+", "+describeRole(u)+", with their key, tokens and passkeys")
	if r.unlisted != nil {
		p.field("cancels", "every unsent effect that the user requested or approved; they could not be listed: "+r.unlisted.Error())
	}
	if text := p.describeEffects(r.requested, "unsent effect", "unsent effects"); text != "" {
		p.field("cancels", text+" that the user requested")
	}
	if text := p.describeEffects(r.approved, "unsent effect", "unsent effects"); text != "" {
		p.field("cancels", text+" that the user approved")
	}
	if text := p.describeEffects(r.signed, "pending effect", "pending effects"); text != "" {
		p.field("withdraws", "the user's approval of "+text)
	}
	for _, w := range r.warnings {
		p.field("WARNING", p.addConnectionFlags(w))
	}
}
