package events

import (
	"bytes"
	"encoding/binary"
	"encoding/json/jsontext"
	"reflect"
	"sync"
	"unsafe"
)

// Decoding log records is as expensive as encoding them, so every type that has a specialized
// encoder also has a specialized decoder. A specialized decoder makes a single pass and accepts
// only the canonical form that the encoder writes. Any other input falls back to the JSON library,
// which either decodes it or reports an error. A test checks that the specialized decoders agree
// with the library.

// A decoder reads one canonical JSON value from r, stores it at p, and reports whether it
// succeeded. Each decoder handles a single Go type, and p must point to a zero value of that type.
type decoder func(r *reader, p unsafe.Pointer) bool

// A reader holds the state of a decoding operation: the input that has not been read yet, and the
// caches that the decoders share.
type reader struct {
	rest   []byte
	data   []byte  // raw data of the current event, kept until its type is known
	events []Event // events of the current entry
	// interned is a cache of recently decoded strings, indexed by hash. It avoids allocations,
	// because an effect's IDs and digests appear many times in the log.
	interned [1 << internCacheBits]string
	// times is a cache of recently parsed timestamps, indexed by hash. The events in an entry
	// typically use only a few distinct timestamps.
	times [1 << timeCacheBits]struct {
		readString string
		at         Instant
	}
}

const (
	timeCacheBits   = 6
	internCacheBits = 10
	maxInternedLen  = 128 // longer strings are not interned
)

var readerPool = sync.Pool{New: func() any { return new(reader) }}

// makeDecoder builds the decoder for t. It returns nil if t requires the JSON library.
func makeDecoder(t reflect.Type, within codecBuildContext) decoder {
	switch t {
	case rawType:
		return decodeRaw
	case dataType:
		if !within.event { // a Data field can be decoded only as part of [reader.readEvent]
			return nil
		}
		return decodeData
	case instantType:
		return decodeInstant
	case positionType:
		return decodePosition
	case amountsType:
		return decodeAmounts
	case reflect.TypeFor[References]():
		return newMapDecoder[Reference](makeDecoder(t.Elem(), within))
	case reflect.TypeFor[map[string]Raw]():
		return newMapDecoder[Raw](decodeRaw)
	}
	within, known := within.enter(t)
	if !known {
		return nil
	}
	switch t.Kind() {
	case reflect.String:
		return decodeString
	case reflect.Bool:
		return decodeBool
	case reflect.Int:
		return decodeInt[int]
	case reflect.Int64:
		return decodeInt[int64]
	case reflect.Uint64:
		return decodeUint
	case reflect.Pointer:
		return newPointerDecoder(t.Elem(), makeDecoder(t.Elem(), within))
	case reflect.Slice:
		if t.Elem().Kind() != reflect.Uint8 {
			return newSliceDecoder(t, makeDecoder(t.Elem(), within))
		}
	case reflect.Struct:
		return newStructDecoder(t, within)
	}
	return nil
}

// skip consumes c if it is the next byte, and reports whether it did.
func (r *reader) skip(c byte) (ok bool) {
	r.rest, ok = cutByte(r.rest, c)
	return ok
}

// readString reads a JSON string. The result is valid until the next call.
func (r *reader) readString() (text []byte, ok bool) {
	text, rest, ok := cutPlainString(r.rest)
	if ok {
		r.rest = rest
		return text, true
	}
	if len(r.rest) == 0 || r.rest[0] != '"' {
		return nil, false
	}
	quoted := r.rest[:jsonStringLen(r.rest)]
	text, err := jsontext.AppendUnquote(nil, quoted)
	if err != nil || !bytes.Equal(appendJSONString(nil, string(text)), quoted) {
		return nil, false
	}
	r.rest = r.rest[len(quoted):]
	return text, true
}

// intern returns b as a string, reusing a recently seen copy if there is one.
func (r *reader) intern(b []byte) string {
	if len(b) == 0 || len(b) > maxInternedLen {
		return string(b)
	}
	known := &r.interned[quickHash(b)>>(64-internCacheBits)]
	if *known != string(b) {
		*known = string(b)
	}
	return *known
}

// quickHash computes a cheap hash of b from only its middle and last bytes. Callers should use the
// high bits of the result, which are the most evenly distributed.
func quickHash(b []byte) uint64 {
	const odd = 0x9E3779B97F4A7C15
	var x uint64
	if len(b) < 8 {
		for _, c := range b {
			x = x<<8 | uint64(c)
		}
		return x * odd
	}
	return (binary.LittleEndian.Uint64(b[(len(b)-8)/2:])*odd>>32 + binary.LittleEndian.Uint64(b[len(b)-8:])) * odd
}

// readInt reads an integer that is small enough for every JSON implementation to represent exactly.
// Any extra digits or fractional part are left unread, which causes the caller to fail.
func (r *reader) readInt() (n int64, ok bool) {
	digits, negative := cutByte(r.rest, '-')
	length := 0
	for length < len(digits) && length < 16 && digits[length] >= '0' && digits[length] <= '9' {
		n = 10*n + int64(digits[length]-'0')
		length++
	}
	if length == 0 || digits[0] == '0' && (length > 1 || negative) || n > MaxAmount {
		return 0, false
	}
	if negative {
		n = -n
	}
	r.rest = digits[length:]
	return n, true
}

func decodeString(r *reader, p unsafe.Pointer) bool {
	text, ok := r.readString()
	*(*string)(p) = r.intern(text)
	return ok
}

func decodeBool(r *reader, p unsafe.Pointer) bool {
	rest, is := bytes.CutPrefix(r.rest, []byte("true"))
	if !is {
		rest, is = bytes.CutPrefix(r.rest, []byte("false"))
		if !is {
			return false
		}
	}
	*(*bool)(p) = r.rest[0] == 't'
	r.rest = rest
	return true
}

func decodeInt[T int | int64](r *reader, p unsafe.Pointer) bool {
	n, ok := r.readInt()
	*(*T)(p) = T(n)
	return ok && int64(T(n)) == n
}

func decodeUint(r *reader, p unsafe.Pointer) bool { return r.readUint((*uint64)(p)) }

func (r *reader) readUint(to *uint64) bool {
	n, ok := r.readInt()
	*to = uint64(n)
	return ok && n >= 0
}

func decodeInstant(r *reader, p unsafe.Pointer) bool { return r.readInstant((*Instant)(p)) }

func (r *reader) readInstant(to *Instant) bool {
	text, ok := r.readString()
	if !ok || len(text) == 0 {
		return false
	}
	known := &r.times[quickHash(text)>>(64-timeCacheBits)]
	if known.readString != string(text) {
		if to.UnmarshalText(text) != nil {
			return false
		}
		known.readString, known.at = string(text), *to
	}
	*to = known.at
	return true
}

func decodePosition(r *reader, p unsafe.Pointer) bool {
	text, ok := r.readString()
	if !ok {
		return false
	}
	at, err := ParsePosition(string(text))
	*(*Position)(p) = at
	var again [40]byte
	return err == nil && bytes.Equal(at.appendText(again[:0]), text)
}

func decodeRaw(r *reader, p unsafe.Pointer) bool {
	rest, ok := skipPlainValue(r.rest, MaxDepth)
	raw := r.rest[:len(r.rest)-len(rest)]
	if !ok {
		raw = r.rest[:jsonValueLen(r.rest)]
		form, err := Canonicalize(raw)
		if err != nil || !bytes.Equal(form, raw) {
			return false
		}
	}
	*(*Raw)(p) = bytes.Clone(raw)
	r.rest = r.rest[len(raw):]
	return true
}

func decodeAmounts(r *reader, p unsafe.Pointer) bool {
	if !r.skip('{') {
		return false
	}
	amounts := Amounts{}
	*(*Amounts)(p) = amounts
	if r.skip('}') {
		return true
	}
	for last := ""; ; {
		text, ok := r.readString()
		if !ok || !r.skip(':') {
			return false
		}
		unit := r.intern(text)
		amount, ok := r.readInt()
		if !ok || len(amounts) > 0 && compareNames(last, unit) >= 0 {
			return false
		}
		amounts[Unit(unit)], last = amount, unit
		if !r.skip(',') {
			return r.skip('}')
		}
	}
}

// newMapDecoder returns the decoder for a map from strings to V. It uses elem to decode each value.
func newMapDecoder[V any](elem decoder) decoder {
	if elem == nil {
		return nil
	}
	return func(r *reader, p unsafe.Pointer) bool {
		if !r.skip('{') {
			return false
		}
		members := map[string]V{}
		*(*map[string]V)(p) = members
		if r.skip('}') {
			return true
		}
		for last := ""; ; {
			text, ok := r.readString()
			if !ok || !r.skip(':') {
				return false
			}
			member := r.intern(text)
			var value V
			isOutOfOrder := len(members) > 0 && compareNames(last, member) >= 0
			if isOutOfOrder || !elem(r, unsafe.Pointer(&value)) {
				return false
			}
			members[member], last = value, member
			if !r.skip(',') {
				return r.skip('}')
			}
		}
	}
}

func newPointerDecoder(t reflect.Type, elem decoder) decoder {
	if elem == nil {
		return nil
	}
	return func(r *reader, p unsafe.Pointer) bool {
		to := reflect.New(t).UnsafePointer()
		*(*unsafe.Pointer)(p) = to
		return elem(r, to)
	}
}

func newSliceDecoder(t reflect.Type, elem decoder) decoder {
	if elem == nil {
		return nil
	}
	return func(r *reader, p unsafe.Pointer) bool {
		if !r.skip('[') {
			return false
		}
		v := reflect.NewAt(t, p).Elem()
		if r.skip(']') {
			v.Set(reflect.MakeSlice(v.Type(), 0, 0))
			return true
		}
		for n := 0; ; n++ {
			if n == v.Cap() {
				v.Grow(2)
			}
			v.SetLen(n + 1)
			if !elem(r, (*sliceHeader)(p).elementPointer(n, t.Elem().Size())) {
				return false
			}
			if !r.skip(',') {
				return r.skip(']')
			}
		}
	}
}

// newStructDecoder returns the decoder for a struct, or nil if a field requires the JSON library.
func newStructDecoder(t reflect.Type, within codecBuildContext) decoder {
	members, ok := orderedMembers(t, within)
	decoders := make([]decoder, len(members))
	for i := range members {
		decoders[i] = makeDecoder(members[i].typ, within)
		ok = ok && decoders[i] != nil
	}
	if !ok {
		return nil
	}
	return func(r *reader, p unsafe.Pointer) bool {
		before := byte('{')
		for i := range members {
			m := &members[i]
			if !r.skipMemberName(before, m.prefix) {
				if m.absent == nil {
					return false
				}
				continue
			}
			field := unsafe.Add(p, m.offset)
			if !decoders[i](r, field) || m.absent != nil && m.absent(field) {
				return false
			}
			before = ','
		}
		return (before == ',' || r.skip('{')) && r.skip('}')
	}
}

// skipMemberName consumes the delimiter `before` followed by `opener`, which is a quoted member
// name and a colon. If the input does not start with them, it consumes nothing and returns false.
func (r *reader) skipMemberName(before byte, opener string) bool {
	n := 1 + len(opener)
	if len(r.rest) < n || r.rest[0] != before || string(r.rest[1:n]) != opener {
		return false
	}
	r.rest = r.rest[n:]
	return true
}
