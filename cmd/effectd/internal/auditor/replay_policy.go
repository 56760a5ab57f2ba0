package auditor

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/aggregate/replay"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// replayPolicy re-evaluates the effects in the log under the policy given by `--policy`, and lists
// those that would have been decided differently.
func (c *ReplayCmd) replayPolicy(e *cli.Env, choice *cli.EffectChoice, until replay.Point) error {
	if choice.IsRun() {
		return clierr.Usage("--policy cannot be limited to a run", "add --step, or select a task with --task")
	}
	text, err := home.ReadPolicy(c.Policy)
	if err != nil {
		return fmt.Errorf("read policy: %w", err)
	}
	other, err := parseProposedPolicy(c.Policy, text, nil)
	if err != nil {
		return err
	}
	part, err := c.findTrialScope(e, choice, until)
	if err != nil {
		return err
	}
	trial := replay.Try(other, until, part)
	m, damage, err := c.FoldLog(e, trial.Fold, func(*events.Stored) {})
	if err != nil {
		return err
	}
	// The policy may refer only to operations that are registered in the log.
	if _, err := parseProposedPolicy(c.Policy, text, m[0].State.Operations()); err != nil {
		return err
	}
	found := trial.Result(m[0])
	found.PolicySHA256, found.Damage = events.DigestBytes(text), toWireDamage(damage)
	e.Show(found, func(p *cli.Page) { printPolicyReplay(p, found) })
	return e.ReportDamage(damage)
}

// findTrialScope replays the log only if that is needed to find the ID of the chosen effect.
func (c *ReplayCmd) findTrialScope(e *cli.Env, choice *cli.EffectChoice, until replay.Point) (replay.Part, error) {
	part := c.replayScope()
	if choice.RunID == "" && !choice.IsIndirect() {
		part.Effect = events.EffectID(choice.Effect)
		return part, nil
	}
	moments, damage, err := c.LoadStates(e, until)
	if err != nil {
		return part, err
	}
	parts, err := choice.Narrow(part, moments[0])
	if err != nil {
		return part, blameDamage(damage, err)
	}
	if len(parts) > 1 {
		e.Note("note: this evaluates only the latest of the step's %d attempts, effect %s", len(parts), parts[0].Effect)
	}
	return parts[0], nil
}

// parseProposedPolicy parses a policy. If any operations are registered, it also validates the
// policy against them.
func parseProposedPolicy(file string, text []byte, registered []*aggregate.Operation) (*policy.Policy, error) {
	var known []policy.Operation
	for _, o := range registered {
		known = append(known, policy.Operation{Name: o.Contract.Name, Exposes: o.Contract.Exposes, Units: o.Contract.Units})
	}
	p, err := policy.Parse(text, known)
	if err == nil {
		err = p.CheckQuorums()
	}
	if faults, ok := errors.AsType[policy.Faults](err); ok {
		err = faults.In(file)
	}
	return p, err
}

// printPolicyReplay prints the effects that the proposed policy would decide differently, along
// with the rules that determined each decision.
func printPolicyReplay(p *cli.Page, r *wire.Retrial) {
	shown := r.Otherwise[:min(maxRows, len(r.Otherwise))]
	if len(shown) > 0 {
		p.Row("EFFECT", "POSITION", "DECIDED", "WOULD DECIDE", "OPERATION", "RESOURCE", "NOW")
	}
	for _, o := range shown {
		x := o.Effect
		p.Row(string(x.EffectID), o.Position.String(), describeDecision(o.Logged), describeDecision(o.Other), string(x.Operation), x.Resource, words.State(x))
	}
	p.Line("")
	if more := len(r.Otherwise) - len(shown); more > 0 {
		p.Line(words.Number(int64(more)) + " more effects are not shown; use --json to see all of them")
	}
	for _, f := range r.Errors {
		p.Line("warning: " + aggregate.ErrorWords([]events.PolicyError{f}))
	}
	p.Line(words.Count(r.Judged, "effect", "effects") + " evaluated up to " + r.Position.String() + ", " + words.Number(int64(len(r.Otherwise))) + " decided differently" + summarizeChanges(r.Otherwise))
}

// describeDecision formats a decision together with the IDs of the policies that determined it, for
// example "deny, by no-charges".
func describeDecision(v wire.Verdict) string {
	if len(v.Quorums) > 0 {
		v.Decision += " (" + aggregate.QuorumWords(v.Quorums) + ")"
	}
	if len(v.Determining) == 0 {
		return v.Decision + ", because no policy permits it"
	}
	return v.Decision + ", by " + strings.Join(v.Determining, " ")
}

// summarizeChanges returns a suffix for the summary line that gives the number of changed decisions
// of each kind, for example ": 3 from commit to deny".
func summarizeChanges(all []wire.Otherwise) string {
	counts := map[string]int{}
	for _, o := range all {
		change := "from " + o.Logged.Decision + " to " + o.Other.Decision
		if o.Logged.Decision == o.Other.Decision {
			change = "with different required approvals"
		}
		counts[change]++
	}
	order := slices.Sorted(maps.Keys(counts))
	for i, change := range order {
		order[i] = words.Number(int64(counts[change])) + " " + change
	}
	if len(order) == 0 {
		return ""
	}
	return ": " + strings.Join(order, ", ")
}
