package audit_test

import (
	"testing"

	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"pgregory.net/rapid"
)

func runPartialAudit(entries []events.Stored) audit.Report {
	a := audit.New()
	a.Part()
	for i := range entries {
		a.Body(entries[i].Body)
	}
	return a.Report()
}

// Auditing part of a valid log produces no findings, and the rules that depend on the start of the
// log are reported as having nothing to check (invariants U1 and U4). If an entry is missing, the
// audit reports the position of the gap.
func TestPartialValidLogHasNoFindings(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := rehearsal.Walker{World: rehearsal.New()}
		w.Pick = newUniformRand(t)
		for len(w.Entries) < 30 {
			w.Step()
		}
		from := 1 + w.Pick(20)
		part := w.Entries[from:]
		r := runPartialAudit(part)
		if r.First != nil || r.Begins != uint64(from)+1 || r.Entries != int64(len(part)) || r.Digest != "" {
			t.Fatalf("%+v", r)
		}
		if len(part) > 2 {
			gap := append(append([]events.Stored(nil), part[:1]...), part[2:]...)
			if f := runPartialAudit(gap).First; f == nil || f.Code != audit.SequenceGap || f.Position.Seq != part[2].Seq {
				t.Fatalf("%+v", f)
			}
		}
	})
	for _, rule := range runPartialAudit(newTamperedLog().Entries[1:]).Rules {
		if judged := map[string]bool{"no account is overdrawn at any position": true, "every decision is allowed by the law as logged": true}; judged[rule.Name] && rule.Checked > 0 {
			t.Errorf("%+v", rule)
		}
	}
}
