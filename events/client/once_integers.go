package client

import (
	"bytes"
	"regexp"
	"strconv"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"

	"github.com/effectd/effectd/events"
)

// The ledger's JSON has no integers beyond ±(2^53−1), so [Once] writes them as decimal strings.

const maxExactInteger = 1<<53 - 1

var longInteger = regexp.MustCompile(`-?[1-9][0-9]{15,}`)

func isLargeInteger(text []byte) bool {
	if len(text) == 0 || len(longInteger.Find(text)) != len(text) {
		return false
	}
	n, _ := strconv.ParseInt(string(text), 10, 64) // saturates
	return n > maxExactInteger || n < -maxExactInteger
}

// marshalQuoting is like [marshalExact], but converts large integers to strings.
func marshalQuoting(field string, v any) (events.Raw, error) {
	raw, err := json.Marshal(v, losslessOptions)
	raw = replaceScalars(raw, func(value []byte) []byte {
		if isLargeInteger(value) {
			return strconv.AppendQuote(nil, string(value))
		}
		return value
	})
	return canonicalizeField(field, raw, err)
}

// unquoteLargeIntegers reverses the conversion of [marshalQuoting].
func unquoteLargeIntegers(raw []byte) []byte {
	return replaceScalars(raw, func(value []byte) []byte {
		if digits := bytes.Trim(value, `"`); isLargeInteger(digits) {
			return digits
		}
		return value
	})
}

// replaceScalars replaces the strings and numbers in JSON that has a long integer, but not the members' names.
func replaceScalars(raw []byte, replace func([]byte) []byte) []byte {
	if !longInteger.Match(raw) {
		return raw
	}
	var out []byte
	copied := 0
	for d := jsontext.NewDecoder(bytes.NewReader(raw)); ; {
		if kind := d.PeekKind(); kind != '"' && kind != '0' {
			if _, err := d.ReadToken(); err != nil {
				return append(out, raw[copied:]...)
			}
			continue
		}
		value, err := d.ReadValue()
		if err != nil {
			return raw
		}
		if parent, n := d.StackIndex(d.StackDepth()); parent != '{' || n%2 == 0 {
			end := int(d.InputOffset())
			out, copied = append(append(out, raw[copied:end-len(value)]...), replace(value)...), end
		}
	}
}
