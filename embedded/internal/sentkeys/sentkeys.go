// Package sentkeys compares a service's list of keys with the log, for "confirm-place --already-sent".
//
// A key that is misread is sent a second time. A line that resembles a key but is not one therefore
// makes the whole file fail, and every line that is skipped is counted.
package sentkeys

import (
	"errors"
	"fmt"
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
	// Skipped counts the lines that cannot be a key of the operation, such as a heading.
	Skipped      int    `json:"skipped,omitzero"`
	FirstSkipped string `json:"first_skipped,omitzero"`
	// LacksBusinessKeys is set if the operation has business keys, but the file has idempotency keys.
	LacksBusinessKeys bool `json:"lacks_business_keys,omitzero"`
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
	for _, k := range keys {
		if k.business == "" && hasFormat1Keys(s) {
			return record, summary, errors.New("the missing history is in log format 1, whose idempotency keys do not identify a request")
		}
		status := max(known.Idempotency[operation.KeyFingerprint(k.idempotency)], known.Business[k.business])
		if status != aggregate.KeyAbsent {
			summary.Known++
		}
		if status <= aggregate.KeySeen {
			summary.Recorded++
			k.addTo(&record)
		}
	}
	summary.New = len(keys) - summary.Known
	summary.LacksBusinessKeys = len(f.patterns) > 0 && len(record.BusinessKeys) < len(record.IdempotencyKeys)
	if summary.Known == 0 && len(known.Examples) > 0 {
		return record, summary, fmt.Errorf("the log knows no key in the file, so it is probably the wrong column; the file must reach "+
			"back before the gap, and include a send of operation %s that the log has, such as %s", o, strings.Join(known.Examples, " or "))
	}
	return record, summary, nil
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
		return nil, errors.New("the file is empty; each line must have " + f.describe())
	}
	isListed, hasBusinessKeys := map[key]bool{}, false
	for _, l := range lines {
		k, err := f.parse(l)
		switch isKey := k != (key{}); {
		case err != nil:
			return nil, fmt.Errorf("%s %w", l, err)
		case !isKey && hasBusinessKeys: // it may be a value that lacks the rest of its key
			return nil, fmt.Errorf("%s is not %s; correct or remove the line", l, f.describe())
		case !isKey: // a heading, or the idempotency key of another client of the service
			if summary.Skipped++; summary.Skipped == 1 {
				summary.FirstSkipped = l.String()
			}
		case !isListed[k]:
			keys, isListed[k], hasBusinessKeys = append(keys, k), true, hasBusinessKeys || k.business != ""
		}
	}
	if len(keys) == 0 {
		return nil, fmt.Errorf("the file has no usable key, so it is probably the wrong column: %s is not %s", lines[len(lines)-1], f.describe())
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

// Removal returns the change that removes keys. It fails unless the log has each as already sent.
func Removal(texts []string, s *aggregate.State, o events.OperationName, at events.Instant) (home.SentKeys, error) {
	removal, known, f := home.SentKeys{Operation: o, Remove: true}, s.KnownKeys(o, at), formsOf(s, o)
	for _, text := range texts {
		k := key{business: operation.NormalizeKey(text)}
		k.idempotency = f.idempotencyKey(k.business)
		if max(known.Idempotency[operation.KeyFingerprint(k.idempotency)], known.Business[k.business]) != aggregate.KeyRecorded {
			return removal, fmt.Errorf("the log does not have the key %q of operation %s as already sent", text, o)
		}
		k.addTo(&removal)
	}
	return removal, s.Unread()
}
