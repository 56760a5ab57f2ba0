package events

import (
	"encoding/binary"
	"math/bits"
	"unsafe"

	"github.com/go-json-experiment/json/jsontext"
)

// appendText appends a JSON string; invalid UTF-8 becomes U+FFFD.
func appendText(dst []byte, s string) []byte {
	if plainLen(unsafe.Slice(unsafe.StringData(s), len(s))) == len(s) {
		return append(append(append(dst, '"'), s...), '"')
	}
	dst, _ = jsontext.AppendQuote(dst, s)
	return dst
}

// plainLen is how many bytes of a text stand in a JSON string as they are, up to the first that
// may not: a quote, a backslash, a control character, or what is not ASCII. It looks at eight
// bytes at a time, since most of what the ledger writes are long identifiers and digests.
func plainLen(b []byte) int {
	if len(b) < 8 {
		for i, c := range b {
			if c < ' ' || c >= 0x80 || c == '"' || c == '\\' {
				return i
			}
		}
		return len(b)
	}
	for rest := b; len(rest) > 8; rest = rest[8:] {
		if found := special(rest); found != 0 {
			return len(b) - len(rest) + bits.TrailingZeros64(found)/8
		}
	}
	return len(b) - 8 + bits.TrailingZeros64(special(b[len(b)-8:]))/8
}

// special looks at eight bytes. Its lowest bit that is set belongs to the first of them that is
// not plain: that one is not ASCII, or a subtraction borrows there.
func special(b []byte) uint64 {
	const each = 0x0101010101010101
	x := binary.LittleEndian.Uint64(b)
	return (x | (x - ' '*each) | ((x ^ '"'*each) - each) | ((x ^ '\\'*each) - each)) & (0x80 * each)
}
