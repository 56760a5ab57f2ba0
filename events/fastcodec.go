package events

import (
	"encoding/json/jsontext"
	"encoding/json/v2"
	"reflect"
	"sync"
	"unsafe"
)

// A Codec encodes and decodes values of type T. It behaves like the JSON library, writing members
// in declaration order, but is several times faster. It is safe for concurrent use.
//
// Every event is encoded, hashed and decoded, so a Codec accesses struct fields directly by their
// offsets. Tests compare it with the JSON library.
type Codec[T any] struct {
	encode encoder
	decode decoder
}

// NewCodec returns a codec for T. Any [Raw] fields in T must hold canonical JSON.
func NewCodec[T any]() Codec[T] {
	t, declared := reflect.TypeFor[T](), codecBuildContext{declared: true}
	return Codec[T]{makeEncoder(t, declared), makeDecoder(t, declared)}
}

// Append appends the JSON encoding of v to dst, replacing any invalid UTF-8 with U+FFFD. The
// pointer v must not be nil.
func (c Codec[T]) Append(dst []byte, v *T) ([]byte, error) {
	if c.encode != nil {
		return c.encode(dst, unsafe.Pointer(v))
	}
	text, err := json.Marshal(v, json.Deterministic(true), jsontext.AllowInvalidUTF8(true))
	return append(dst, text...), err
}

// Read decodes text into v, which must point to a zero value. It ignores unknown members.
func (c Codec[T]) Read(text []byte, v *T) error {
	if decodeEntireInput(c.decode, text, v) {
		return nil
	}
	return json.Unmarshal(text, v)
}

var decoders sync.Map // reflect.Type → decoder; nil if the type requires the JSON library

// ReadCanonical decodes the output of [CanonicalOf] into v, which must point to a zero value. It
// rejects unknown members. It also accepts non-canonical input, but decodes it more slowly.
func ReadCanonical[T any](text []byte, v *T) error {
	t := reflect.TypeFor[T]()
	decode, known := decoders.Load(t)
	if !known {
		decode, _ = decoders.LoadOrStore(t, makeDecoder(t, codecBuildContext{}))
	}
	if decodeEntireInput(decode.(decoder), text, v) {
		return nil
	}
	return json.Unmarshal(text, v, json.RejectUnknownMembers(true))
}

// decodeEntireInput runs the decoder and reports whether it consumed the entire input. If not, v is
// reset to its zero value.
func decodeEntireInput[T any](decode decoder, text []byte, v *T) bool {
	if decode == nil {
		return false
	}
	r := readerPool.Get().(*reader)
	defer readerPool.Put(r)
	r.rest = text
	ok := decode(r, unsafe.Pointer(v)) && len(r.rest) == 0
	r.rest = nil
	if !ok {
		*v = *new(T)
	}
	return ok
}
