package replay

import (
	"math"
	"slices"
	"sort"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A Record is an event with its place in the log.
type Record struct {
	Position events.Position
	Format   int // the log format of the entry
	Event    *events.Event
}

// RecordOf returns an entry's event with the given index.
func RecordOf(e *events.Stored, index int) Record {
	return Record{Position: events.Position{Seq: e.Seq, Index: index}, Format: e.V, Event: &e.Events[index]}
}

// detach returns a copy that does not keep the rest of the entry in memory.
func (r Record) detach() Record {
	ev := *r.Event
	r.Event = &ev
	return r
}

// A Lookup returns the newest event of a topic between two positions, both exclusive, or nil. See [Topics].
type Lookup func(topic string, after, before events.Position) (*Record, error)

// A MemoryIndex has the events of each topic, for a caller that reads the whole log.
type MemoryIndex map[string][]Record

// Add adds the next entry.
func (m MemoryIndex) Add(e *events.Stored) {
	for i := range e.Events {
		for _, topic := range Topics(&e.Events[i]) {
			m[topic] = append(m[topic], RecordOf(e, i).detach())
		}
	}
}

// Lookup is a [Lookup].
func (m MemoryIndex) Lookup(topic string, after, before events.Position) (*Record, error) {
	all := m[topic]
	n := sort.Search(len(all), func(i int) bool { return !all[i].Position.Less(before) })
	if n == 0 || !after.Less(all[n-1].Position) {
		return nil, nil
	}
	return &all[n-1], nil
}

var endOfLog = events.Position{Seq: math.MaxInt64}

const (
	topicChanges = "changes"
	topicPolicy  = "policy"
	topicStarts  = "starts"
)

// Topics returns the names under which a [Lookup] must find an event. Routine events have none. A
// projection stores these names, so changing them requires a new version of its store.
func Topics(ev *events.Event) []string {
	if !isChange(ev) {
		return nil
	}
	if topic, _ := revisionOf(ev); topic != "" {
		return []string{topicChanges, topic}
	}
	switch d := ev.Data.(type) {
	case events.Paused:
		return []string{topicChanges, pauseTopic(ev.Tenant, wire.PauseScope{Operation: ev.Operation, TaskID: ev.TaskID, Principal: d.Principal})}
	case events.Resumed:
		return []string{topicChanges, pauseTopic(ev.Tenant, wire.PauseScope{Operation: ev.Operation, TaskID: ev.TaskID, Principal: d.Principal})}
	case events.TokenAdded: // a store lacks this topic for the entries that version 0.7.0 has applied
		return []string{topicChanges, tokenTopic(d.Token.SHA256)}
	case events.LedgerOpened:
		if !d.Standby {
			return []string{topicChanges, topicStarts}
		}
	default: // no view looks for the other changes by themselves
	}
	return []string{topicChanges}
}

// revisionOf returns the topic of an event that replaces an earlier revision, and the new revision's number.
func revisionOf(ev *events.Event) (topic string, revision int64) {
	switch d := ev.Data.(type) {
	case events.PolicyChanged:
		return topicPolicy, d.Revision
	case events.AccessChanged:
		return "users", d.Revision
	case events.LimitsChanged:
		return "limits", d.Revision
	case events.OperationRegistered:
		return operationTopic(ev.Operation), d.Version
	case events.TaskOpened:
		return "task " + string(ev.Tenant) + " " + string(ev.TaskID), 1
	case events.TaskAmended:
		return "task " + string(ev.Tenant) + " " + string(ev.TaskID), d.Revision
	default:
		return "", 0
	}
}

// TokenUser returns the user to whom the token with the given digest was issued, or "".
func (l Lookup) TokenUser(token events.Digest) (events.Actor, error) {
	found, err := l(tokenTopic(token), events.Position{}, endOfLog)
	if found == nil {
		return "", err
	}
	added, _ := found.Event.Data.(events.TokenAdded)
	return added.Token.User, err
}

// RevisionEntries returns, in order, the entries of a state that begin a leadership or revise the users, the
// policy or the limits. The index ends at entry `indexed`. The caller must itself search the entries after `covered`.
func (l Lookup) RevisionEntries(head aggregate.Head, indexed uint64) (found []uint64, covered uint64) {
	// The index omits the starts of standbys, which set limits in format 1.
	if head.Format < 2 || head.Upgraded != 0 {
		return nil, 0
	}
	covered = min(indexed, head.Seq)
	for _, d := range []events.Data{events.LedgerOpened{}, events.AccessChanged{}, events.PolicyChanged{}, events.LimitsChanged{}} {
		topics := Topics(&events.Event{Data: d})
		narrowest := topics[len(topics)-1]
		for before := (events.Position{Seq: covered + 1}); ; {
			r, err := l(narrowest, events.Position{}, before)
			if err != nil { // the index may still be incomplete
				return nil, 0
			}
			if r == nil {
				break
			}
			found, before = append(found, r.Position.Seq), r.Position
		}
	}
	slices.Sort(found)
	return slices.Compact(found), covered
}

func tokenTopic(token events.Digest) string { return "token " + string(token) }

func operationTopic(name events.OperationName) string { return "operation " + string(name) }

func pauseTopic(tenant events.Tenant, scope wire.PauseScope) string {
	return "pause " + string(tenant) + " " + scope.Describe()
}
