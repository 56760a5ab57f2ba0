package events

import (
	"cmp"
	"encoding"
	"reflect"
	"slices"
	"strconv"
	"sync"
	"unsafe"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"
)

// Half of what the ledger does is to encode records of its own. So each of their
// types gets an encoder that appends the canonical form in one pass, put together
// once from the type's fields in the order of their names. It writes what the
// JSON library writes in two passes, which a test compares; a type with anything
// that is not known here is left to the library.
//
// Reflection is asked once for each type. A value is then read through its address and the
// offsets of its fields, so an encoder must only get the address of a value of its own type.

// encoder appends the canonical form of the value of one type at p.
type encoder func(dst []byte, p unsafe.Pointer) ([]byte, error)

// layout is what the encoder or decoder of a type depends on beside the type.
type layout struct {
	within   []reflect.Type // the types that hold it
	event    bool           // it is read as an event of an entry
	declared bool           // members stand in the order of the fields, not of their names
}

// enter is the layout of what a type holds; false if the type is left to the library.
func (l layout) enter(t reflect.Type) (layout, bool) {
	known := !slices.Contains(l.within, t) && !hasOwnForm(t)
	l.within = append(slices.Clip(l.within), t)
	return l, known
}

// addressOf is where a value can be read. An interface holds the address of every value that
// is larger than a word; a smaller one is copied.
func addressOf(v any, t reflect.Type) unsafe.Pointer {
	if t.Size() > unsafe.Sizeof(uintptr(0)) {
		return (*[2]unsafe.Pointer)(unsafe.Pointer(&v))[1]
	}
	held := reflect.New(t)
	held.Elem().Set(reflect.ValueOf(v))
	return held.UnsafePointer()
}

var encoders sync.Map // reflect.Type → encoder, nil for the library's types

// encoderOf returns the encoder of a type, nil if that is left to the library.
func encoderOf(t reflect.Type) encoder {
	if known, ok := encoders.Load(t); ok {
		return known.(encoder)
	}
	e := makeEncoder(t, layout{})
	encoders.Store(t, e)
	return e
}

var (
	rawType      = reflect.TypeFor[Raw]()
	dataType     = reflect.TypeFor[Data]()
	instantType  = reflect.TypeFor[Instant]()
	positionType = reflect.TypeFor[Position]()
	amountsType  = reflect.TypeFor[Amounts]()
	objectType   = reflect.TypeFor[map[string]any]()
	ownForms     = []reflect.Type{
		reflect.TypeFor[encoding.TextMarshaler](), reflect.TypeFor[json.Marshaler](), reflect.TypeFor[json.MarshalerTo](),
		reflect.TypeFor[encoding.TextUnmarshaler](), reflect.TypeFor[json.Unmarshaler](), reflect.TypeFor[json.UnmarshalerFrom](),
	}
)

// makeEncoder builds the encoder of a type within the types that hold it.
func makeEncoder(t reflect.Type, within layout) encoder {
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
		return pointerEncoder(makeEncoder(t.Elem(), within))
	case reflect.Slice:
		if t.Elem().Kind() != reflect.Uint8 {
			return sliceEncoder(t.Elem().Size(), makeEncoder(t.Elem(), within))
		}
	case reflect.Map:
		if t.Key().Kind() == reflect.String && !hasOwnForm(t.Key()) {
			return mapEncoder(t, makeEncoder(t.Elem(), within))
		}
	case reflect.Struct:
		return structEncoder(t, within)
	}
	return nil
}

// hasOwnForm reports whether a type says itself how it is encoded or decoded.
func hasOwnForm(t reflect.Type) bool {
	return slices.ContainsFunc(ownForms, func(f reflect.Type) bool { return t.Implements(f) || reflect.PointerTo(t).Implements(f) })
}

func encodeRaw(dst []byte, p unsafe.Pointer) ([]byte, error) {
	raw := *(*Raw)(p)
	if raw == nil {
		return append(dst, "null"...), nil
	}
	if plain(raw) {
		return append(dst, raw...), nil
	}
	return jsontext.AppendFormat(dst, raw, canonicalText, jsontext.AllowInvalidUTF8(true))
}

// encodeAmounts is what the map encoder would do, without reflection.
func encodeAmounts(dst []byte, p unsafe.Pointer) ([]byte, error) {
	return appendMap(dst, *(*Amounts)(p), func(dst []byte, n int64) ([]byte, error) { return strconv.AppendInt(dst, n, 10), nil })
}

// appendMap appends an object with its members in the order of their names.
func appendMap[K ~string, V any](dst []byte, m map[K]V, value func([]byte, V) ([]byte, error)) (_ []byte, err error) {
	type member struct {
		name  string
		value V
	}
	var few [4]member
	members := few[:0]
	for name, v := range m {
		if members = append(members, member{string(name), v}); len(members) == len(m) {
			break // to find the end of a map takes as long as to find a member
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
		if dst, err = value(append(appendText(dst, m.name), ':'), m.value); err != nil {
			return dst, err
		}
	}
	return append(dst, '}'), nil
}

// encodeData encodes the data of whatever event it is.
func encodeData(dst []byte, p unsafe.Pointer) ([]byte, error) {
	return appendCanonical(dst, *(*Data)(p))
}

func encodeInstant(dst []byte, p unsafe.Pointer) ([]byte, error) {
	dst, err := (*Instant)(p).AppendText(append(dst, '"'))
	return append(dst, '"'), err
}

func encodePosition(dst []byte, p unsafe.Pointer) ([]byte, error) {
	dst = (*Position)(p).append(append(dst, '"'))
	return append(dst, '"'), nil
}

func encodeString(dst []byte, p unsafe.Pointer) ([]byte, error) {
	return appendText(dst, *(*string)(p)), nil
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

// appendAny writes a value as JSON has them, and leaves every other to the library.
func appendAny(dst []byte, v any) ([]byte, error) {
	switch is := v.(type) {
	case string:
		return appendText(dst, is), nil
	case bool:
		return strconv.AppendBool(dst, is), nil
	case int64:
		return strconv.AppendInt(dst, is, 10), nil
	case map[string]any:
		return appendMap(dst, is, appendAny)
	case []any:
		return appendCanonical(dst, v)
	default:
		return appendByLibrary(dst, v)
	}
}

func pointerEncoder(elem encoder) encoder {
	if elem == nil {
		return nil
	}
	return func(dst []byte, p unsafe.Pointer) ([]byte, error) {
		if p = *(*unsafe.Pointer)(p); p == nil {
			return append(dst, "null"...), nil
		}
		return elem(dst, p)
	}
}

// sliceHeader is a slice of any type.
type sliceHeader struct {
	first    unsafe.Pointer
	len, cap int
}

// at is the address of an element, where each has so many bytes.
func (s *sliceHeader) at(i int, size uintptr) unsafe.Pointer {
	return unsafe.Add(s.first, uintptr(i)*size)
}

func sliceEncoder(size uintptr, elem encoder) encoder {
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
			if dst, err = elem(dst, s.at(i, size)); err != nil {
				return dst, err
			}
		}
		return append(dst, ']'), nil
	}
}

func mapEncoder(t reflect.Type, elem encoder) encoder {
	if elem == nil {
		return nil
	}
	return func(dst []byte, p unsafe.Pointer) ([]byte, error) {
		copies := map[string]unsafe.Pointer{} // what a map holds has no address
		for i := reflect.NewAt(t, p).Elem().MapRange(); i.Next(); {
			value := reflect.New(t.Elem())
			value.Elem().SetIterValue(i)
			copies[i.Key().String()] = value.UnsafePointer()
		}
		return appendMap(dst, copies, elem)
	}
}

// compareNames is the order of RFC 8785: by UTF-16 code units. That is the order
// of the bytes, but that surrogates stand before what is above them.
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
