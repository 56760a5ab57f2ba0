package cli

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate/replay"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/duration"
)

// An EventQuery adds the choice of an effect or a run, and bounds that are positions, to a filter.
type EventQuery struct {
	replay.Filter
	Choice      *EffectChoice
	First, Last events.Position // both inclusive
}

var noLastPosition = events.Position{Seq: math.MaxUint64}

// HasEnd reports whether the query ends at a time or a position.
func (q *EventQuery) HasEnd() bool { return q.Until != 0 || q.Last != noLastPosition }

// HasPeriod reports whether the query has any bound.
func (q *EventQuery) HasPeriod() bool { return q.HasEnd() || q.Since != 0 || !q.First.IsZero() }

// IsInPeriod reports whether an event is within the bounds.
func (q *EventQuery) IsInPeriod(at events.Position, recorded events.Instant) bool {
	isOutside := at.Less(q.First) || q.Last.Less(at) || recorded < q.Since || q.Until != 0 && recorded >= q.Until
	return !isOutside
}

// CheckStart fails if a period starts at an entry that the log does not have.
func CheckStart(firstEntry, lastEntry uint64) error {
	if firstEntry <= lastEntry {
		return nil
	}
	return clierr.Hint(fmt.Errorf("the period starts at entry %d, which does not exist, because the log ends at entry %d", firstEntry, lastEntry),
		"give an earlier position, or write a date with hyphens, such as 2026-01-31")
}

// CheckBounds fails if the query starts or ends at an entry that the log does not have.
func (q *EventQuery) CheckBounds(lastEntry uint64) error {
	if q.Last != noLastPosition && q.Last.Seq > lastEntry {
		return fmt.Errorf("--until: entry %d does not exist, because the log ends at entry %d", q.Last.Seq, lastEntry)
	}
	return CheckStart(q.First.Seq, lastEntry)
}

// Select returns the entry's events that match. The reader must have the query's filter.
func (q *EventQuery) Select(reader *replay.Reader, entry *events.Stored) []replay.Item {
	return slices.DeleteFunc(reader.Select(entry), func(item replay.Item) bool {
		return !q.Choice.Matches(item.Event) || !q.IsInPeriod(item.Position, item.Event.Time)
	})
}

// needs reports whether an entry may matter to the query's result, or to a caveat about it.
func (q *EventQuery) needs(entry *events.Stored) (isNeeded bool) {
	for i := range entry.Events {
		ev := &entry.Events[i]
		if q.Choice.Matches(ev) || ev.Type == events.TypeLedgerRecovered {
			isNeeded = true
		}
	}
	return isNeeded
}

func (q *EventQuery) setStart(e *Env, text string, zone *time.Location) (err error) {
	if at, isPosition := parsePositionBound(text); isPosition {
		q.First = at
		return nil
	}
	q.Since, err = e.parseBound("since", text, zone)
	return err
}

func (q *EventQuery) setEnd(e *Env, text string, zone *time.Location) (err error) {
	at, isPosition := parsePositionBound(text)
	if !isPosition {
		q.Until, err = e.parseBound("until", text, zone)
		return err
	}
	if !strings.Contains(text, ".") {
		at.Index = math.MaxInt32 // the whole entry
	}
	q.Last = at
	return nil
}

// parsePositionBound leaves "0" to mean a duration, as it has always done in these flags.
func parsePositionBound(text string) (events.Position, bool) {
	if _, err := duration.Parse(text); err == nil {
		return events.Position{}, false
	}
	at, err := events.ParsePosition(text)
	return at, err == nil
}

// parseBound returns zero if text is empty.
func (e *Env) parseBound(flag, text string, zone *time.Location) (events.Instant, error) {
	e.WarnAboutMinutes(flag, text)
	exact, err := ParsePastTime(flag, text, e.Now(), zone)
	if err != nil {
		// This error also names positions.
		if _, pointErr := ParseReplayPoint("--"+flag, text, e.Now()); pointErr != nil {
			return 0, pointErr
		}
	}
	if err != nil || exact == "" {
		return 0, err
	}
	return events.ParseTime(exact)
}

func (q *EventQuery) checkNotEmpty() error {
	switch {
	case q.Until != 0 && q.Until <= q.Since:
		return clierr.Usage("the period is empty, because it does not include the time in --until", "for one whole day, give --until the next day")
	case q.Last.Less(q.First):
		return clierr.Usage("the period is empty, because it ends before position "+q.First.String(), "give --until a later position")
	}
	return nil
}
