package events

import (
	"reflect"
	"sync"
	"unsafe"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"
)

// Codec writes and reads the JSON of one type of ours as the JSON library does, with members in
// the order of the fields, in a fraction of its time. It is safe for concurrent use.
type Codec[T any] struct {
	encode encoder
	decode decoder
}

// NewCodec returns the codec of a type whose [Raw] members are in canonical form.
func NewCodec[T any]() Codec[T] {
	t, declared := reflect.TypeFor[T](), layout{declared: true}
	return Codec[T]{makeEncoder(t, declared), makeDecoder(t, declared)}
}

// Append appends a value, which is not nil. Invalid UTF-8 in it becomes U+FFFD.
func (c Codec[T]) Append(dst []byte, v *T) ([]byte, error) {
	if c.encode != nil {
		return c.encode(dst, unsafe.Pointer(v))
	}
	text, err := json.Marshal(v, json.Deterministic(true), jsontext.AllowInvalidUTF8(true))
	return append(dst, text...), err
}

// Read decodes a text into a zero value. It ignores unknown members.
func (c Codec[T]) Read(text []byte, v *T) error {
	if readWhole(c.decode, text, v) {
		return nil
	}
	return json.Unmarshal(text, v)
}

var decoders sync.Map // reflect.Type → decoder, nil for the library's types

// ReadCanonical decodes what [CanonicalOf] has written into a zero value. It refuses unknown
// members, and is only slower with a text that is not in canonical form.
func ReadCanonical[T any](text []byte, v *T) error {
	t := reflect.TypeFor[T]()
	decode, known := decoders.Load(t)
	if !known {
		decode, _ = decoders.LoadOrStore(t, makeDecoder(t, layout{}))
	}
	if readWhole(decode.(decoder), text, v) {
		return nil
	}
	return json.Unmarshal(text, v, json.RejectUnknownMembers(true))
}

// readWhole reports whether a decoder takes all of a text. If not, the value is zero again.
func readWhole[T any](decode decoder, text []byte, v *T) bool {
	if decode == nil {
		return false
	}
	r := readers.Get().(*reader)
	defer readers.Put(r)
	r.rest = text
	ok := decode(r, unsafe.Pointer(v)) && len(r.rest) == 0
	if r.rest = nil; !ok {
		*v = *new(T)
	}
	return ok
}
