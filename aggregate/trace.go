package aggregate

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"slices"
	"sync"

	"github.com/effectd/effectd/events"
)

// A Trace is a running digest of a state's history. Each value is a hash of the previous value and
// of every record that the latest entry changed. As a result, two replays of a log have equal
// traces until they diverge, and different traces from then on.
//
// The cost of updating a trace depends on the size of the change, not on the size of the state.
type Trace [16]byte

// Trace extends the given trace with the records that have changed since the state was branched or
// [State.ClearTouched] was last called. It returns the new trace and the keys of those records.
func (s *State) Trace(before Trace) (Trace, []Key) {
	touched := s.Touched()
	slices.SortFunc(touched, func(a, b Key) int { return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.ID, b.ID)) })
	buf := sketchPool.Get().(*sketch)
	defer sketchPool.Put(buf)
	all := append((*buf)[:0], before[:]...)
	for _, k := range touched {
		if k.Kind == KindTotal || k.Kind == KindTally { // derived from the other records
			continue
		}
		all = s.sketch(append(all, byte(k.Kind)).text(k.ID), k)
	}
	*buf = all
	sum := sha256.Sum256(all)
	return Trace(sum[:len(before)]), touched
}

var sketchPool = sync.Pool{New: func() any { return new(sketch) }}

// A sketch is a compact encoding of a record that is hashed into a [Trace]. Values that are
// computed while applying events are encoded directly, whereas data that is copied from events is
// represented by its digest. Strings are length-prefixed.
type sketch []byte

func (b sketch) text(s string) sketch {
	return append(binary.AppendUvarint(b, uint64(len(s))), s...)
}

func (b sketch) numbers(all ...int64) sketch {
	for _, n := range all {
		b = binary.AppendVarint(b, n)
	}
	return b
}

func (b sketch) flags(all ...bool) sketch {
	for _, f := range all {
		if f {
			b = append(b, 1)
		} else {
			b = append(b, 0)
		}
	}
	return b
}

func (b sketch) at(p events.Position) sketch { return b.numbers(int64(p.Seq), int64(p.Index)) }

func (b sketch) amounts(a events.Amounts) sketch {
	b = b.numbers(int64(len(a)))
	for _, u := range sortedUnits(a) {
		b = b.text(string(u)).numbers(a[u])
	}
	return b
}

// sketch appends the compact encoding of the record with key k to b. It appends nothing if the
// record has been removed.
func (s *State) sketch(b sketch, k Key) sketch {
	switch k.Kind {
	case KindHead:
		h := &s.head
		return b.text(string(h.Fingerprint)).at(h.Last).numbers(int64(h.Time), h.Retractions, h.LiveBytes, int64(s.holding), s.records)
	case KindTask:
		if t := findRecord(s, s.tasks, k.Kind, k.ID); t != nil {
			return b.task(t)
		}
	case KindRun:
		if r := findRecord(s, s.runs, k.Kind, k.ID); r != nil {
			return b.text(string(r.Principal)).text(string(r.Outcome)).flags(r.Cancelled).at(r.Position)
		}
	case KindEffect:
		if e := s.Effect(events.EffectID(k.ID)); e != nil {
			return b.effect(e)
		}
	case KindBusinessKey:
		if key := findRecord(s, s.keys, k.Kind, k.ID); key != nil {
			for _, h := range key.Holders {
				b = b.text(string(h.EffectID)).numbers(int64(h.Until)).at(h.Contradicted)
			}
		}
	default: // rules and collected effects
		record, _ := s.Record(k)
		return b.text(string(record))
	}
	return b
}

func (b sketch) task(t *Task) sketch {
	b = b.at(t.Position).numbers(int64(t.ExpiresAt), int64(t.Depth)).flags(t.Closed != nil).text(string(t.Parent))
	units := make([]events.Unit, 0, len(t.Accounts))
	for u := range t.Accounts {
		units = append(units, u)
	}
	slices.Sort(units)
	for _, u := range units {
		a := t.Accounts[u]
		b = b.text(string(u)).numbers(a.Max, a.Reserved, a.Spent, a.Unknown, a.Overrun)
	}
	return b
}

func (b sketch) effect(e *Effect) sketch {
	b = b.text(string(e.State)).text(string(e.Prepared.BindingDigest)).text(string(e.PermitSHA256)).at(e.Position)
	b = b.numbers(int64(e.CreatedAt), int64(e.UpdatedAt), e.Size, int64(len(e.Attempts)), int64(len(e.Contradicted)))
	b = b.flags(e.Permit != nil, e.AdmitError != nil, e.Admission != nil, e.Claim != nil, e.Unknown != nil, e.Refused != nil, e.Settled != nil, e.Acknowledged != nil)
	if a := e.Admission; a != nil {
		b = b.text(string(a.IntentSHA256)).text(string(a.Receipt.ReceiptID)).at(a.Position)
	}
	if c := e.Claim; c != nil {
		b = b.text(string(c.NonceSHA256)).at(c.Position)
	}
	if u := e.Unknown; u != nil {
		b = b.text(string(u.Reason)).numbers(int64(u.Since))
	}
	for i := range e.Attempts {
		b = b.text(string(e.Attempts[i].AttemptID)).text(string(e.Attempts[i].Result))
	}
	if r := e.Refused; r != nil {
		b = b.text(string(r.Reason))
	}
	if d := e.Settled; d != nil {
		b = b.text(string(d.Outcome)).text(string(d.Means)).text(string(d.Reason)).text(d.ProviderRef).amounts(d.Cost).amounts(d.Overrun)
		b = b.flags(d.Late, d.CostInvalid, d.AuditIncomplete)
	}
	if c := e.Completion; c != nil {
		b = b.text("completion").text(string(c.Outcome)).amounts(c.Cost).numbers(int64(c.At))
	}
	if p := e.Polling; p != nil {
		b = b.text("polling").numbers(int64(p.Next), int64(p.Until), int64(p.Polls))
	}
	for _, a := range e.Approvals {
		b = b.text("approval").text(string(a.StatementSHA256))
	}
	if e.Spooled {
		b = b.text("spooled")
	}
	if n := e.NotAdmitted; n != nil {
		b = b.text("not admitted").text(n.Code).text(n.Field).numbers(int64(n.Times), int64(n.At))
	}
	return b
}
