package policy

import (
	"crypto/ed25519"
	"slices"
	"testing"
)

// Another parser must not be able to read a different key from the same bytes.
func TestCOSEKeyHasOnlyItsOwnParameters(t *testing.T) {
	key := slices.Repeat([]byte{9}, 32)
	head, x := []byte{1, 1, 3, 0x27, 0x20, 6}, append([]byte{0x21, 0x58, 32}, key...)
	for name, c := range map[string]struct {
		parts [][]byte
		want  bool
	}{
		"another order":         {[][]byte{{0xa4}, x, head}, true},
		"a repeated label":      {[][]byte{{0xa5}, head, {0x21, 0x41, 0}, x}, false},
		"an optional parameter": {[][]byte{{0xa5}, head, x, {2, 0x41, 0}}, false},
		"text instead of bytes": {[][]byte{{0xa4}, head, {0x21, 0x78, 32}, key}, false},
		"an indefinite length":  {[][]byte{{0xbf}, head, x, {0xff}}, false},
		"a tag":                 {[][]byte{{0xd9, 0xd9, 0xf7, 0xa4}, head, x}, false},
	} {
		if got := isCOSEKey(slices.Concat(c.parts...), ed25519.PublicKey(key)); got != c.want {
			t.Errorf("%s: accepted = %t, want %t", name, got, c.want)
		}
	}
}
