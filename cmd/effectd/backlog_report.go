package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/events"
)

// A backlogResult is the output of `retry` and `dismiss`.
type backlogResult struct {
	Count   int64          `json:"count"` // what was retried or dismissed
	Amounts events.Amounts `json:"amounts,omitempty"`
	Skipped backlog        `json:"skipped"`
	// Unconfirmed counts the steps that got no reply, or were not requested after that.
	Unconfirmed int `json:"unconfirmed,omitzero"`
}

func (b backlog) describe(p *page) string {
	if sum := b.sum(); len(sum) > 0 {
		return formatCount(len(b), "step", "steps") + " for " + p.cost(sum)
	}
	return formatCount(len(b), "step", "steps")
}

// printNames names the first steps.
func (b backlog) printNames(p *page, whereTheRestIs string) {
	for _, s := range b[:min(len(b), maxRowsShown)] {
		p.row("", string(s.EffectID), strings.Trim(string(s.RunID)+"/"+s.Step, "/"))
	}
	if len(b) > maxRowsShown {
		p.row("", fmt.Sprintf("and %d more; %s", len(b)-maxRowsShown, whereTheRestIs))
	}
}

func (b backlog) printSkipped(e *env, p *page, label string) {
	why := func(s *backlogStep) string { return e.restateRefusal(s.Error) + " (" + string(s.Error.Code) + ")" }
	b.skipped().eachGroup(why, func(text string, group backlog) {
		p.field(label, group.describe(p)+": "+text)
		group.printNames(p, "--json lists them all")
	})
}

// confirm shows what a command would do with the backlog, and asks.
func (b backlog) confirm(e *env, yes bool, question, consequence string) error {
	open := b.open()
	if len(open) == 0 {
		return nil
	}
	return e.requireConsent(yes, question, func(p *page) {
		p.field("selected", open.describe(p))
		kind := func(s *backlogStep) string {
			return strings.TrimSpace(string(s.operation) + " " + string(s.concern.Cause))
		}
		open.eachGroup(kind, func(name string, group backlog) { p.row("", name, group.describe(p)) })
		for _, s := range open {
			if d := s.dismissal; d != nil {
				p.field("warning", fmt.Sprintf("%s was dismissed by %s: %s", s.EffectID, d.By, d.Reason))
			}
		}
		p.field("note", consequence)
		if !yes { // the result names them too
			b.printSkipped(e, p, "skips")
		}
	})
}

// report prints the result of [backlog.apply], which returned err. It fails if a requested step is
// skipped, or if every step is.
func (b backlog) report(e *env, label string, err error) error {
	done := b.done()
	r := backlogResult{Count: int64(len(done)), Amounts: done.sum(), Skipped: b.skipped(), Unconfirmed: len(b.open())}
	e.show(r, func(p *page) {
		p.field(label, done.describe(p))
		b.printSkipped(e, p, "skipped")
		if r.Unconfirmed > 0 {
			p.field("unconfirmed", b.open().describe(p))
		}
	})
	switch {
	case err != nil:
		return clierr.Hint(err, "once the cause is fixed, run the same command again; it never performs an action twice")
	case len(r.Skipped) > 0:
		e.note("  → to see what to do about a skipped step, run: effectd get EFFECT")
		if len(done) == 0 || slices.ContainsFunc(r.Skipped, func(s *backlogStep) bool { return s.isRequested }) {
			return exitRefused
		}
	}
	return nil
}
