package sentkeys

import (
	"fmt"
	"slices"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
)

// Two lines can share a reading. The log has no lines, but a line was listed if all its readings are recorded.

// A listing is the recorded keys of one kind.
type listing struct {
	read       func(text string) ([]string, error)
	isRecorded func(key string) bool
	// nearLines returns at least the recorded lines that have one of the given readings.
	nearLines func(keys []string) []string
}

func (f forms) businessListing(known aggregate.KnownKeys, only events.Tenant) listing {
	byPlainText := map[string][]string{}
	for key := range known.RecordedFor {
		plain := withoutEscapes(key)
		byPlainText[plain] = append(byPlainText[plain], key)
	}
	return listing{
		read: func(text string) ([]string, error) { return f.businessReadings(operation.NormalizeKey(text)) },
		isRecorded: func(key string) bool {
			return slices.ContainsFunc(known.RecordedFor[key], func(t events.Tenant) bool {
				return only == everyTenant || t == everyTenant || t == only
			})
		},
		nearLines: func(keys []string) []string {
			return slices.Sorted(slices.Values(byPlainText[withoutEscapes(keys[0])]))
		},
	}
}

func (c callIndex) listing(separators callSeparators) listing {
	return listing{
		read: separators.readings,
		// A list never records the key of a successful call.
		isRecorded: func(key string) bool {
			return len(c.find([]string{key}, aggregate.KeyRecorded, aggregate.KeyTaken)) > 0
		},
		nearLines: func(keys []string) (lines []string) {
			for _, key := range keys {
				lines = append(lines, separators.lines(key)...)
			}
			return distinct(lines)
		},
	}
}

// readings returns nothing for a line that no file can have listed.
func (l listing) readings(text string) []string {
	keys, _ := l.read(text)
	return keys
}

func (l listing) hasAll(keys []string) bool {
	return !slices.ContainsFunc(keys, func(key string) bool { return !l.isRecorded(key) })
}

// checkOverlap fails if removing some lines would free a key of a listed line that is not among them.
func (l listing) checkOverlap(texts []string) error {
	isRemoved := map[string]bool{}
	for _, text := range texts {
		for _, key := range l.readings(text) {
			isRemoved[key] = true
		}
	}
	for _, text := range texts {
		keys := l.readings(text)
		if len(keys) > 0 && !l.hasAll(keys) {
			keys = keys[1:] // the text was not listed, so it names exactly the key to free
		}
		if len(keys) == 0 {
			continue
		}
		for _, other := range l.nearLines(keys) {
			theirs := l.readings(other)
			if !slices.ContainsFunc(theirs, func(key string) bool { return !isRemoved[key] }) || !l.hasAll(theirs) {
				continue
			}
			if i := slices.IndexFunc(theirs, func(key string) bool { return slices.Contains(keys, key) }); i >= 0 {
				return fmt.Errorf("%q and the listed line %q can both be the key %q; if neither was sent, pass --not-sent for each "+
					"in one command", text, other, theirs[i])
			}
		}
	}
	return nil
}
