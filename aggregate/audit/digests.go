package audit

import "github.com/effectd/effectd/events"

// Digested is an entry with its precomputed digests. The digests do not depend on other entries, so
// entries can be digested concurrently.
type Digested struct {
	events.Stored
	sha256 events.Digest  // digest of the entry's bytes
	sums   []eventDigests // one element per event
}

// eventDigests contains the digests of the objects in a single event. Only the fields that apply to
// the event's type are set.
type eventDigests struct {
	payload, context, binding events.Digest
	intent                    events.Digest
	permitDigests
}

// permitDigests contains the permit and authorization digests that an admission refers to.
type permitDigests struct{ permit, authorization events.Digest }

func digestPermit(p *events.Permit) permitDigests {
	return permitDigests{events.DigestOf(p), events.DigestOf(&p.Authorization)}
}

// Digest computes the digests that [Audit.Next] needs to check an entry. It trusts the entry's own
// hash instead of recomputing it, so the entry must have been returned by [events.Open] or read
// from a log. Digest is safe for concurrent use.
func Digest(e events.Stored) Digested {
	d := Digested{Stored: e, sha256: e.SHA256, sums: make([]eventDigests, len(e.Events))}
	for i := range e.Events {
		d.sums[i] = digestEvent(e.Events[i].Data)
	}
	return d
}

func digestEvent(data events.Data) (s eventDigests) {
	switch d := data.(type) {
	case events.Prepared:
		s.payload, s.context, s.binding = events.DigestBytes(d.Payload), events.DigestOf(&d.Context), events.DigestOf(&d.Binding)
	case events.Permitted:
		s.permitDigests = digestPermit(&d.Permit)
	case events.Admitted:
		s.intent = events.DigestOf(&d.Intent)
	default: // other events contain nothing to digest
	}
	return s
}
