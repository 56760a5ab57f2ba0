package audit_test

import (
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
)

func TestAuditDetectsIgnoredWrongClock(t *testing.T) {
	for method, code := range map[events.Method]audit.Code{events.MethodQuery: audit.OutcomeUnfounded, events.MethodResubmitSameKey: audit.RetryUnfounded} {
		s := &sampleLog{World: rehearsal.New()}
		id := s.Do(rehearsal.Submit(rehearsal.Producer, "charge", `{"account":"a","amount":5}`, "run", "step")).EffectID
		s.Do(s.Claim(id))
		s.Do(s.Report(id, events.OutcomeUnknown, nil))
		s.Tick(time.Hour)
		s.Do(s.Start(rehearsal.Operator, id, method))
		end := s.End(id, events.OutcomeUnknown, method == events.MethodQuery)
		end.Result.Evidence.Rule, end.Result.Evidence.Status = "reconcile.rules[1]", 404
		s.Do(end)
		if r := runAudit(s.Entries); r.First != nil {
			t.Fatalf("first finding = %+v, want none", *r.First)
		}
		d := newTamperedLogFromStory(s)
		entry, _ := findEvent[events.Unknown](d, id, 0)
		d.appendEvent(entry, events.Event{V: events.Format, Type: events.TypeClockConfirmed, Tenant: events.SystemTenant, Actor: events.SystemActor, Data: events.ClockConfirmed{}})
		if got := runAudit(d.rebuildHashChain()).First; got == nil || got.Code != code {
			t.Errorf("%s: first finding = %+v, want %s", method, got, code)
		}
	}
}
