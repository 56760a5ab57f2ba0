package main

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/aggregate/replay"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// try judges the effects of the log by another policy.
func (c *replayCmd) try(e *env) error {
	until, err := pointOf("--until", c.Until, e.now())
	if err != nil {
		return err
	}
	text, err := home.ReadPolicy(c.Policy)
	if err != nil {
		return fmt.Errorf("policy: %w", err)
	}
	other, err := proposedPolicy(c.Policy, text, nil)
	if err != nil {
		return err
	}
	trial := replay.Try(other, until, c.part())
	m, damage, err := c.fold(e, trial.Fold)
	if err != nil {
		return err
	}
	// It may name only what the log knows.
	if _, err := proposedPolicy(c.Policy, text, m[0].State.Operations()); err != nil {
		return err
	}
	found := trial.Result(m[0])
	found.PolicySHA256, found.Damage = events.DigestBytes(text), damageOf(damage)
	e.show(found, func(p *page) { trialPage(p, found) })
	return e.damaged(damage)
}

// proposedPolicy reads a policy; with operations it must fit them.
func proposedPolicy(file string, text []byte, registered []*aggregate.Operation) (*policy.Policy, error) {
	var known []policy.Operation
	for _, o := range registered {
		known = append(known, policy.Operation{Name: o.Contract.Name, Exposes: o.Contract.Exposes, Units: o.Contract.Units})
	}
	p, err := policy.Parse(text, known)
	var faults policy.Faults
	if errors.As(err, &faults) {
		err = faults.In(file)
	}
	return p, err
}

// trialPage shows what would have been decided otherwise, and why.
func trialPage(p *page, r *wire.Retrial) {
	shown := r.Otherwise[:min(mostRows, len(r.Otherwise))]
	if len(shown) > 0 {
		p.row("EFFECT", "POSITION", "DECIDED", "OTHERWISE", "OPERATION", "RESOURCE", "NOW")
	}
	for _, o := range shown {
		x := o.Effect
		p.row(string(x.EffectID), o.Position.String(), decisionWords(o.Logged), decisionWords(o.Other), string(x.Operation), x.Resource, stateWords(x))
	}
	p.line("")
	if more := len(r.Otherwise) - len(shown); more > 0 {
		p.line(number(int64(more)) + " more: --json")
	}
	for _, f := range r.Errors {
		p.line("warning: " + aggregate.ErrorWords([]events.PolicyError{f}))
	}
	p.line(count(r.Judged, "effect", "effects") + " judged up to " + r.Position.String() + ", " + number(int64(len(r.Otherwise))) + " otherwise" + turns(r.Otherwise))
}

// decisionWords is "deny, by no-charges".
func decisionWords(v wire.Verdict) string {
	if len(v.Determining) == 0 {
		return v.Decision + ", nothing permits it"
	}
	return v.Decision + ", by " + strings.Join(v.Determining, " ")
}

// turns counts the ways in which decisions differ: ": 3 from commit to deny".
func turns(all []wire.Otherwise) string {
	counts := map[string]int{}
	var order []string
	for _, o := range all {
		turn := "from " + o.Logged.Decision + " to " + o.Other.Decision
		if counts[turn]++; counts[turn] == 1 {
			order = append(order, turn)
		}
	}
	slices.Sort(order)
	for i, turn := range order {
		order[i] = number(int64(counts[turn])) + " " + turn
	}
	if len(order) == 0 {
		return ""
	}
	return ": " + strings.Join(order, ", ")
}
