package events

import (
	"reflect"
	"slices"
	"sync"
	"unsafe"
)

// openFastPath decodes an entry that is in the exact form that [SealEncoded] writes, and reports
// whether it succeeded. If it fails, the caller falls back to [openWithJSONLibrary]. The `sum`
// argument must be the digest of body.
func openFastPath(body []byte, sum Digest) (Stored, bool) {
	r := readerPool.Get().(*reader)
	defer readerPool.Put(r)
	r.rest = body
	s := Stored{Body: body, SHA256: sum}
	ok := r.readEntry(&s)
	if ok {
		s.Events = slices.Clone(r.events)
	}
	clear(r.events)
	r.events, r.rest, r.data = r.events[:0], nil, nil
	return s, ok
}

// readEntry decodes an entry into s, and its events into r.events.
func (r *reader) readEntry(s *Stored) bool {
	if !r.skipMemberName('{', `"events":`) || !r.skip('[') {
		return false
	}
	for more := true; more; more = r.skip(',') {
		size := len(r.rest)
		r.events = append(r.events, Event{})
		if !r.readEvent(&r.events[len(r.events)-1]) {
			return false
		}
		s.Sizes = append(s.Sizes, size-len(r.rest))
	}
	return r.skip(']') &&
		r.skipMemberName(',', `"ledger_id":`) && readText(r, &s.LedgerID) &&
		r.skipMemberName(',', `"prev":`) && readText(r, &s.Prev) &&
		r.skipMemberName(',', `"seq":`) && r.readUint(&s.Seq) &&
		r.skipMemberName(',', `"time":`) && r.readInstant(&s.Time) &&
		r.skipMemberName(',', `"v":`) && r.readFormatVersion(&s.V) &&
		r.skipMemberName(',', `"writer":`) && readText(r, &s.Writer) &&
		r.skip('}') && len(r.rest) == 0
}

// readFormatVersion reads an entry's format version.
func (r *reader) readFormatVersion(to *int) bool {
	n, ok := r.readInt()
	*to = int(n)
	return ok && n >= 1 && n <= NewestLogFormat
}

func readText[T ~string](r *reader, to *T) bool {
	text, ok := r.readString()
	*to = T(r.intern(text))
	return ok
}

var eventDecoder = sync.OnceValue(func() decoder { return makeDecoder(reflect.TypeFor[Event](), codecBuildContext{event: true}) })

// readEvent decodes one event into e. The `data` member precedes the `type` member in the encoding,
// so the decoder has to guess the type when it first reads the data. If the guess turns out to be
// wrong, it decodes the data again.
func (r *reader) readEvent(e *Event) bool {
	if !eventDecoder()(r, unsafe.Pointer(e)) || e.V != Format {
		return false
	}
	if e.Data != nil && e.Data.Type() == e.Type {
		return true
	}
	form, known := dataDecoders[e.Type]
	if !known {
		return false
	}
	rest := r.rest
	r.rest = r.data
	var ok bool
	e.Data, ok = form.fast(r)
	ok = ok && len(r.rest) == 0
	r.rest = rest
	return ok
}

// commonPrefixes lists the prefixes that the encoded data of the five most common event types
// starts with. It is set in `init` to avoid an initialization cycle with [dataDecoders].
var commonPrefixes []dataPrefixDecoder

type dataPrefixDecoder struct {
	prefix string
	read   func(*reader) (Data, bool)
}

func init() {
	commonPrefixes = []dataPrefixDecoder{
		{`{"binding":`, dataDecoders[TypePrepared].fast}, {`{"permit":`, dataDecoders[TypePermitted].fast}, {`{"intent":`, dataDecoders[TypeAdmitted].fast},
		{`{"deadline_ms":`, dataDecoders[TypeDispatched].fast}, {`{"credential_sha256":`, dataDecoders[TypeDispatched].fast}, {`{"cost":`, dataDecoders[TypeSettled].fast},
	}
}

// decodeData decodes an event's data before the event's type is known. It guesses the type from the
// first bytes of the data, which avoids a separate pass to find where the data ends. It always
// saves the raw bytes in r.data, in case the guess is wrong.
func decodeData(r *reader, p unsafe.Pointer) bool {
	all := r.rest
	for _, g := range commonPrefixes {
		if len(all) < len(g.prefix) || string(all[:len(g.prefix)]) != g.prefix {
			continue
		}
		if d, ok := g.read(r); ok {
			*(*Data)(p), r.data = d, all[:len(all)-len(r.rest)]
			return true
		}
	}
	n := jsonValueLen(all)
	r.data, r.rest = all[:n], all[n:]
	return true
}

// newFastDataDecoder returns the specialized decoder for event data of type T.
func newFastDataDecoder[T Data]() func(*reader) (Data, bool) {
	decode := sync.OnceValue(func() decoder { return makeDecoder(reflect.TypeFor[T](), codecBuildContext{}) })
	var zero T
	// It is safe to reuse the values in this pool, because converting a value to the Data interface
	// copies it.
	pool := sync.Pool{New: func() any { return new(T) }}
	return func(r *reader) (Data, bool) {
		d := pool.Get().(*T)
		defer pool.Put(d)
		ok := decode()(r, unsafe.Pointer(d))
		read := Data(*d)
		*d = zero
		return read, ok
	}
}
