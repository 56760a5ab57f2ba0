package owner

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/view"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// A removal describes what the removal of a user does.
type removal struct {
	requested, approved []wire.Effect // the unsent effects that are canceled
	signed              []wire.Effect // the pending effects that lose the user's approval
	warnings            []string      // the approvals that can no longer be given
	unlisted            error         // why the effects could not be listed
}

const forecastTimeout = 10 * time.Second

// forecastRemoval returns the consequences of removing one of the users.
func forecastRemoval(e *cli.Env, h *home.Home, users []events.User, leaving events.User) (r removal) {
	who := events.ActorOf(leaving.Tenant, leaving.Principal)
	users = slices.DeleteFunc(slices.Clone(users), func(u events.User) bool { return u.Tenant != leaving.Tenant || u.Expired(events.InstantOf(e.Now())) })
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
	limited, cancel := context.WithTimeout(e.Ctx, forecastTimeout)
	defer cancel()
	t := cli.Target{DataDirFlag: cli.DataDirFlag{Data: h.Dir()}, As: string(events.ActorOf(users[i].Tenant, users[i].Principal))}
	r.unlisted = t.Call(e, events.RoleOperator, func(_ context.Context, l *client.Client) (err error) {
		unsent, err = view.ListInStates(limited, l, wire.ListRequest{}, view.UnsentStates...)
		if len(unsent) > 0 {
			e.Units() // while the connection is open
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
			"those effects will expire", who, words.Count(len(stranded), "pending effect", "pending effects"), stranded[0]))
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

func printRemoval(p *cli.Page, u events.User, r removal) {
	p.Field("removes", string(events.ActorOf(u.Tenant, u.Principal))+", "+view.DescribeRole(u)+", with their key, tokens and passkeys")
	if r.unlisted != nil {
		p.Field("cancels", "every unsent effect that the user requested or approved; they could not be listed: "+r.unlisted.Error())
	}
	if text := view.DescribeEffects(p, r.requested, "unsent effect", "unsent effects"); text != "" {
		p.Field("cancels", text+" that the user requested")
	}
	if text := view.DescribeEffects(p, r.approved, "unsent effect", "unsent effects"); text != "" {
		p.Field("cancels", text+" that the user approved")
	}
	if text := view.DescribeEffects(p, r.signed, "pending effect", "pending effects"); text != "" {
		p.Field("withdraws", "the user's approval of "+text)
	}
	for _, w := range r.warnings {
		p.Field("WARNING", p.AddConnectionFlags(w))
	}
}
