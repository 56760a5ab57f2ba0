// Package sentkeys compares a service's list of keys with the log, for "confirm-place --already-sent".
//
// A key that is misread is sent a second time. A line that resembles a key but is not one therefore
// makes the whole file fail, and every line that is skipped is counted.
package sentkeys

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
)

// A Summary describes what a file means for one operation. A repeated key counts once.
type Summary struct {
	Operation events.OperationName `json:"operation"`
	Known     int                  `json:"known"` // keys that the log has
	New       int                  `json:"new"`   // keys that it does not have
	// Recorded includes the new keys, and the known keys under which something could be sent again.
	Recorded int `json:"recorded"`
	// CallKeys counts the keys that can only be the key of a call.
	CallKeys int `json:"call_keys,omitzero"`
	// Skipped counts the lines that cannot be a key of the operation, such as a heading.
	Skipped      int    `json:"skipped,omitzero"`
	FirstSkipped string `json:"first_skipped,omitzero"`
	// LacksBusinessKeys is set if the operation has business keys, but the file has fewer of them
	// than idempotency keys.
	LacksBusinessKeys bool `json:"lacks_business_keys,omitzero"`
	// KeysLapse is set if the file has only business keys, and the operation has `within`.
	KeysLapse bool `json:"keys_lapse,omitzero"`
}

// Read returns the keys in a file that must be recorded for a registered operation.
func Read(saved []byte, s *aggregate.State, o events.OperationName, at events.Instant) (home.SentKeys, Summary, error) {
	record, summary, f := home.SentKeys{Operation: o}, Summary{Operation: o}, formsOf(s, o)
	keys, err := f.readKeys(saved, &summary)
	if err != nil {
		return record, summary, err
	}
	known := s.KnownKeys(o, at)
	if err := s.Unread(); err != nil {
		return record, summary, err
	}
	calls, steps := newCallIndex(s, o, everyTenant, known), 0
	for _, k := range keys {
		if k.business == "" && hasFormat1Keys(s) {
			return record, summary, errors.New("the missing history is in log format 1, whose idempotency keys do not identify a request")
		}
		status := max(known.Idempotency[operation.KeyFingerprint(k.idempotency)], known.Business[k.business])
		if status != aggregate.KeyAbsent || calls.isKnown(k) {
			summary.Known++
		}
		if f.isOnlyCall(k) {
			summary.CallKeys++
		}
		before := len(record.IdempotencyKeys) + len(record.BusinessKeys)
		// Whatever holds a business key now, the gap may have an approved duplicate, or a release and a new send.
		if k.business != "" || status <= aggregate.KeySeen {
			k.addTo(&record)
		}
		record.IdempotencyKeys = append(record.IdempotencyKeys, calls.find(k.call, aggregate.KeyAbsent, aggregate.KeySeen)...)
		if len(record.IdempotencyKeys)+len(record.BusinessKeys) > before {
			summary.Recorded++
			if f.namesStep(k) {
				steps++
			}
		}
	}
	summary.New = len(keys) - summary.Known
	summary.LacksBusinessKeys = len(f.patterns) > 0 && len(record.BusinessKeys) < steps
	summary.KeysLapse = !slices.ContainsFunc(keys, f.namesStep) &&
		slices.ContainsFunc(f.versions, func(c *operation.Contract) bool { return c.Unique != nil && c.Unique.Within > 0 })
	// Values that lack the rest of their business keys must not pass for the keys of calls.
	if summary.CallKeys > 0 && len(known.Examples) > 0 && !slices.ContainsFunc(keys, calls.isKnown) {
		if summary.Known == 0 || len(f.patterns) > 0 {
			return record, summary, fmt.Errorf("the log knows no call whose key is in the file, so %q is probably from the wrong column; the file must "+
				"reach back before the gap, and include the key of a call of operation %s that the log has", keys[slices.IndexFunc(keys, f.isOnlyCall)].call, o)
		}
	}
	if summary.Known == 0 && len(known.Examples) > 0 && !continuesKnownStep(s, record) {
		return record, summary, fmt.Errorf("the log knows no key in the file, so it is probably the wrong column; the file must reach "+
			"back before the gap, and include a send of operation %s that the log has, such as %s", o, strings.Join(known.Examples, " or "))
	}
	return record, summary, nil
}

func (f forms) namesStep(k key) bool { return k.idempotency != "" || f.isOnlyCall(k) }

// continuesKnownStep reports whether a list has a later key of a step in the log, so it is the right column.
func continuesKnownStep(s *aggregate.State, list home.SentKeys) bool {
	return len(slices.Collect(s.StepsWithKeys(list.Operation, list.IdempotencyKeys))) > 0
}

func hasFormat1Keys(s *aggregate.State) bool {
	if gap := s.Head().Gap; gap != nil {
		return gap.OtherKeys
	}
	return s.Format() < 2
}

// readKeys returns the distinct keys in a file, of which there is at least one.
func (f forms) readKeys(saved []byte, summary *Summary) (keys []key, err error) {
	lines, err := readLines(saved)
	if err != nil {
		return nil, err
	}
	if len(lines) == 0 {
		return nil, errors.New("the file is empty; each line must have " + f.describe() +
			"; omit --already-sent only if the service has never performed this operation")
	}
	isListed := map[key]bool{}
	// Either kind of line may be a value that lacks the rest of its business key.
	var unexplained, inOtherFormat []line
	for _, l := range lines {
		k, err := f.parse(l)
		if err != nil {
			return nil, fmt.Errorf("%s %w", l, err)
		}
		if k == (key{}) {
			if summary.Skipped++; summary.Skipped == 1 {
				summary.FirstSkipped = l.String()
			}
			if len(keys) > 0 || !f.isHeading(l) {
				unexplained = append(unexplained, l)
			}
			continue
		}
		if k.business == "" && k.call == "" && f.registeredKey(l.text) == "" {
			inOtherFormat = append(inOtherFormat, l)
		}
		if !isListed[k] {
			keys, isListed[k] = append(keys, k), true
		}
	}
	if len(keys) == 0 {
		return nil, fmt.Errorf("the file has no usable key, so it is probably the wrong column: %s is not %s", lines[len(lines)-1], f.describe())
	}
	if slices.ContainsFunc(keys, func(k key) bool { return k.business != "" }) {
		unexplained = append(unexplained, inOtherFormat...)
	}
	if len(f.patterns) > 0 && len(unexplained) > 0 {
		return nil, fmt.Errorf("%s is not %s; correct or remove the line", unexplained[0], f.describe())
	}
	return keys, nil
}

func (l line) String() string { return fmt.Sprintf("line %d (%.100q)", l.number, l.text) }

func (k key) addTo(list *home.SentKeys) {
	if k.idempotency != "" {
		list.IdempotencyKeys = append(list.IdempotencyKeys, k.idempotency)
	}
	if k.business != "" {
		list.BusinessKeys = append(list.BusinessKeys, k.business)
	}
}
