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

// A Summary describes what a file means for one operation. A repeated key counts once, and so does
// a key with several readings.
type Summary struct {
	Operation events.OperationName `json:"operation"`
	Known     int                  `json:"known"` // keys that the log has
	New       int                  `json:"new"`   // keys that it does not have
	// Recorded includes the new keys, and the known keys under which something could be sent again.
	Recorded int `json:"recorded"`
	// Ambiguous counts the recorded keys that have several readings, such as "a/b/c" for "a%2fb/c".
	Ambiguous int `json:"ambiguous,omitzero"`
	// CallKeys counts the keys that can only be the key of a call.
	CallKeys int `json:"call_keys,omitzero"`
	// Skipped counts the lines that cannot be a key of the operation, such as a heading.
	Skipped      int    `json:"skipped,omitzero"`
	FirstSkipped string `json:"first_skipped,omitzero"`
	// LacksBusinessKeys is set if the operation has business keys, but the file has fewer of them
	// than idempotency keys.
	LacksBusinessKeys bool `json:"lacks_business_keys,omitzero"`
	// LacksIdempotencyKeys is set if the file has only business keys.
	LacksIdempotencyKeys bool `json:"lacks_idempotency_keys,omitzero"`
	// KeysLapse is set if the file has only business keys, and the operation has `within`.
	KeysLapse bool `json:"keys_lapse,omitzero"`
}

// Read returns the keys in a file that must be recorded for a registered operation, whose keys in s are `logged`.
func Read(saved []byte, s *aggregate.State, o events.OperationName, logged *aggregate.OperationKeys) (home.SentKeys, Summary, error) {
	record, summary, f, known := home.SentKeys{Operation: o}, Summary{Operation: o}, formsOf(s, o, logged), logged.KnownKeys
	keys, err := f.readKeys(saved, &summary)
	if err != nil {
		return record, summary, err
	}
	calls, steps, actions := newCallIndex(s, o, everyTenant, known), 0, 0
	for _, k := range keys {
		if k.business == "" && hasFormat1Keys(s) {
			return record, summary, errors.New("the missing history is in log format 1, whose idempotency keys do not identify a request")
		}
		status := known.Idempotency[operation.KeyFingerprint(k.idempotency)]
		for _, reading := range k.businessKeys {
			status = max(status, known.Business[reading])
		}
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
		record.IdempotencyKeys = append(record.IdempotencyKeys, calls.find(k.calls, aggregate.KeyAbsent, aggregate.KeySeen)...)
		if len(record.IdempotencyKeys)+len(record.BusinessKeys) > before {
			summary.Recorded++
			if f.namesStep(k) {
				steps++
			}
			if k.business != "" {
				actions += k.copies
			}
			if k.otherReadings() > 0 {
				summary.Ambiguous++
			}
		}
	}
	record.IdempotencyKeys, record.BusinessKeys = distinct(record.IdempotencyKeys), distinct(record.BusinessKeys)
	summary.New = len(keys) - summary.Known
	summary.LacksBusinessKeys = len(f.templates) > 0 && actions < steps
	summary.LacksIdempotencyKeys = !slices.ContainsFunc(keys, f.namesStep)
	summary.KeysLapse = summary.LacksIdempotencyKeys &&
		slices.ContainsFunc(f.versions, func(c *operation.Contract) bool { return c.Unique != nil && c.Unique.Within > 0 })
	// Values that lack the rest of their business keys must not pass for the keys of calls.
	if summary.CallKeys > 0 && len(known.Examples) > 0 && !slices.ContainsFunc(keys, calls.isKnown) {
		if summary.Known == 0 || len(f.templates) > 0 {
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

func (f forms) namesStep(k listedKey) bool { return k.idempotency != "" || f.isOnlyCall(k) }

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
func (f forms) readKeys(saved []byte, summary *Summary) (keys []listedKey, err error) {
	lines, err := readLines(saved)
	if err != nil {
		return nil, err
	}
	if len(lines) == 0 {
		return nil, errors.New("the file is empty; each line must have " + f.describe() +
			"; omit --already-sent only if the service has never performed this operation")
	}
	indexes, readings := map[key]int{}, 0
	// Either kind of line may be a value that lacks the rest of its business key.
	var unexplained, inOtherFormat []line
	for _, l := range lines {
		k, err := f.parse(l)
		if err != nil {
			return nil, fmt.Errorf("%s %w", l, err)
		}
		if k == (key{}) {
			summary.Skipped++
			if summary.Skipped == 1 {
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
		if i, isListed := indexes[k]; isListed {
			keys[i].copies++
			continue
		}
		listed, err := f.withReadings(k)
		if err != nil {
			return nil, fmt.Errorf("%s %w", l, err)
		}
		readings += listed.otherReadings()
		if readings > maxFileReadings {
			return nil, fmt.Errorf("the lines up to %s have so many separators that they could be more than %d different keys; "+
				"list the idempotency keys instead, or divide the file while the producers are stopped", l, maxFileReadings)
		}
		if len(keys) > 0 || !f.isHeading(l) {
			listed.copies = 1
		}
		keys, indexes[k] = append(keys, listed), len(keys)
	}
	if len(keys) == 0 {
		return nil, fmt.Errorf("the file has no usable key, so it is probably the wrong column: %s is not %s", lines[len(lines)-1], f.describe())
	}
	if slices.ContainsFunc(keys, func(k listedKey) bool { return k.business != "" }) {
		unexplained = append(unexplained, inOtherFormat...)
	}
	if len(f.templates) > 0 && len(unexplained) > 0 {
		return nil, fmt.Errorf("%s is not %s; correct or remove the line", unexplained[0], f.describe())
	}
	return keys, nil
}

func (l line) String() string { return fmt.Sprintf("line %d (%.100q)", l.number, l.text) }

func (k listedKey) addTo(list *home.SentKeys) {
	if k.idempotency != "" {
		list.IdempotencyKeys = append(list.IdempotencyKeys, k.idempotency)
	}
	list.BusinessKeys = append(list.BusinessKeys, k.businessKeys...)
}
