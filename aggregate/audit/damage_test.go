package audit_test

import (
	"encoding/binary"
	"slices"
	"testing"

	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/oklog/ulid/v2"
)

// tamperedLog holds an editable copy of a test scenario's log. Tests use it to simulate an attacker
// who has write access to the log and can recompute the hash chain.
type tamperedLog struct {
	*sampleLog
	log   []events.Entry
	fresh uint64
}

func newTamperedLog() *tamperedLog { return newTamperedLogFromStory(newSampleLog()) }

func newTamperedLogFromStory(s *sampleLog) *tamperedLog {
	d := &tamperedLog{sampleLog: s}
	for i := range d.Entries {
		e := d.Entries[i].Entry
		e.Events = slices.Clone(e.Events)
		d.log = append(d.log, e)
	}
	return d
}

// rebuildHashChain renumbers all entries and recomputes the hash chain.
func (d *tamperedLog) rebuildHashChain() []events.Stored {
	var out []events.Stored
	prev := events.ZeroDigest
	for i, e := range d.log {
		e.Seq, e.Prev = uint64(i+1), prev
		s := events.Seal(e)
		prev = s.SHA256
		out = append(out, s)
	}
	return out
}

// findEvent finds an effect's n-th event of type T, and returns the index of its entry and its
// index within that entry. If `id` is empty, it searches the events that do not belong to any
// effect.
func findEvent[T events.Data](d *tamperedLog, id events.EffectID, n int) (entry, index int) {
	for i := range d.log {
		for j := range d.log[i].Events {
			ev := &d.log[i].Events[j]
			if _, is := ev.Data.(T); is && ev.EffectID == id {
				n--
				if n < 0 {
					return i, j
				}
			}
		}
	}
	panic("the story has no such event")
}

// findFirstEvent returns the position of the first event that satisfies a predicate.
func (d *tamperedLog) findFirstEvent(is func(*event) bool) events.Position {
	for i := range d.log {
		if j := slices.IndexFunc(d.log[i].Events, func(ev event) bool { return is(&ev) }); j >= 0 {
			return position(i, j)
		}
	}
	panic("the story has no such event")
}

func position(entry, index int) events.Position {
	return events.Position{Seq: uint64(entry + 1), Index: index}
}

// editEvent calls f to modify the effect's first event of type T, and returns that event's
// position.
func editEvent[T events.Data](d *tamperedLog, id events.EffectID, f func(*events.Event, *T)) events.Position {
	return editNthEvent(d, id, 0, f)
}

func editNthEvent[T events.Data](d *tamperedLog, id events.EffectID, n int, f func(*events.Event, *T)) events.Position {
	i, j := findEvent[T](d, id, n)
	ev := &d.log[i].Events[j]
	data := ev.Data.(T)
	f(ev, &data)
	ev.Data = data
	return position(i, j)
}

// makeUnknown turns a settlement into a timeout.
func makeUnknown(ev *events.Event) {
	ev.Type, ev.Data = events.TypeUnknown, events.Unknown{About: ev.Data.(events.Settled).About, Reason: events.ReasonTimeout}
}

// dropEvent removes an event, and returns the position of the effect's next event.
func dropEvent[T events.Data](d *tamperedLog, id events.EffectID) events.Position {
	i, j := findEvent[T](d, id, 0)
	d.log[i].Events = slices.Delete(d.log[i].Events, j, j+1)
	if len(d.log[i].Events) == 0 {
		d.log = slices.Delete(d.log, i, i+1)
		j = 0
	}
	for ; i < len(d.log); i, j = i+1, 0 {
		for ; j < len(d.log[i].Events); j++ {
			if d.log[i].Events[j].EffectID == id {
				return position(i, j)
			}
		}
	}
	return events.Position{}
}

// appendEvent gives an event a valid envelope and appends it to the specified entry.
func (d *tamperedLog) appendEvent(entry int, ev events.Event) events.Position {
	e := &d.log[entry]
	ev.V, ev.Time, ev.Type, ev.ID = events.Format, e.Time, ev.Data.Type(), events.EventID(d.newID(e.Time))
	e.Events = append(e.Events, ev)
	return position(entry, len(e.Events)-1)
}

// newID returns a unique ULID with the given timestamp.
func (d *tamperedLog) newID(t events.Instant) string {
	d.fresh++
	var id ulid.ULID
	_ = id.SetTime(uint64(t.Time().UnixMilli()))
	binary.BigEndian.PutUint64(id[8:], 1<<62+d.fresh)
	return id.String()
}

// duplicateEvent appends a copy of an event to the entry that contains it, and gives the copy a new
// ID.
func duplicateEvent[T events.Data](d *tamperedLog, id events.EffectID) events.Position {
	i, j := findEvent[T](d, id, 0)
	return d.appendEvent(i, d.log[i].Events[j])
}

// A tamperCase is a test case that tampers with a log in one particular way. Its `do` function
// modifies the log and returns the position at which the audit should report a finding.
type tamperCase struct {
	name string
	code audit.Code
	do   func(*tamperedLog) events.Position
}

// For each kind of tampering, the audit's first finding has the expected code and position
// (invariant U3).
func TestAuditDetectsTampering(t *testing.T) {
	for _, c := range slices.Concat(entryTamperCases, bindingTamperCases, authorityTamperCases, rulesTamperCases, admissionTamperCases, resultTamperCases, orderTamperCases) {
		t.Run(c.name, func(t *testing.T) {
			d := newTamperedLog()
			want := c.do(d)
			wantFinding(t, runAudit(d.rebuildHashChain()).First, c.code, want)
		})
	}
}

// The audit reports tampering at the correct position even if the log contains hundreds of other
// effects. The test cases share one log, and each of them modifies its own copy.
func TestAuditDetectsTamperingInLargeLog(t *testing.T) {
	tiertest.System(t)
	s := newSampleLogWithEarlierEffects(200)
	kinds := slices.Concat(entryTamperCases, bindingTamperCases, authorityTamperCases, rulesTamperCases, admissionTamperCases, resultTamperCases, orderTamperCases)
	if len(kinds) < 40 {
		t.Errorf("%d kinds", len(kinds))
	}
	for _, c := range kinds {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			d := newTamperedLogFromStory(s)
			want := c.do(d)
			wantFinding(t, runAudit(d.rebuildHashChain()).First, c.code, want)
		})
	}
}

func wantFinding(t *testing.T, got *audit.Finding, code audit.Code, where events.Position) {
	t.Helper()
	switch {
	case got == nil:
		t.Errorf("not found, want %s at %s", code, where)
	case got.Code != code || got.Position != where:
		t.Errorf("%s at %s (%s), want %s at %s", got.Code, got.Position, got.Message, code, where)
	}
}

// The audit detects tampering if the hash chain was not recomputed.
func TestAuditDetectsBrokenHashChain(t *testing.T) {
	entries := newSampleLog().Entries
	n := len(entries)
	for _, c := range []struct {
		name  string
		code  audit.Code
		where uint64
		log   []events.Stored
	}{
		{"an entry is missing", audit.SequenceGap, 7, slices.Concat(entries[:5], entries[6:])},
		{"an entry is duplicated", audit.SequenceGap, 5, slices.Concat(entries[:5], entries[4:])},
		{"two entries are swapped", audit.SequenceGap, 6, slices.Concat(entries[:4], entries[5:6], entries[4:5], entries[6:])},
		{"the first entry is missing", audit.SequenceGap, 2, entries[1:]},
		{"an entry is replaced", audit.ChainBroken, 7, slices.Concat(entries[:5], editAndResealEntry(entries[5], func(e *events.Entry) { e.Writer = "W2" }), entries[6:])},
		{"an entry is renumbered over a gap", audit.ChainBroken, 6, slices.Concat(entries[:5], editAndResealEntry(entries[6], func(e *events.Entry) { e.Seq = 6 }))},
		{"the last entry has the wrong prev", audit.ChainBroken, uint64(n), slices.Concat(entries[:n-1], editAndResealEntry(entries[n-1], func(e *events.Entry) { e.Prev = events.ZeroDigest }))},
	} {
		t.Run(c.name, func(t *testing.T) { wantFinding(t, runAudit(c.log).First, c.code, events.Position{Seq: c.where}) })
	}
}

func editAndResealEntry(s events.Stored, f func(*events.Entry)) []events.Stored {
	e := s.Entry
	f(&e)
	return []events.Stored{events.Seal(e)}
}

// A malformed entry is reported as a finding, and the audit continues with the next entry.
func TestAuditDetectsMalformedEntries(t *testing.T) {
	entries := newSampleLog().Entries
	for _, c := range []struct {
		name string
		code audit.Code
		body []byte
	}{
		{"invalid JSON", audit.CorruptEntry, []byte("{")},
		{"not canonical", audit.CorruptEntry, append([]byte(" "), entries[3].Body...)},
		{"truncated", audit.CorruptEntry, entries[3].Body[:len(entries[3].Body)/2]},
		{"another version", audit.UnknownVersion, events.Seal(events.Entry{V: events.NewestLogFormat + 1, Seq: 4, Events: entries[3].Events, Time: entries[3].Time}).Body},
	} {
		a := audit.New()
		for i := range entries[:3] {
			a.Body(entries[i].Body)
		}
		a.Body(c.body)
		next := events.Seal(events.Entry{V: entries[4].V, LedgerID: entries[4].LedgerID, Seq: 5, Prev: events.DigestBytes(c.body), Time: entries[4].Time, Events: entries[4].Events})
		a.Body(next.Body)
		r := a.Report()
		wantFinding(t, r.First, c.code, events.Position{Seq: 4})
		if r.Rules[0].Violations != 0 || r.Rules[1].Violations != 0 {
			t.Errorf("%s: the chain after the entry is valid, but got %+v", c.name, r.Rules[:2])
		}
	}
}

// undetectableTampering lists the kinds of tampering that the package documentation describes as
// undetectable without a signed head.
var undetectableTampering = map[string]func(*tamperedLog){
	"the end is cut off": func(d *tamperedLog) { d.log = d.log[:len(d.log)-4] },
	"a run's end":        func(d *tamperedLog) { dropEvent[events.RunCancelled](d, "") },
	"evidence": func(d *tamperedLog) {
		editEvent(d, d.sent, func(_ *event, s *events.Settled) { s.Evidence.Status = 201 })
	},
	"a provider reference": func(d *tamperedLog) { editEvent(d, d.sent, func(_ *event, s *events.Settled) { s.ProviderRef = "x" }) },
	"a measured cost": func(d *tamperedLog) {
		editEvent(d, d.lost, func(_ *event, s *events.Settled) { s.Cost, s.StatedCost = cents(1), cents(1) })
	},
	"a dispatcher's outcome": func(d *tamperedLog) {
		editEvent(d, d.lost, func(_ *event, s *events.Settled) { s.Outcome = events.OutcomeFailed })
	},
	"the digest of a request": func(d *tamperedLog) {
		editEvent(d, d.sent, func(_ *event, p *events.Prepared) { p.RequestSHA256 = events.ZeroDigest })
	},
	"the digest of a nonce": func(d *tamperedLog) {
		editEvent(d, d.sent, func(_ *event, c *events.Dispatched) { c.NonceSHA256 = events.ZeroDigest })
	},
	"the name of the program":      func(d *tamperedLog) { editEvent(d, "", func(_ *event, o *events.LedgerOpened) { o.Program = "x" }) },
	"the writer of the last entry": func(d *tamperedLog) { d.log[len(d.log)-1].Writer = "another" },
}

// TestDocumentedUndetectableTamperingPassesAudit checks that the audit really does miss each kind
// of tampering that doc.go lists as undetectable, so that the list stays accurate.
func TestDocumentedUndetectableTamperingPassesAudit(t *testing.T) {
	for name, do := range undetectableTampering {
		d := newTamperedLog()
		do(d)
		if f := runAudit(d.rebuildHashChain()).First; f != nil {
			t.Errorf("%s: got %+v, but doc.go lists this as undetectable", name, *f)
		}
	}
}
