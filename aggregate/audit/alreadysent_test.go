package audit_test

import (
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
)

func TestAuditChecksAlreadySentKeys(t *testing.T) {
	s := &sampleLog{World: rehearsal.New()}
	s.Do(aggregate.RegisterOperation{Contract: rehearsal.Bill(1)})
	s.Do(aggregate.ChangePolicy{Text: rehearsal.BillPolicy})
	bill := func(account string) events.EffectID {
		return s.Do(rehearsal.Submit(rehearsal.Producer, "bill", `{"account":"`+account+`","amount":5}`, "run", events.CausalID(account))).EffectID
	}
	claimed := bill("a")
	s.Do(aggregate.RecordAlreadySent{Operation: "bill", BusinessKeys: []string{"account/b"}})
	s.Do(s.Claim(claimed))
	refused := bill("b")
	if r := runAudit(s.Entries); r.First != nil {
		t.Fatalf("first finding = %+v, want none", *r.First)
	}
	for _, c := range []tamperCase{
		{"a claim with a recorded business key", audit.DuplicateBusinessKey, func(d *tamperedLog) events.Position {
			editEvent(d, "", func(_ *event, x *events.AlreadySent) { x.BusinessKeys = []string{"account/a"} })
			return firstEventPosition[events.Dispatched](d, claimed)
		}},
		{"a claim with a recorded idempotency key", audit.DuplicateBusinessKey, func(d *tamperedLog) events.Position {
			key := string(s.State.Effect(claimed).Prepared.Binding.IdempotencyKey)
			editEvent(d, "", func(_ *event, x *events.AlreadySent) { x.IdempotencyKeys = []string{key[len("ek_"):][:32]} })
			return firstEventPosition[events.Dispatched](d, claimed)
		}},
		{"a refusal for a removed key", audit.ReasonUnfounded, func(d *tamperedLog) events.Position {
			editEvent(d, "", func(_ *event, x *events.AlreadySent) { x.Removed = true })
			return firstEventPosition[events.Refused](d, refused)
		}},
		{"a key that lapses early", audit.ContractMismatch, func(d *tamperedLog) events.Position {
			return editEvent(d, "", func(_ *event, x *events.AlreadySent) { x.Until-- })
		}},
		{"keys from a producer", audit.Unauthorized, func(d *tamperedLog) events.Position {
			return editEvent(d, "", func(ev *event, _ *events.AlreadySent) { ev.Actor = rehearsal.Producer.Actor() })
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			d := newTamperedLogFromStory(s)
			want := c.do(d)
			wantFinding(t, runAudit(d.rebuildHashChain()).First, c.code, want)
		})
	}
}
