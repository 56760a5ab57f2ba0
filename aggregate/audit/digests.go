package audit

import "github.com/effectd/effectd/events"

// Digested is an entry with the digests that follow from it alone. They depend on no other entry,
// so many entries can be digested at the same time.
type Digested struct {
	events.Stored
	sha256 events.Digest // of its bytes
	sums   []sums        // of each event
}

// sums are the digests of what one event holds whole; only those of its type are set.
type sums struct {
	payload, context, binding events.Digest
	intent                    events.Digest
	permitSums
}

// permitSums are the digests of a permit that its admission names.
type permitSums struct{ permit, authorization events.Digest }

func sumsOfPermit(p *events.Permit) permitSums {
	return permitSums{events.DigestOf(p), events.DigestOf(&p.Authorization)}
}

// Digest prepares an entry for [Audit.Next]. The entry is one that [events.Open] or a log has
// given, which has hashed its bytes; they are not hashed again. It is safe for concurrent use.
func Digest(e events.Stored) Digested {
	d := Digested{Stored: e, sha256: e.SHA256, sums: make([]sums, len(e.Events))}
	for i := range e.Events {
		d.sums[i] = sumsOf(e.Events[i].Data)
	}
	return d
}

func sumsOf(data events.Data) (s sums) {
	switch d := data.(type) {
	case events.Prepared:
		s.payload, s.context, s.binding = events.DigestBytes(d.Payload), events.DigestOf(&d.Context), events.DigestOf(&d.Binding)
	case events.Permitted:
		s.permitSums = sumsOfPermit(&d.Permit)
	case events.Admitted:
		s.intent = events.DigestOf(&d.Intent)
	default: // nothing of it is digested
	}
	return s
}
