package events

import (
	"cmp"
	"encoding"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"reflect"
	"slices"
	"strconv"
	"sync"
	"unsafe"
)

// The ledger spends half of its time encoding records, so each record type has a specialized
// encoder. The encoder is built once, from the type's fields sorted by name, and writes the
// canonical form in a single pass, whereas the JSON library needs two. A test checks that both
// produce the same output. Types that use unsupported features fall back to the library.
//
// Reflection is used only once per type, to build the encoder. The encoder itself reads fields
// through unsafe pointers and offsets, so it must only be given a pointer to a value of the type
// that it was built for.

// An encoder appends the canonical form of the value at p.
type encoder func(dst []byte, p unsafe.Pointer) ([]byte, error)

// codecBuildContext holds the options and state that are passed down while an encoder or decoder is
// being built for a type.
type codecBuildContext struct {
	enclosing []reflect.Type // types that contain the current one, used to detect recursive types
	event     bool           // whether the decoder is for an event within an entry
	declared  bool           // whether to order members as declared instead of by name
}

// enter returns the layout to use for the fields or elements of t. It returns false if t must be
// handled by the JSON library.
func (l codecBuildContext) enter(t reflect.Type) (codecBuildContext, bool) {
	known := !slices.Contains(l.enclosing, t) && !hasCustomCodec(t)
	l.enclosing = append(slices.Clip(l.enclosing), t)
	return l, known
}

// interfaceDataPointer returns a pointer to the value stored in the interface v. If the value is
// larger than a machine word, the interface already holds a pointer to it, and that pointer is
// returned. Smaller values are copied first.
func interfaceDataPointer(v any, t reflect.Type) unsafe.Pointer {
	if t.Size() > unsafe.Sizeof(uintptr(0)) {
		return (*[2]unsafe.Pointer)(unsafe.Pointer(&v))[1]
	}
	held := reflect.New(t)
	held.Elem().Set(reflect.ValueOf(v))
	return held.UnsafePointer()
}

var encoders sync.Map // reflect.Type → encoder; nil if the type requires the JSON library

// cachedEncoder returns the cached encoder for t, or nil if t requires the JSON library.
func cachedEncoder(t reflect.Type) encoder {
	if known, ok := encoders.Load(t); ok {
		return known.(encoder)
	}
	e := makeEncoder(t, codecBuildContext{})
	encoders.Store(t, e)
	return e
}

var (
	rawType        = reflect.TypeFor[Raw]()
	dataType       = reflect.TypeFor[Data]()
	instantType    = reflect.TypeFor[Instant]()
	positionType   = reflect.TypeFor[Position]()
	amountsType    = reflect.TypeFor[Amounts]()
	objectType     = reflect.TypeFor[map[string]any]()
	marshalerTypes = []reflect.Type{
		reflect.TypeFor[encoding.TextMarshaler](), reflect.TypeFor[json.Marshaler](), reflect.TypeFor[json.MarshalerTo](),
		reflect.TypeFor[encoding.TextUnmarshaler](), reflect.TypeFor[json.Unmarshaler](), reflect.TypeFor[json.UnmarshalerFrom](),
	}
)

// makeEncoder builds the encoder for t. It returns nil if t requires the JSON library.
func makeEncoder(t reflect.Type, within codecBuildContext) encoder {
	switch t {
	case rawType:
		return encodeRaw
	case dataType:
		return encodeData
	case instantType:
		return encodeInstant
	case positionType:
		return encodePosition
	case amountsType:
		return encodeAmounts
	case objectType:
		return func(dst []byte, p unsafe.Pointer) ([]byte, error) { return appendAny(dst, *(*map[string]any)(p)) }
	}
	within, known := within.enter(t)
	if !known {
		return nil
	}
	switch t.Kind() {
	case reflect.String:
		return encodeString
	case reflect.Bool:
		return encodeBool
	case reflect.Int:
		return encodeInt[int]
	case reflect.Int64:
		return encodeInt[int64]
	case reflect.Uint64:
		return encodeUint
	case reflect.Interface:
		if t.NumMethod() == 0 {
			return encodeAny
		}
	case reflect.Pointer:
		return newPointerEncoder(makeEncoder(t.Elem(), within))
	case reflect.Slice:
		if t.Elem().Kind() != reflect.Uint8 {
			return newSliceEncoder(t.Elem().Size(), makeEncoder(t.Elem(), within))
		}
	case reflect.Map:
		if t.Key().Kind() == reflect.String && !hasCustomCodec(t.Key()) {
			return newMapEncoder(t, makeEncoder(t.Elem(), within))
		}
	case reflect.Struct:
		return newStructEncoder(t, within)
	}
	return nil
}

// hasCustomCodec reports whether t implements a marshaler or unmarshaler interface.
func hasCustomCodec(t reflect.Type) bool {
	return slices.ContainsFunc(marshalerTypes, func(f reflect.Type) bool { return t.Implements(f) || reflect.PointerTo(t).Implements(f) })
}

func encodeRaw(dst []byte, p unsafe.Pointer) ([]byte, error) {
	raw := *(*Raw)(p)
	if raw == nil {
		return append(dst, "null"...), nil
	}
	if isPlainJSON(raw) {
		return append(dst, raw...), nil
	}
	return jsontext.AppendFormat(dst, raw, canonicalOptions, jsontext.AllowInvalidUTF8(true))
}

// encodeAmounts encodes an [Amounts] map. It produces the same output as the general map encoder,
// but does not use reflection.
func encodeAmounts(dst []byte, p unsafe.Pointer) ([]byte, error) {
	return appendMap(dst, *(*Amounts)(p), func(dst []byte, n int64) ([]byte, error) { return strconv.AppendInt(dst, n, 10), nil })
}

// appendMap appends m as an object with sorted member names.
func appendMap[K ~string, V any](dst []byte, m map[K]V, value func([]byte, V) ([]byte, error)) (_ []byte, err error) {
	type member struct {
		name  string
		value V
	}
	var few [4]member
	members := few[:0]
	for name, v := range m {
		members = append(members, member{string(name), v})
		if len(members) == len(m) {
			// exit early, because detecting the end of a map costs as much as another iteration
			break
		}
	}
	if len(members) > 1 {
		slices.SortFunc(members, func(a, b member) int { return compareNames(a.name, b.name) })
	}
	dst = append(dst, '{')
	for i, m := range members {
		if i > 0 {
			dst = append(dst, ',')
		}
		if dst, err = value(append(appendJSONString(dst, m.name), ':'), m.value); err != nil {
			return dst, err
		}
	}
	return append(dst, '}'), nil
}

// encodeData encodes event data of any type.
func encodeData(dst []byte, p unsafe.Pointer) ([]byte, error) {
	return appendCanonical(dst, *(*Data)(p))
}

func encodeInstant(dst []byte, p unsafe.Pointer) ([]byte, error) {
	dst, err := (*Instant)(p).AppendText(append(dst, '"'))
	return append(dst, '"'), err
}

func encodePosition(dst []byte, p unsafe.Pointer) ([]byte, error) {
	dst = (*Position)(p).appendText(append(dst, '"'))
	return append(dst, '"'), nil
}

func encodeString(dst []byte, p unsafe.Pointer) ([]byte, error) {
	return appendJSONString(dst, *(*string)(p)), nil
}

func encodeBool(dst []byte, p unsafe.Pointer) ([]byte, error) {
	return strconv.AppendBool(dst, *(*bool)(p)), nil
}

func encodeInt[T int | int64](dst []byte, p unsafe.Pointer) ([]byte, error) {
	return strconv.AppendInt(dst, int64(*(*T)(p)), 10), nil
}

func encodeUint(dst []byte, p unsafe.Pointer) ([]byte, error) {
	return strconv.AppendUint(dst, *(*uint64)(p), 10), nil
}

func encodeAny(dst []byte, p unsafe.Pointer) ([]byte, error) { return appendAny(dst, *(*any)(p)) }

// appendAny encodes the common JSON types directly, and falls back to the library for others.
func appendAny(dst []byte, v any) ([]byte, error) {
	switch is := v.(type) {
	case string:
		return appendJSONString(dst, is), nil
	case bool:
		return strconv.AppendBool(dst, is), nil
	case int64:
		return strconv.AppendInt(dst, is, 10), nil
	case map[string]any:
		return appendMap(dst, is, appendAny)
	case []any:
		return appendCanonical(dst, v)
	default:
		return appendWithJSONLibrary(dst, v)
	}
}

func newPointerEncoder(elem encoder) encoder {
	if elem == nil {
		return nil
	}
	return func(dst []byte, p unsafe.Pointer) ([]byte, error) {
		p = *(*unsafe.Pointer)(p)
		if p == nil {
			return append(dst, "null"...), nil
		}
		return elem(dst, p)
	}
}

// sliceHeader is the memory layout of a slice.
type sliceHeader struct {
	first    unsafe.Pointer
	len, cap int
}

// elementPointer returns the address of element i, given the element size.
func (s *sliceHeader) elementPointer(i int, size uintptr) unsafe.Pointer {
	return unsafe.Add(s.first, uintptr(i)*size)
}

func newSliceEncoder(size uintptr, elem encoder) encoder {
	if elem == nil {
		return nil
	}
	return func(dst []byte, p unsafe.Pointer) (_ []byte, err error) {
		dst = append(dst, '[')
		s := (*sliceHeader)(p)
		for i := range s.len {
			if i > 0 {
				dst = append(dst, ',')
			}
			if dst, err = elem(dst, s.elementPointer(i, size)); err != nil {
				return dst, err
			}
		}
		return append(dst, ']'), nil
	}
}

func newMapEncoder(t reflect.Type, elem encoder) encoder {
	if elem == nil {
		return nil
	}
	return func(dst []byte, p unsafe.Pointer) ([]byte, error) {
		copies := map[string]unsafe.Pointer{} // map values are not addressable
		for i := reflect.NewAt(t, p).Elem().MapRange(); i.Next(); {
			value := reflect.New(t.Elem())
			value.Elem().SetIterValue(i)
			copies[i.Key().String()] = value.UnsafePointer()
		}
		return appendMap(dst, copies, elem)
	}
}

// compareNames orders names by UTF-16 code units, as RFC 8785 requires. This is byte order, except
// that surrogate pairs sort before U+E000 to U+FFFF.
func compareNames(a, b string) int {
	for i := 0; i < len(a) && i < len(b); i++ {
		if x, y := a[i], b[i]; x != y {
			if x >= 0xEE && y >= 0xEE && (x >= 0xF0) != (y >= 0xF0) {
				return cmp.Compare(y, x)
			}
			return cmp.Compare(x, y)
		}
	}
	return cmp.Compare(len(a), len(b))
}
