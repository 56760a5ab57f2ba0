package owner

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/replay"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/cmd/effectd/internal/view"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// previewTimeout bounds the replay, because the new policy may be meant to stop work that is being sent.
const previewTimeout = 10 * time.Second

// confirmEndedWork shows the accepted work that a policy would end, and asks on a terminal.
func (c *policyApplyCmd) confirmEndedWork(e *cli.Env, h *home.Home, text []byte) error {
	status, err := askStatus(e, h)
	var unsent int64
	for _, state := range view.UnsentStates {
		unsent += status.Effects[state]
	}
	if err == nil && unsent == 0 && hasOnlyDefaultTenant(h) { // the status counts one tenant
		return nil
	}
	ended, isKnown := listEndedByPolicy(e, h, text)
	if isKnown && len(ended) == 0 {
		return nil
	}
	show := func(p *cli.Page) {
		if !isKnown {
			p.Field("warning", "the new policy ends the accepted work that it does not allow; the log could not be read in time to count that work")
			return
		}
		p.Units = func() words.Units { return words.NewUnits(status.Units) }
		printEndedWork(p, ended)
		p.Field("warning", "sending continues until the policy is applied, so some of these may still be sent; do not do them by hand from this list")
		if status.Format < 7 { // such a log refuses `retry --replace`
			return
		}
		tenants := map[events.Tenant]bool{}
		for _, x := range ended {
			tenants[x.Tenant] = true
		}
		for _, tenant := range slices.Sorted(maps.Keys(tenants)) {
			as := selectOperator(tenant)
			p.Field("afterward", "the steps that really ended will need attention: effectd list --attention --cause policy_denied"+as)
			p.Field("note", "once the policy allows them again, an operator can continue those that were submitted: effectd retry --replace --cause policy_denied"+as)
		}
	}
	if !c.Asks(e) {
		e.NotePage(show)
		return nil
	}
	if err := c.Ask(e, "Apply the policy?", show); err != nil {
		return clierr.Hint(err, "the node loads %s at its next reload or start, so undo the edit if you do not want it", h.PolicyFile())
	}
	return nil
}

func hasOnlyDefaultTenant(h *home.Home) bool {
	users, err := h.Users()
	return err == nil && !slices.ContainsFunc(users, func(u events.User) bool { return u.Tenant != home.DefaultTenant })
}

func printEndedWork(p *cli.Page, ended []*aggregate.Effect) {
	sum := events.Amounts{}
	var names []view.StepName
	for _, x := range ended {
		view.AddAmounts(sum, x.Prepared.Binding.MaxCost)
		names = append(names, view.StepName{EffectID: x.ID, RunID: x.Prepared.Context.RunID, Step: string(x.FirstCausalID())})
	}
	p.Field("ends", view.DescribeSteps(p, len(ended), sum)+", accepted and not yet sent, which the new policy does not allow")
	view.PrintStepNames(p, names, "the count and the sum include them")
}

func listEndedByPolicy(e *cli.Env, h *home.Home, text []byte) (_ []*aggregate.Effect, isKnown bool) {
	unbounded := e.Ctx
	bounded, cancel := context.WithTimeout(unbounded, previewTimeout)
	defer cancel()
	e.Ctx = bounded
	defer func() { e.Ctx = unbounded }()
	end, isRead := replayAsOwner(e, h)
	if !isRead {
		return nil, false
	}
	return end.State.EndedByPolicy(string(text), end.Time), true
}

// replayAsOwner returns the state at the end of the log, unless the log is unreadable or damaged.
func replayAsOwner(e *cli.Env, h *home.Home) (_ replay.Moment, isRead bool) {
	from := cli.LogSourceFlags{IsOwner: true}
	from.Data = h.Dir()
	moments, damage, err := from.LoadStates(e, replay.Point{})
	if err != nil || damage != nil {
		return replay.Moment{}, false
	}
	return moments[0], true
}

// askStatus asks the running node as the data directory's operator.
func askStatus(e *cli.Env, h *home.Home) (wire.Status, error) {
	l, err := connect.Target{Data: h.Dir()}.Dial(events.RoleOperator)
	if err != nil {
		return wire.Status{}, err
	}
	defer l.Close()
	ctx, cancel := context.WithTimeout(e.Ctx, wire.DefaultWait)
	defer cancel()
	return l.Status(ctx)
}
