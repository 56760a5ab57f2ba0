package sentkeys

import (
	"fmt"
	"math/bits"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events/wire"
)

// A key escapes the separators inside its values, but a service's list may not: "nord a/s/7" can be
// the key "nord a%2fs/7". The readings of a line are the line itself, and every key that it can be.

const (
	maxReadings     = 1024      // of one line
	maxFileReadings = 1_000_000 // of all lines, apart from the lines themselves
)

var errTooManyReadings = fmt.Errorf("has so many separators that it could be more than %d different keys; write each / inside a "+
	"value as the key has it, such as %%2F, or list the idempotency key instead", maxReadings)

// businessReadings returns the readings of a normalized line in every version, starting with the line.
func (f forms) businessReadings(text string) ([]string, error) {
	if text == "" {
		return nil, nil
	}
	keys := []string{text}
	for _, t := range f.templates {
		if !t.fits(text) {
			continue
		}
		more, err := t.readings(text)
		if err != nil {
			return nil, err
		}
		keys = append(keys, slices.DeleteFunc(more, func(key string) bool { return !operation.IsBusinessKey(key) })...)
	}
	keys = distinct(keys)
	if len(keys) > maxReadings {
		return nil, errTooManyReadings
	}
	return keys, nil
}

// callReadings returns the readings of the key of a call, starting with the line. The ledger does not
// have the function's template, so any slash can belong to a value, as long as one separates two values.
func callReadings(text string) ([]string, error) {
	if text == "" {
		return nil, nil
	}
	parts := strings.Split(strings.ReplaceAll(text, "%", "%25"), "/")
	slashes := len(parts) - 1
	if slashes >= bits.Len(maxReadings) {
		return nil, errTooManyReadings
	}
	keys := []string{text}
	for escaped := range max(1, 1<<slashes-1) {
		var key strings.Builder
		key.WriteString(parts[0])
		for i, part := range parts[1:] {
			key.WriteString([]string{"/", "%2F"}[escaped>>i&1] + part)
		}
		if key.Len() <= wire.MaxKey {
			keys = append(keys, key.String())
		}
	}
	return distinct(keys), nil
}

// callLines returns the lines of which the key of a call can be a reading.
func callLines(key string) []string {
	return []string{key, strings.NewReplacer("%25", "%", "%2F", "/").Replace(key)}
}

var escape = regexp.MustCompile(`%(25)*[0-7][0-9a-f]`)

// withoutEscapes returns a text that is equal for all readings of a line of business keys.
func withoutEscapes(key string) string {
	key = escape.ReplaceAllStringFunc(key, func(code string) string {
		c, _ := strconv.ParseUint(code[len(code)-2:], 16, 7) // the pattern has checked the digits
		return string(rune(c))
	})
	return strings.ReplaceAll(key, " ", "")
}

// distinct removes every repeat from a list, and keeps its order.
func distinct(keys []string) []string {
	isSeen := map[string]bool{}
	return slices.DeleteFunc(keys, func(key string) bool {
		isRepeat := isSeen[key]
		isSeen[key] = true
		return isRepeat
	})
}
