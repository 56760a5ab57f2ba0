package audit_test

import (
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
)

// An archive segment that does not follow the previous segment is refused by the writer and
// detected by the audit.
func TestAuditDetectsForgedArchiveEvents(t *testing.T) {
	s := &sampleLog{World: rehearsal.New()}
	record := func(first, last uint64) aggregate.RecordArchived {
		return aggregate.RecordArchived{Segment: events.Archived{Dir: "/archive", First: first, Last: last, LastSHA256: events.ZeroDigest,
			ManifestSHA256: events.DigestOf([]uint64{first, last})}}
	}
	s.Do(record(1, 1))
	s.Do(record(2, 3))
	if d := s.Do(record(2, 3)); !d.Repeat {
		t.Errorf("%+v", d)
	}
	for _, c := range []aggregate.RecordArchived{record(3, 4), record(5, 5), record(4, 3), record(4, s.State.Seq()+1)} {
		if s.World.Do(c).Refusal == nil {
			t.Errorf("%+v was recorded", c)
		}
	}
	if f := runAudit(s.Entries).First; f != nil {
		t.Fatalf("%+v", *f)
	}
	second := func(f func(*event, *events.Archived)) func(*tamperedLog) events.Position {
		return func(d *tamperedLog) events.Position { return editNthEvent(d, "", 1, f) }
	}
	for _, c := range []tamperCase{
		{"by a user", audit.Unauthorized, second(func(ev *event, _ *events.Archived) { ev.Actor = rehearsal.Operator.Actor() })},
		{"after a gap", audit.SequenceGap, second(func(_ *event, a *events.Archived) { a.First++ })},
		{"of its own entry", audit.SequenceGap, second(func(_ *event, a *events.Archived) { a.Last = s.State.Seq() })},
		{"without a manifest", audit.DigestMismatch, second(func(_ *event, a *events.Archived) { a.ManifestSHA256 = "" })},
	} {
		t.Run(c.name, func(t *testing.T) {
			d := newTamperedLogFromStory(s)
			want := c.do(d)
			wantFinding(t, runAudit(d.rebuildHashChain()).First, c.code, want)
		})
	}
}
