package effects

import (
	"errors"
	"slices"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// This file has an operator review the effects that rely on a step before it is requested again. One of them
// may be a refund, so no filter selects such a step.

// maxReliedOnBy is the greatest length of [wire.Effect.ReliedOnBy].
const maxReliedOnBy = 8

// readRelying describes the effects that rely on each named step, and skips the other steps that have any.
func (c *RetryCmd) readRelying(e *cli.Env, l *client.Client, b backlog) error {
	for _, s := range b.open() {
		if !slices.Contains(c.remedyFor(s).Risks, wire.RiskReliedOn) {
			continue
		}
		if !s.isRequested {
			s.skip("another effect relies on it, and may have been a refund; review each such step alone, with effectd retry --replace EFFECT")
			continue
		}
		for _, id := range s.reliedOnBy {
			text, err := describeRelying(e, l, id)
			if err != nil {
				return err
			}
			s.relying = append(s.relying, text)
		}
		switch len(s.reliedOnBy) {
		case 0:
			s.relying = []string{"an effect that was sent before log format 9, and that the ledger cannot name"}
		case maxReliedOnBy:
			s.relying = append(s.relying, "possibly more effects, because the ledger names only the first")
		}
	}
	return nil
}

func describeRelying(e *cli.Env, l *client.Client, id events.EffectID) (string, error) {
	x, err := l.Get(e.Ctx, wire.GetRequest{EffectID: id})
	if refusal, isRefusal := errors.AsType[*wire.Error](err); isRefusal && cli.ExitCodeForRefusal(refusal) == cli.ExitRefused {
		return string(id) + ", which you cannot read (" + string(refusal.Code) + ")", nil
	}
	switch {
	case err != nil:
		return "", err
	case x.Collected:
		return string(id) + ", " + words.State(&x) + ", collected; see effectd history " + string(id), nil
	}
	cost := words.Charged(&x)
	if !x.State.Terminal() {
		cost = x.MaxCost
	}
	text := string(id) + ", " + string(x.Operation)
	if len(cost) > 0 {
		text += ", " + e.Units().FormatCost(cost)
	}
	return text + ", " + words.State(&x), nil
}

func printRelying(p *cli.Page, open backlog) {
	for _, s := range open {
		for _, text := range s.relying {
			p.Field("relied on by", p.AddConnectionFlags(text)+" (step "+s.Step+")")
		}
	}
}
