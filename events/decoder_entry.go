package events

import (
	"reflect"
	"slices"
	"sync"
	"unsafe"
)

// openOwn decodes an entry as [SealEncoded] writes it. What it does not take is left to
// [openAny]. The digest is that of the bytes.
func openOwn(body []byte, sum Digest) (Stored, bool) {
	r := readers.Get().(*reader)
	defer readers.Put(r)
	r.rest = body
	s := Stored{Body: body, SHA256: sum}
	ok := r.entry(&s)
	if ok {
		s.Events = slices.Clone(r.events)
	}
	clear(r.events)
	r.events, r.rest, r.data = r.events[:0], nil, nil
	return s, ok
}

// entry reads an entry, the events into r.events.
func (r *reader) entry(s *Stored) bool {
	if !r.member('{', `"events":`) || !r.skip('[') {
		return false
	}
	for more := true; more; more = r.skip(',') {
		size := len(r.rest)
		r.events = append(r.events, Event{})
		if !r.event(&r.events[len(r.events)-1]) {
			return false
		}
		s.Sizes = append(s.Sizes, size-len(r.rest))
	}
	return r.skip(']') &&
		r.member(',', `"ledger_id":`) && readText(r, &s.LedgerID) &&
		r.member(',', `"prev":`) && readText(r, &s.Prev) &&
		r.member(',', `"seq":`) && r.unsigned(&s.Seq) &&
		r.member(',', `"time":`) && r.instant(&s.Time) &&
		r.member(',', `"v":`) && r.format(&s.V) &&
		r.member(',', `"writer":`) && readText(r, &s.Writer) &&
		r.skip('}') && len(r.rest) == 0
}

// format reads the format of an entry.
func (r *reader) format(to *int) bool {
	n, ok := r.integer()
	*to = int(n)
	return ok && n >= 1 && n <= NewestLogFormat
}

func readText[T ~string](r *reader, to *T) bool {
	text, ok := r.text()
	*to = T(r.keep(text))
	return ok
}

var eventDecoder = sync.OnceValue(func() decoder { return makeDecoder(reflect.TypeFor[Event](), layout{event: true}) })

// event reads an event. Its data stands before its type, and is read again if it was taken for that
// of another one.
func (r *reader) event(e *Event) bool {
	if !eventDecoder()(r, unsafe.Pointer(e)) || e.V != Format {
		return false
	}
	if e.Data != nil && e.Data.Type() == e.Type {
		return true
	}
	form, known := forms[e.Type]
	if !known {
		return false
	}
	rest := r.rest
	r.rest = r.data
	var ok bool
	e.Data, ok = form.own(r)
	ok = ok && len(r.rest) == 0
	r.rest = rest
	return ok
}

// usual is how the data of the five events of most effects begins. It is set in init because
// the forms lead back to it.
var usual []guess

type guess struct {
	begins string
	read   func(*reader) (Data, bool)
}

func init() {
	usual = []guess{
		{`{"binding":`, forms[TypePrepared].own}, {`{"permit":`, forms[TypePermitted].own}, {`{"intent":`, forms[TypeAdmitted].own},
		{`{"deadline_ms":`, forms[TypeDispatched].own}, {`{"credential_sha256":`, forms[TypeDispatched].own}, {`{"cost":`, forms[TypeSettled].own},
	}
}

// decodeData reads the data of an event as what it seems to be, which spares a pass to find its
// end. In any case it leaves the bytes for when the type is known.
func decodeData(r *reader, p unsafe.Pointer) bool {
	all := r.rest
	for _, g := range usual {
		if len(all) < len(g.begins) || string(all[:len(g.begins)]) != g.begins {
			continue
		}
		if d, ok := g.read(r); ok {
			*(*Data)(p), r.data = d, all[:len(all)-len(r.rest)]
			return true
		}
	}
	n := valueLen(all)
	r.data, r.rest = all[:n], all[n:]
	return true
}

// ownForm is how data of one type is read by its decoder.
func ownForm[T Data]() func(*reader) (Data, bool) {
	decode := sync.OnceValue(func() decoder { return makeDecoder(reflect.TypeFor[T](), layout{}) })
	var zero T
	room := sync.Pool{New: func() any { return new(T) }} // a value behind an interface is a copy
	return func(r *reader) (Data, bool) {
		d := room.Get().(*T)
		defer room.Put(d)
		ok := decode()(r, unsafe.Pointer(d))
		read := Data(*d)
		*d = zero
		return read, ok
	}
}
