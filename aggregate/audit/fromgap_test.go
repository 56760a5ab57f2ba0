package audit_test

import (
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
)

func TestAuditChecksEffectsFromAGap(t *testing.T) {
	s := &sampleLog{World: rehearsal.New()}
	s.Do(aggregate.RegisterOperation{Contract: rehearsal.Contract(rehearsal.Bill(3).Text + `secrets: [HOOK]
webhook:
  verify: {scheme: stripe, secret: HOOK}
  key: request.json.key
  rules: [{when: request.json.type == "failed", outcome: failed, final: true}]
`)})
	s.Do(aggregate.ChangePolicy{Text: rehearsal.BillPolicy})
	bill := func(account string, replaces events.EffectID) events.EffectID {
		c := rehearsal.Submit(rehearsal.Producer, "bill", `{"account":"`+account+`","amount":5}`, "run", events.CausalID(account))
		c.Replaces = replaces
		return s.Do(c).EffectID
	}
	decline := func(id events.EffectID) events.EffectID {
		s.Do(s.Claim(id))
		return s.Do(s.Report(id, events.OutcomeFailed, cents(0))).EffectID
	}
	keyOf := func(id events.EffectID) string { return string(s.State.Effect(id).Prepared.Binding.IdempotencyKey) }
	old := decline(bill("old", ""))
	backup := len(s.Entries)
	lost := decline(bill("paid", ""))
	firstKey, laterKey, otherKey := keyOf(lost), keyOf(bill("paid", lost)), keyOf(bill("other", ""))
	s.Tick(time.Second)
	s.Restore(backup)
	s.Do(aggregate.RecordAlreadySent{Operation: "bill", IdempotencyKeys: []string{laterKey, otherKey}})
	s.Do(aggregate.ConfirmPlace{Place: events.PlaceConfirmed{Node: rehearsal.Node, Allowed: []events.OperationName{"bill"},
		Lists: []events.SentList{{Operation: "bill", HasBusinessKeys: true}}}})
	s.Do(aggregate.ReportKey{Operation: "bill", KeyReported: events.KeyReported{Fingerprint: events.ZeroDigest, IdempotencyKey: otherKey, Outcome: events.OutcomeFailed}})
	paid := bill("paid", "")
	s.Do(s.Start(rehearsal.Operator, paid, events.MethodQuery))
	s.Do(s.End(paid, events.OutcomeSucceeded, false))
	replacement := bill("old", old)
	s.Do(aggregate.DismissDenials{Caller: rehearsal.Operator, Cause: "already_sent", Operation: "bill", Through: s.At, Reason: "declined"})
	if r := runAudit(s.Entries); r.First != nil {
		t.Fatalf("first finding = %+v, want none", *r.First)
	}
	editList := func(d *tamperedLog, keys ...string) {
		editEvent(d, "", func(_ *event, x *events.AlreadySent) { x.IdempotencyKeys = append(keys, otherKey) })
	}
	editLists := func(d *tamperedLog, lists ...events.SentList) events.Position {
		i, j := findEvent[events.LedgerRecovered](d, "", 1)
		x := d.log[i].Events[j].Data.(events.LedgerRecovered)
		confirmed := *x.Confirmed
		confirmed.Lists, x.Confirmed = lists, &confirmed
		d.log[i].Events[j].Data = x
		return firstEventPosition[events.Prepared](d, replacement)
	}
	for _, c := range []tamperCase{
		{"no listed key", audit.IllegalTransition, func(d *tamperedLog) events.Position {
			editList(d)
			return firstEventPosition[events.Prepared](d, paid)
		}},
		{"another key is listed", audit.IllegalTransition, func(d *tamperedLog) events.Position {
			editList(d, firstKey)
			return firstEventPosition[events.Prepared](d, paid)
		}},
		{"it does not become unknown", audit.IllegalTransition, func(d *tamperedLog) events.Position {
			dropEvent[events.Unknown](d, paid)
			return firstEventPosition[events.Prepared](d, paid)
		}},
		{"it reserves nothing", audit.ReservationWrong, func(d *tamperedLog) events.Position {
			return editEvent(d, paid, func(_ *event, x *events.Unknown) {
				x.Reservation = &events.Reservation{ReservationID: x.Reservation.ReservationID}
			})
		}},
		{"a success with two listed keys", audit.Unauthorized, func(d *tamperedLog) events.Position {
			editList(d, firstKey, laterKey)
			return firstEventPosition[events.Settled](d, paid)
		}},
		{"a success after a webhook for its key", audit.Unauthorized, func(d *tamperedLog) events.Position {
			editEvent(d, "", func(_ *event, x *events.KeyReported) { x.IdempotencyKey = laterKey })
			return firstEventPosition[events.Settled](d, paid)
		}},
		{"a webhook for a key that is not listed", audit.IllegalTransition, func(d *tamperedLog) events.Position {
			return editEvent(d, "", func(_ *event, x *events.KeyReported) { x.IdempotencyKey = firstKey })
		}},
		{"a replacement without a list", audit.RetryUnfounded, func(d *tamperedLog) events.Position { return editLists(d) }},
		{"a replacement without business keys", audit.RetryUnfounded, func(d *tamperedLog) events.Position {
			return editLists(d, events.SentList{Operation: "bill"})
		}},
		{"a producer dismisses keys", audit.Unauthorized, func(d *tamperedLog) events.Position {
			return editEvent(d, "", func(ev *event, _ *events.KeysDismissed) { ev.Actor = rehearsal.Producer.Actor() })
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			d := newTamperedLogFromStory(s)
			want := c.do(d)
			wantFinding(t, runAudit(d.rebuildHashChain()).First, c.code, want)
		})
	}
}
