package replay

import (
	"errors"
	"slices"
	"time"

	"github.com/oklog/ulid/v2"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events"
)

// A Reader selects and describes the events of a log for people. It needs no state, so it can begin at
// any entry. It is not safe for concurrent use.
type Reader struct {
	Filter Filter
	Read   ReadFunc
	Lookup Lookup // optional; without it, the reader searches the log for earlier revisions
	Units  words.Units
	Diffs  bool // compare each new revision with the previous one

	scanner   revisionScanner
	last      uint64                            // the newest entry that was selected from
	tasks     map[events.EffectID]events.TaskID // of collected effects
	gaps      []events.LedgerRecovered
	taskless  int  // events whose task could not be found
	anonymous int  // changes that the filter's actor may have made
	shared    int  // changes that concern every tenant, and that the filter's tenant excludes
	isOld     bool // an entry's format records fewer changes
}

// An Item is a selected event.
type Item struct {
	Record
	Summary string
	Diff    []words.TextLine
}

// gapLookahead is the number of entries after a period in which a gap within that period is recorded.
const gapLookahead = 8

// Range returns the entries of the filter's period, in a log that ends with entry `end`. The period is
// empty if first is greater than last.
func (r *Reader) Range(end uint64) (first, last uint64, err error) {
	first, last = 1, end
	if r.Filter.Since != 0 {
		if first, err = r.Read.firstAt(r.Filter.Since, end); err != nil {
			return 0, 0, err
		}
	}
	if r.Filter.Until == 0 {
		return first, last, nil
	}
	next, err := r.Read.firstAt(r.Filter.Until, end)
	if err != nil {
		return 0, 0, err
	}
	following, _ := r.Read.between(next, min(end, next+gapLookahead)) // damage after the period does not affect it
	for i := range following {
		r.noteGaps(&following[i])
	}
	return first, next - 1, nil
}

// Select returns the events of an entry that match the filter.
func (r *Reader) Select(e *events.Stored) (items []Item) {
	r.last, r.isOld = max(r.last, e.Seq), r.isOld || e.V < 7
	r.noteGaps(e)
	if r.Diffs && r.Lookup == nil {
		r.scanner.follow(e)
	}
	for i := range e.Events {
		if ev := &e.Events[i]; r.Filter.matches(ev) && r.matchesActor(ev) && r.matchesTask(ev) {
			items = append(items, r.describe(RecordOf(e, i)))
		} else if r.Filter.Tenant != "" && r.isSharedChange(ev) {
			r.shared++
		}
	}
	return items
}

// isSharedChange reports whether only the filter's tenant excludes a change of the whole ledger.
func (r *Reader) isSharedChange(ev *events.Event) bool {
	f := r.Filter
	f.Tenant = events.SystemTenant
	return isOwnersChange(ev) && f.Task == "" && f.matches(ev) && f.matchesActor(ev)
}

// Backward calls `use` with the entries from last down to first, until it returns false. It may skip
// entries that cannot match the filter.
func (r *Reader) Backward(first, last uint64, use func(*events.Stored) bool) error {
	for last >= max(first, 1) {
		from := max(first, max(last, scanBatch)-scanBatch+1)
		if r.Filter.Changes && r.Lookup != nil {
			change, err := r.Lookup(topicChanges, events.Position{}, events.Position{Seq: last + 1})
			if err != nil || change == nil || change.Position.Seq < first {
				return err
			}
			from, last = change.Position.Seq, change.Position.Seq
		}
		entries, err := r.Read.between(from, last)
		if err != nil {
			return err
		}
		for i := range slices.Backward(entries) {
			if !use(&entries[i]) {
				return nil
			}
		}
		last = from - 1
	}
	return nil
}

// Policies returns up to `most` revisions of the policy, from the given one down. It requires a [Lookup].
func (r *Reader) Policies(newest int64, most int) (items []Item, err error) {
	if r.Lookup == nil {
		return nil, errors.New("the log has no index")
	}
	for before := endOfLog; len(items) < most; {
		found, err := r.Lookup(topicPolicy, events.Position{}, before)
		if found == nil {
			return items, err
		}
		if _, number := revisionOf(found.Event); number <= newest {
			items = append(items, r.describe(*found))
		}
		before = found.Position
	}
	return items, nil
}

func (r *Reader) matchesActor(ev *events.Event) bool {
	if r.Filter.matchesActor(ev) {
		return true
	}
	if isOwnersChange(ev) && events.AttributionOf(ev.Data).By == "" {
		r.anonymous++
	}
	return false
}

// isOwnersChange reports whether an event comes from the files or the commands of the ledger's owner.
func isOwnersChange(ev *events.Event) bool {
	switch ev.Data.(type) {
	case events.PolicyChanged, events.AccessChanged, events.LimitsChanged, events.OperationRegistered, events.OperationRetired,
		events.TokenAdded, events.TokenRemoved, events.KeyChanged:
		return true
	default:
		return false
	}
}

func (r *Reader) matchesTask(ev *events.Event) bool {
	if r.Filter.Task == "" {
		return true
	}
	if ev.TaskID != "" || ev.EffectID == "" {
		return ev.TaskID == r.Filter.Task
	}
	if r.tasks[ev.EffectID] == "" {
		r.findTasks(ev.EffectID)
	}
	if r.tasks[ev.EffectID] == "" {
		r.taskless++
	}
	return r.tasks[ev.EffectID] == r.Filter.Task
}

// findTasks looks up the task of a collected effect, whose later events do not name it. An effect's ID
// begins with the millisecond in which it was prepared.
func (r *Reader) findTasks(id events.EffectID) {
	parsed, err := ulid.Parse(string(id))
	if err != nil {
		return
	}
	created := events.InstantOf(parsed.Timestamp())
	r.tasks = map[events.EffectID]events.TaskID{}
	next, err := r.Read.firstAt(created, r.last)
	for ; err == nil && next <= r.last && r.tasks[id] == ""; next++ {
		var entries []events.Stored
		if entries, err = r.Read.between(next, next); err != nil || entries[0].Time > created.Add(time.Millisecond) {
			return
		}
		for _, ev := range entries[0].Events {
			if ev.Type == events.TypePrepared {
				r.tasks[ev.EffectID] = ev.TaskID
			}
		}
	}
}

func (r *Reader) noteGaps(e *events.Stored) {
	for i := range e.Events {
		d, _ := e.Events[i].Data.(events.LedgerRecovered)
		isAfterPeriod := r.Filter.Until != 0 && d.Since >= r.Filter.Until
		if d.HistoryMissing && !isAfterPeriod {
			r.gaps = append(r.gaps, d)
		}
	}
}

// Caveats returns the reasons why the events selected so far may not be all that happened.
func (r *Reader) Caveats() (all []string) {
	for _, gap := range r.gaps {
		all = append(all, "the ledger was recovered with a gap in its history, so events after position "+gap.LastGood.String()+" may be missing")
	}
	if r.taskless > 0 {
		all = append(all, "the task of "+words.Count(r.taskless, "event", "events")+" of collected effects could not be read, so some may be missing")
	}
	if r.anonymous > 0 {
		all = append(all, "the log does not record who made "+words.Count(r.anonymous, "change", "changes")+" to rules, users, tokens or keys, "+
			"so a filter by actor omits them")
	}
	if r.shared > 0 {
		all = append(all, "a filter by tenant omits "+words.Count(r.shared, "change", "changes")+" to rules, users, tokens or keys, which belong to the whole ledger")
	}
	if r.isOld && r.Filter.needsFormat7() {
		all = append(all, "entries before log format 7 do not record stops, shredded payloads, or who changed the rules")
	}
	return all
}
