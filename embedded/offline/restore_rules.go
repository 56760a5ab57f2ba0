package offline

import (
	"cmp"
	"slices"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/rulesync"
	"github.com/effectd/effectd/events"
)

// loggedRules collects the newest rules in a log.
type loggedRules struct {
	ledger    events.LedgerID
	access    events.AccessChanged
	policy    events.PolicyChanged
	contracts map[rulesync.OperationVersion]events.OperationRegistered
	retired   []home.Retired
	keys      []events.KeyChanged
	archive   string
	segments  []events.Archived
	limits    events.Limits
	// events has the events from which the other fields were computed.
	events []events.Raw
}

// ruleEvents are the types that [loggedRules.addEvent] reads.
var ruleEvents = []events.Type{events.TypeLedgerOpened, events.TypeLimitsChanged, events.TypeAccessChanged, events.TypePolicyChanged,
	events.TypeOperationRegistered, events.TypeOperationRetired, events.TypeArchived, events.TypeKeyChanged}

// add reads an entry. It copies the events that it keeps, because they share memory with the entry.
func (l *loggedRules) add(s events.Stored) error {
	l.ledger = cmp.Or(l.ledger, s.LedgerID)
	for i := range s.Events {
		if !slices.Contains(ruleEvents, s.Events[i].Type) {
			continue
		}
		if err := l.addEvent(events.CanonicalOf(&s.Events[i])); err != nil {
			return err
		}
	}
	return nil
}

func (l *loggedRules) addEvent(encoded events.Raw) error {
	ev, err := events.OpenEvent(encoded)
	if err != nil {
		return err
	}
	l.events = append(l.events, encoded)
	switch d := ev.Data.(type) {
	case events.LedgerOpened:
		l.limits = d.Limits
	case events.LimitsChanged:
		l.limits = d.Limits
	case events.AccessChanged:
		l.access = d
	case events.PolicyChanged:
		l.policy = d
	case events.OperationRegistered:
		l.contracts[rulesync.OperationVersion{Name: ev.Operation, Number: d.Version}] = d
	case events.OperationRetired:
		l.retired = append(l.retired, home.Retired{Operation: ev.Operation, Version: d.Version})
	case events.Archived:
		l.archive, l.segments = d.Dir, append(l.segments, d)
	case events.KeyChanged:
		l.keys = append(l.keys, d)
	default:
	}
	return nil
}
