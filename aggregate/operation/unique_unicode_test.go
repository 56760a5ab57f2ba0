package operation

import (
	"crypto/sha256"
	"fmt"
	"testing"
	"unicode"
)

// Every character has the normal form that 0.10.0 gave it, and is allowed in the same keys, whichever
// Unicode tables Go has. The digest is from that release, built with Go 1.26.
func TestKeysDoNotFollowGosUnicodeVersion(t *testing.T) {
	t.Parallel()
	sum := sha256.New()
	for r := range rune(unicode.MaxRune + 1) {
		if plane := r >> 16; plane <= 3 || plane == 14 { // the others are empty or for private use
			// A new combining mark would change the order of its neighbors, or their composition.
			text := " E\u0301" + string(r) + "\u0323 "
			_, err := normalizeKeyPart(text)
			fmt.Fprintln(sum, NormalizeKey(string(r)), NormalizeKey(text), err == nil)
		}
	}
	const want = "2811124a5920e7a5d15902df3c501a3b1a81b63aa540f4eb6724cdfda5a314f2"
	if got := fmt.Sprintf("%x", sum.Sum(nil)); got != want {
		t.Errorf("digest of all keys = %s, want %s", got, want)
	}
}
