package sentkeys

import (
	"fmt"
	"math/bits"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A key escapes the separators inside its values, but a service's list may not: "nord a/s/7" can be
// the key "nord a%2fs/7". The readings of a line are the line itself, and every key that it can be.

const (
	maxReadings     = 1024      // of one line
	maxFileReadings = 1_000_000 // of all lines, apart from the lines themselves
)

var errTooManyReadings = fmt.Errorf("has so many separators that it could be more than %d different keys; write each separator inside a "+
	"value as the key has it, such as %%2F for /, or list the idempotency key instead", maxReadings)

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

// callSeparators are the characters that may separate the values in the keys of an operation's calls.
type callSeparators string

var escapedSymbol = regexp.MustCompile(`%(2[0-46-9A-F]|3[A-F]|40|5[B-F]|60|7[B-E])`)

// findCallSeparators returns the usual separators, and those that a known call has escaped. The ledger
// does not have the function's template, and a hyphen in every template would give each UUID 15 readings.
func findCallSeparators(calls []events.CausalID) callSeparators {
	separators := "/:"
	for _, call := range calls {
		for _, code := range escapedSymbol.FindAllString(string(call), -1) {
			if symbol := unescape(code); !strings.Contains(separators, symbol) {
				separators += symbol
			}
		}
	}
	return callSeparators(separators)
}

// readings returns the readings of the key of a call, starting with the line. Any separator can
// belong to a value, as long as one separates two values.
func (cs callSeparators) readings(text string) ([]string, error) {
	if text == "" {
		return nil, nil
	}
	literal := strings.ReplaceAll(text, "%", "%25")
	var places []int
	for i := range len(literal) {
		if strings.IndexByte(string(cs), literal[i]) >= 0 {
			places = append(places, i)
		}
	}
	if len(places) >= bits.Len(maxReadings) {
		return nil, errTooManyReadings
	}
	keys := []string{text}
	for escaped := range max(1, 1<<len(places)-1) {
		key := literal
		for n, i := range slices.Backward(places) {
			if escaped>>n&1 == 1 {
				key = fmt.Sprintf("%s%%%02X%s", key[:i], key[i], key[i+1:])
			}
		}
		if len(key) <= wire.MaxKey {
			keys = append(keys, key)
		}
	}
	return distinct(keys), nil
}

// lines returns the lines of which the key of a call can be a reading.
func (cs callSeparators) lines(key string) []string {
	pairs := []string{"%25", "%"}
	for _, symbol := range cs {
		pairs = append(pairs, fmt.Sprintf("%%%02X", symbol), string(symbol))
	}
	return []string{key, strings.NewReplacer(pairs...).Replace(key)}
}

var escape = regexp.MustCompile(`%(25)*[0-7][0-9a-f]`)

// withoutEscapes returns a text that is equal for all readings of a line of business keys.
func withoutEscapes(key string) string {
	return strings.ReplaceAll(escape.ReplaceAllStringFunc(key, unescape), " ", "")
}

// unescape returns the character for a match of one of this file's patterns.
func unescape(code string) string {
	c, _ := strconv.ParseUint(code[len(code)-2:], 16, 7) // the pattern has checked the digits
	return string(rune(c))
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
