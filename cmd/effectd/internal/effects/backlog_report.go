package effects

import (
	"fmt"
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/view"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
)

// A BacklogResult is the output of `retry` and `dismiss`.
type BacklogResult struct {
	Count   int64          `json:"count"` // what was retried or dismissed
	Amounts events.Amounts `json:"amounts,omitempty"`
	Skipped backlog        `json:"skipped"`
	// Reopened counts the steps that got no new attempt, and that their producers can now replace.
	Reopened int `json:"reopened,omitzero"`
	// Unconfirmed counts the steps that got no reply, or were not requested after that.
	Unconfirmed int `json:"unconfirmed,omitzero"`
}

func (b backlog) describe(p *cli.Page) string { return view.DescribeSteps(p, len(b), b.sum()) }

func (b backlog) names() (names []view.StepName) {
	for _, s := range b {
		names = append(names, view.StepName{EffectID: s.EffectID, RunID: s.RunID, Step: s.Step})
	}
	return names
}

func (b backlog) printSkipped(e *cli.Env, p *cli.Page, label string) {
	why := func(s *backlogStep) string { return e.RestateRefusal(s.Error) + " (" + string(s.Error.Code) + ")" }
	b.skipped().eachGroup(why, func(text string, group backlog) {
		p.Field(label, group.describe(p)+": "+p.AddConnectionFlags(text))
		view.PrintStepNames(p, group.names(), "--json lists them all")
	})
}

// confirm shows what a command would do with the backlog, and asks.
func (b backlog) confirm(e *cli.Env, yes bool, question string, printConsequences func(*cli.Page)) error {
	open := b.open()
	if len(open) == 0 {
		return nil
	}
	return e.RequireConsent(yes, question, func(p *cli.Page) {
		p.Field("selected", open.describe(p))
		kind := func(s *backlogStep) string {
			return strings.TrimSpace(string(s.operation) + " " + string(s.concern.Cause))
		}
		open.eachGroup(kind, func(name string, group backlog) { p.Row("", name, group.describe(p)) })
		for _, s := range open {
			if d := s.dismissal; d != nil {
				p.Field("warning", fmt.Sprintf("%s was dismissed by %s: %s", s.EffectID, d.By, d.Reason))
			}
		}
		printConsequences(p)
		if !yes { // the result names them too
			b.printSkipped(e, p, "skips")
		}
	})
}

// report prints the result of [backlog.apply], which returned err. It fails if a requested step is
// skipped, or if every step is.
func (b backlog) report(e *cli.Env, label string, err error) error {
	done := b.done().where(func(s *backlogStep) bool { return !s.isReopened })
	reopened := b.where(func(s *backlogStep) bool { return s.isReopened })
	r := BacklogResult{Count: int64(len(done)), Amounts: done.sum(), Reopened: len(reopened), Skipped: b.skipped(), Unconfirmed: len(b.open())}
	e.Show(r, func(p *cli.Page) {
		p.Field(label, done.describe(p))
		if len(reopened) > 0 {
			p.Field("reopened", reopened.describe(p)+": "+words.Reopened)
		}
		b.printSkipped(e, p, "skipped")
		if r.Unconfirmed > 0 {
			p.Field("unconfirmed", b.open().describe(p))
		}
	})
	switch {
	case err != nil:
		return clierr.Hint(err, "once the cause is fixed, run the same command again; it never performs an action twice")
	case len(r.Skipped) > 0:
		e.Note("  → to see what to do about a skipped step, run: %s", hint.New("get", "EFFECT"))
		if len(b.done()) == 0 || slices.ContainsFunc(r.Skipped, func(s *backlogStep) bool { return s.isRequested }) {
			return cli.ExitRefused
		}
	}
	return nil
}
