package effects

import (
	"slices"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A timeline has the attempts that `history` shows, whether they come from a node or from a log.
type timeline struct {
	query    *cli.EventQuery
	attempts []events.EffectID
	read     func(events.EffectID) ([]wire.History, error)
	// lookUp returns the present view of an effect, or nil. The events do not depend on it.
	lookUp func(events.EffectID) *wire.Effect
	// hasRemedies is false for a copy, which may be out of date, and for another tenant than the
	// user's.
	hasRemedies bool
}

// present returns nil if the output has no place for the present state.
func (t *timeline) present(e *cli.Env, id events.EffectID) *wire.Effect {
	if e.JSON || t.query.HasEnd() {
		return nil
	}
	return t.lookUp(id)
}

// print prints the events of each attempt, between the fate of the step and its remedies.
func (t *timeline) print(e *cli.Env) error {
	last := t.present(e, t.attempts[len(t.attempts)-1])
	if last != nil {
		e.PrintPage(func(p *cli.Page) {
			printFate(p, last)
			p.Line("")
		})
	}
	if err := t.printAttempts(e); err != nil {
		return err
	}
	if last == nil {
		return nil
	}
	printLaterState(e, last)
	if last.LatestAttempt != "" { // the timeline ends with an outcome that is not the step's
		e.PrintPage(func(p *cli.Page) {
			p.Line("")
			p.Field("step now", words.Fate(last))
		})
	}
	if !t.hasRemedies {
		return nil
	}
	if hasLaterEvidence(last) {
		printAlarmHints(e, last)
	}
	e.PrintEffectHints(last)
	hasOtherAttempts := last.LatestAttempt != "" || last.RetryNumber > 0
	if t.query.Choice.Effect != "" && hasOtherAttempts && last.RunID != "" {
		printAllAttemptsHint(e, last)
	}
	return nil
}

func (t *timeline) printAttempts(e *cli.Env) error {
	isEmpty := true
	for i, id := range t.attempts {
		pages, err := t.readPeriod(id)
		if err != nil {
			return err
		}
		if len(pages) == 0 {
			continue
		}
		isEmpty = false
		printAttemptHeading(e, t.attempts, i)
		if err := printHistory(e, pages); err != nil {
			return err
		}
		if i < len(t.attempts)-1 {
			t.printEarlierAttemptsState(e, id)
		}
	}
	if isEmpty {
		e.Note("The effect has no event in this period.")
		return nil
	}
	noteQueueTime(e)
	return nil
}

func (t *timeline) printEarlierAttemptsState(e *cli.Env, id events.EffectID) {
	x := t.present(e, id)
	if x == nil || !hasLaterEvidence(x) {
		return
	}
	printLaterState(e, x)
	if t.hasRemedies {
		printAlarmHints(e, x)
		e.PrintRemedies(x)
	}
}

// readPeriod returns the pages that have events in the query's period, without their other events.
func (t *timeline) readPeriod(id events.EffectID) ([]wire.History, error) {
	pages, err := t.read(id)
	if err != nil || !t.query.HasPeriod() {
		return pages, err
	}
	for i := range pages {
		if err := cli.CheckStart(t.query.First.Seq, pages[i].Position.Seq); err != nil {
			return nil, err
		}
		pages[i].Items = slices.DeleteFunc(pages[i].Items, func(item wire.HistoryItem) bool {
			ev, err := item.Open()
			return err == nil && !t.query.IsInPeriod(item.Position, ev.Time) // printing reports the error
		})
	}
	return slices.DeleteFunc(pages, func(page wire.History) bool { return len(page.Items) == 0 }), nil
}
