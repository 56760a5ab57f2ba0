package client

import (
	"bytes"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/effectd/effectd/events"
)

// The ledger's JSON has no integers beyond ±(2^53−1), so all libraries of `once` spell them in these ways.
const (
	integerInPayload = `"%s"`
	integerInResult  = `{"$bigint":"%s"}`
)

const maxExactInteger = 1<<53 - 1

var (
	manyDigits    = regexp.MustCompile(`[0-9]{16}`)
	storedInteger = regexp.MustCompile(`\{"\$bigint":"(-?[0-9]{16,})"\}`)
)

func marshalPayload(v any, options ...json.Options) (events.Raw, error) {
	raw, err := json.Marshal(v, append([]json.Options{losslessOptions}, options...)...)
	return canonicalizeField("payload", spellLargeIntegers(raw, integerInPayload), err)
}

func marshalResult(v any) (events.Raw, error) {
	raw, err := json.Marshal(v, losslessOptions)
	return canonicalizeField("result", spellLargeIntegers(raw, integerInResult), err)
}

// restoreLargeIntegers reverses the spelling in a stored result, which is canonical JSON.
func restoreLargeIntegers(raw []byte) []byte { return storedInteger.ReplaceAll(raw, []byte("$1")) }

func spellLargeIntegers(raw []byte, format string) (out []byte) {
	if !manyDigits.Match(raw) {
		return raw
	}
	copied := 0
	for d := jsontext.NewDecoder(bytes.NewReader(raw)); ; {
		token, err := d.ReadToken()
		if err != nil {
			return append(out, raw[copied:]...)
		}
		if digits := token.String(); token.Kind() == '0' && isLargeInteger(digits) {
			end := int(d.InputOffset())
			out, copied = fmt.Appendf(append(out, raw[copied:end-len(digits)]...), format, digits), end
		}
	}
}

func isLargeInteger(number string) bool {
	n, _ := strconv.ParseUint(strings.TrimPrefix(number, "-"), 10, 64) // saturates
	return n > maxExactInteger && !strings.ContainsAny(number, ".eE")
}
