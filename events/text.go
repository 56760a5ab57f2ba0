package events

import (
	"encoding/binary"
	"encoding/json/jsontext"
	"math/bits"
	"unsafe"
)

// appendJSONString appends s to dst as a quoted JSON string, replacing any invalid UTF-8 with
// U+FFFD.
func appendJSONString(dst []byte, s string) []byte {
	if plainPrefixLen(unsafe.Slice(unsafe.StringData(s), len(s))) == len(s) {
		return append(append(append(dst, '"'), s...), '"')
	}
	dst, _ = jsontext.AppendQuote(dst, s)
	return dst
}

// plainPrefixLen returns the length of the longest prefix of b that contains no quotes,
// backslashes, control characters or non-ASCII bytes. It scans eight bytes at a time, because most
// strings in the ledger are long IDs and digests.
func plainPrefixLen(b []byte) int {
	if len(b) < 8 {
		for i, c := range b {
			if c < ' ' || c >= 0x80 || c == '"' || c == '\\' {
				return i
			}
		}
		return len(b)
	}
	for rest := b; len(rest) > 8; rest = rest[8:] {
		if found := specialByteMask(rest); found != 0 {
			return len(b) - len(rest) + bits.TrailingZeros64(found)/8
		}
	}
	return len(b) - 8 + bits.TrailingZeros64(specialByteMask(b[len(b)-8:]))/8
}

// specialByteMask checks the first eight bytes of b for a quote, backslash, control character or
// non-ASCII byte. It returns a mask whose lowest set bit lies in the first such byte, or 0 if there
// is none. This works because every such byte either has its high bit set or causes a borrow in one
// of the subtractions below.
func specialByteMask(b []byte) uint64 {
	const each = 0x0101010101010101
	x := binary.LittleEndian.Uint64(b)
	return (x | (x - ' '*each) | ((x ^ '"'*each) - each) | ((x ^ '\\'*each) - each)) & (0x80 * each)
}
