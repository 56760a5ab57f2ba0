package effects

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/events/wire"
)

// This file tells an operator what a retry will do, and what it has done.

// remedyFor returns the remedy that the command carries out for a step, or the zero value if its verdict has
// none. With Replace, the ledger decides a waiting attempt that would not change as a plain retry.
func (c *RetryCmd) remedyFor(s *backlogStep) wire.Remedy {
	return *cmp.Or(s.verdict.Remedy(wire.EffectRetry, c.Replace), s.verdict.Remedy(wire.EffectRetry, false), &wire.Remedy{})
}

// A caution is one line of the prompt.
type caution struct{ label, text string }

// printConsequences shows each caution once, with the steps to which it applies.
func (c *RetryCmd) printConsequences(p *cli.Page, open backlog) {
	if slices.ContainsFunc(open, func(s *backlogStep) bool { return !s.isCall && !c.remedyFor(s).Reopens }) {
		p.Field("note", "each is sent as its producer requested it, with the current credential, and passes the policy, approval and budget again")
	}
	p.Field("to task", c.ToTask)
	printRelying(p, open)
	var order []caution
	groups := map[caution]backlog{}
	for _, s := range open {
		for _, line := range c.listCautions(s) {
			if groups[line] == nil {
				order = append(order, line)
			}
			groups[line] = append(groups[line], s)
		}
	}
	for _, line := range order {
		p.Field(line.label, groups[line].describe(p)+": "+p.AddConnectionFlags(line.text))
	}
}

func (c *RetryCmd) listCautions(s *backlogStep) (all []caution) {
	r := c.remedyFor(s)
	if s.respelling != "" {
		all = append(all, caution{"warning", s.respelling})
	}
	if s.isCall && r.Replace {
		all = append(all, caution{"note", "nothing is sent for a call; the command will only " + words.FreesKey})
	}
	if r.Reopens {
		all = append(all, caution{"note", "nothing is sent; the command will only " + words.RemedyPurpose(r)})
	}
	if r.Version != 0 {
		all = append(all, caution{"version", fmt.Sprintf("the new attempt takes version %d of %s, if that accepts its payload", r.Version, s.operation)})
	}
	if c.ToTask != "" { // these concern the old task
		r.After = slices.DeleteFunc(slices.Clone(r.After), func(p wire.Prerequisite) bool {
			isTaskPause := p == wire.AfterResume && r.Pause != nil && r.Pause.TaskID != "" && c.ToTask != string(s.task)
			return p == wire.AfterTask || p == wire.AfterRoom || isTaskPause
		})
	}
	if first := words.Prerequisites(r); first != "" {
		all = append(all, caution{"warning", "the retry can succeed only " + first})
	}
	if r.Verb == "" && s.key == "" {
		r.Risks = []wire.Risk{wire.RiskNoBusinessKey}
	}
	for _, risk := range r.Risks {
		all = append(all, caution{"warning", words.Risk(risk)})
	}
	return all
}

// describeRetried returns what is unusual about the reply to a retry, or "".
func describeRetried(x *wire.Effect) string {
	var remarks []string
	if x.VersionKept != "" {
		remarks = append(remarks, fmt.Sprintf("the new attempt has kept version %d, because %s", x.Version, x.VersionKept))
	}
	switch {
	case x.Repeat:
		return "a later attempt already existed, so no new one was made"
	case x.ByCaller:
		return "the key is free, and the next call with it performs the action"
	case x.State == wire.StatePrepared:
		remarks = append(remarks, "the new attempt is waiting for approval; an approver can run: effectd pending")
	}
	return strings.Join(remarks, "; ")
}
