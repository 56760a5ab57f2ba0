package replay

import (
	"fmt"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
)

// Moment is the ledger's state at a [Point] in the log. It must not be modified.
type Moment struct {
	State *aggregate.State
	// Time is the ledger time of this snapshot. If the [Point] was specified as a time, this field
	// holds that time. Otherwise, it holds the time of the last entry that was folded.
	Time events.Instant

	uncompared *recordList
	origin     *origin // nil if the fold started at the first entry
	pages      *pageCache
}

// Position returns the position of the last event folded.
func (m Moment) Position() events.Position { return m.State.Head().Last }

// Fold replays a log from the first entry or a [Checkpoint], and captures the state at each requested [Point].
type Fold struct {
	state     *aggregate.State
	time      events.Instant // time of the last folded event
	points    []Point
	moments   []Moment // one per point; State is nil until the point is reached
	remaining int
	// uncompared has the folded events for which [isUncompared] is true.
	uncompared *recordList
	origin     *origin
	kept       keptEffects
	// Relieve, if not nil, is called after every entry to evict finished records from the state and
	// clear the state's set of touched records. If Relieve is nil, all records stay in memory.
	Relieve func(*aggregate.State) error
	onEvent func(*aggregate.State, *events.Event) // called after each event is folded
}

// New returns a Fold that captures the state at each of the given points. If there are no points,
// [Fold.Done] returns true immediately.
func New(points ...Point) *Fold {
	f := &Fold{state: aggregate.New(), points: points, moments: make([]Moment, len(points)), remaining: len(points)}
	for i, p := range points {
		if p.kind == pointAtPosition && p.seq == 0 {
			f.captureMoment(i)
		}
	}
	return f
}

// Done reports whether every point has been reached, so that no more entries are needed.
func (f *Fold) Done() bool { return f.remaining == 0 }

// Entry applies the events of the next log entry, and stops early once every point has been
// reached. It returns an error if the entry is out of sequence, or if a point refers to an event
// index that the entry does not have.
func (f *Fold) Entry(e *events.Stored) error {
	if err := aggregate.Follows(f.state, e); err != nil {
		return err
	}
	for n := 0; ; n++ {
		if n == len(e.Events) {
			f.state.Seal(e.Seq, e.SHA256, e.Time)
		}
		for i, p := range f.points {
			if m, reached := p.countEventsBefore(e); reached && m == n && f.moments[i].State == nil {
				f.captureMoment(i)
			}
		}
		if f.Done() {
			return f.state.Unread()
		}
		if n == len(e.Events) {
			if err := f.checkPointsInRange(e); err != nil {
				return err
			}
			return f.finishEntry()
		}
		f.time = e.Time
		f.kept.add(f.state, &e.Events[n])
		f.state.ApplyEvent(e, n)
		f.origin.addStep(f.state, &e.Events[n])
		if isUncompared(&e.Events[n]) {
			f.uncompared = &recordList{RecordOf(e, n).detach(), f.uncompared}
		}
		if f.onEvent != nil {
			f.onEvent(f.state, &e.Events[n])
		}
	}
}

func (f *Fold) finishEntry() error {
	f.origin.addChanges(f.state)
	if f.Relieve != nil {
		if err := f.Relieve(f.state); err != nil {
			return err
		}
	}
	f.state.ClearTouched()
	return f.state.Unread()
}

// checkPointsInRange fails if a point refers to an event beyond the end of e.
func (f *Fold) checkPointsInRange(e *events.Stored) error {
	for i, p := range f.points {
		if _, reached := p.countEventsBefore(e); reached && f.moments[i].State == nil {
			return &BeyondError{fmt.Sprintf("position %s does not exist, because entry %d ends with event %d.%d", p, e.Seq, e.Seq, len(e.Events)-1)}
		}
	}
	return nil
}

// BeyondError is returned for a [Point] that is beyond the end of an entry or of the log.
type BeyondError struct{ text string }

func (b *BeyondError) Error() string { return b.text }

func (f *Fold) captureMoment(i int) {
	f.origin.addChanges(f.state)
	m := Moment{State: f.state.Branch(), Time: f.time, uncompared: f.uncompared, origin: f.origin, pages: &pageCache{kept: f.kept}}
	if p := f.points[i]; p.kind == pointAtTime {
		m.Time = p.at
	}
	f.moments[i] = m
	f.remaining--
}

// Moments returns the captured states, in the order in which the points were passed to [New]. Call
// Moments at the end of the log or when [Fold.Done] is true. It returns a *[BeyondError] if a
// position was not reached.
func (f *Fold) Moments() ([]Moment, error) {
	for i, p := range f.points {
		if f.moments[i].State == nil && p.kind == pointAtPosition {
			return nil, &BeyondError{fmt.Sprintf("position %s does not exist, because the log ends at %s", p, f.state.Head().Last)}
		}
	}
	return f.Cut(), nil
}

// Cut is like [Fold.Moments] for a damaged log that cannot be read to its end. For each point that
// was not reached, it returns the last state before the damage.
func (f *Fold) Cut() []Moment {
	for i := range f.points {
		if f.moments[i].State == nil {
			f.captureMoment(i)
		}
	}
	return f.moments
}
