package events

import (
	"bytes"
	"encoding/json/jsontext"
	"strings"
	"testing"
)

// The test places every possible byte value at every offset in a string. In each case, appendText
// must produce the same output as the JSON library, and plainPrefixLen must stop at the byte if and
// only if it needs special handling.
func TestAppendTextMatchesLibrary(t *testing.T) {
	for length := range 20 {
		for at := range length {
			for c := range 256 {
				text := []byte(strings.Repeat("a", length))
				text[at] = byte(c)
				want, _ := jsontext.AppendQuote(nil, text)
				if got := appendJSONString(nil, string(text)); !bytes.Equal(got, want) {
					t.Fatalf("%q: %s instead of %s", text, got, want)
				}
				whole := string(want) == `"`+string(text)+`"`
				if n := plainPrefixLen(text); whole && n != length || !whole && n != at {
					t.Fatalf("%q: %d plain bytes", text, n)
				}
			}
		}
	}
}
