package effects

import (
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file frames the timelines of `history` with the present state of their step.

// lookUpPresent returns the present view of an effect, or nil. The timeline does not depend on it.
func (c *HistoryCmd) lookUpPresent(e *cli.Env, id events.EffectID) *wire.Effect {
	r := wire.GetRequest{EffectID: id}
	if e.JSON {
		return nil
	}
	if e.Ledger != nil {
		x, err := e.Ledger.Get(e.Ctx, r)
		if err != nil {
			return nil
		}
		return &x
	}
	if c.stopped == nil {
		return nil
	}
	x, _ := c.stopped.Find(c.Tenant(), r)
	return x
}

// printAttempts prints the timeline of each attempt, between the fate of the step and its remedies.
func (c *HistoryCmd) printAttempts(e *cli.Env, attempts []events.EffectID, read func(events.EffectID) ([]wire.History, error)) error {
	last := c.lookUpPresent(e, attempts[len(attempts)-1])
	if last != nil && last.Fate != "" {
		e.PrintPage(func(p *cli.Page) {
			printFate(p, last)
			p.Line("")
		})
	}
	for i, id := range attempts {
		pages, err := read(id)
		if err != nil {
			return err
		}
		printAttemptHeading(e, attempts, i)
		if err := printHistory(e, pages); err != nil {
			return err
		}
		if i < len(attempts)-1 {
			printCurrentCost(e, id)
		}
	}
	if last == nil {
		return nil
	}
	printLaterState(e, last)
	if last.LatestAttempt != "" && last.Fate != "" { // the timeline ends with an outcome that is not the step's
		e.PrintPage(func(p *cli.Page) {
			p.Line("")
			p.Field("step now", words.Fate(last))
		})
	}
	e.PrintEffectHints(last)
	hasOtherAttempts := last.LatestAttempt != "" || last.RetryNumber > 0
	if c.Effect != "" && hasOtherAttempts && last.RunID != "" {
		printAllAttemptsHint(e, last)
	}
	return nil
}
