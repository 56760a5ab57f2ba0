package audit_test

import (
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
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

func TestAuditDetectsPeriodShortenedByWrongClock(t *testing.T) {
	limits := []events.TaskLimit{{Unit: "effects", Max: 1, Window: "60s"}}
	for name, code := range map[events.OperationName]audit.Code{"charge": audit.LimitOverdrawn, "bill": audit.DuplicateBusinessKey} {
		s := &sampleLog{World: rehearsal.New()}
		if name == "bill" {
			s.Do(aggregate.RegisterOperation{Contract: rehearsal.Bill(1)})
			s.Do(aggregate.ChangePolicy{Text: rehearsal.BillPolicy})
		} else {
			s.Do(rehearsal.Amend(rehearsal.Operator, wire.TaskAmendRequest{TaskID: "t", Limits: &limits}))
		}
		id := s.Do(rehearsal.Submit(rehearsal.Producer, name, `{"account":"a","amount":5}`, "run", "first")).EffectID
		s.Do(s.Claim(id))
		s.Do(s.Report(id, events.OutcomeSucceeded, nil))
		s.Tick(time.Hour)
		s.Do(aggregate.ConfirmClock{Offset: time.Minute})
		entry := len(s.Entries) - 1
		s.Do(rehearsal.Submit(rehearsal.Producer, name, `{"account":"a","amount":5}`, "run", "second"))
		if r := runAudit(s.Entries); r.First != nil {
			t.Fatalf("first finding = %+v, want none", *r.First)
		}
		d := newTamperedLogFromStory(s)
		d.appendEvent(entry, events.Event{V: events.Format, Type: events.TypeClockConfirmed, Tenant: events.SystemTenant, Actor: events.SystemActor,
			Data: events.ClockConfirmed{OffsetMS: time.Hour.Milliseconds()}})
		if got := runAudit(d.rebuildHashChain()).First; got == nil || got.Code != code {
			t.Errorf("%s: first finding = %+v, want %s", name, got, code)
		}
	}
}

func TestAuditDetectsClaimOverLimitByConfirmedClock(t *testing.T) {
	limits := []events.TaskLimit{{Unit: "effects", Max: 1, Window: "60s"}}
	s := &sampleLog{World: rehearsal.New()}
	s.Do(rehearsal.Amend(rehearsal.Operator, wire.TaskAmendRequest{TaskID: "t", Limits: &limits}))
	admission := 0
	for _, step := range []events.CausalID{"first", "second"} {
		id := s.Do(rehearsal.Submit(rehearsal.Producer, "charge", `{"account":"a","amount":5}`, "run", step)).EffectID
		admission = len(s.Entries) - 1
		s.Do(s.Claim(id))
		s.Do(s.Report(id, events.OutcomeSucceeded, nil))
		s.Tick(time.Hour)
	}
	d := newTamperedLogFromStory(s)
	d.appendEvent(admission, events.Event{V: events.Format, Type: events.TypeClockConfirmed, Tenant: events.SystemTenant, Actor: events.SystemActor,
		Data: events.ClockConfirmed{OffsetMS: time.Hour.Milliseconds()}})
	if got := runAudit(d.rebuildHashChain()).First; got == nil || got.Code != audit.LimitOverdrawn {
		t.Errorf("first finding = %+v, want %s", got, audit.LimitOverdrawn)
	}
}
