package audit_test

import (
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// withLastContract returns the valid log of w, in which another contract is then put in place of the last one.
func withLastContract(t *testing.T, w *rehearsal.World, c *operation.Contract) (*tamperedLog, events.Position) {
	t.Helper()
	l := newTamperedLogFromStory(&sampleLog{World: w})
	if f := runAudit(l.rebuildHashChain()).First; f != nil {
		t.Fatalf("finding in the valid log: %+v", *f)
	}
	return l, editNthEvent(l, "", len(w.State.Operations())-1, func(_ *event, d *events.OperationRegistered) { d.Digest, d.Contract = c.Digest, c.Text })
}

func TestAuditDetectsWorkUnderAClosedVersion(t *testing.T) {
	charge := func(payload string, replaces events.EffectID) aggregate.Prepare {
		c := rehearsal.PrepareAs(rehearsal.Producer, wire.PrepareRequest{TaskID: "t", Operation: "charge", Version: 1,
			Payload: events.Raw(payload), SealedContext: rehearsal.Sealed("run", "step")})
		c.Admit, c.Replaces = true, replaces
		return c
	}
	for _, name := range []string{"a new step", "a changed payload", "queued too late"} {
		t.Run(name, func(t *testing.T) {
			w := rehearsal.New()
			var first events.EffectID
			if name == "a changed payload" {
				first = w.Do(charge(`{"account":"a","amount":5}`, "")).EffectID
			}
			w.Do(w.RegisterBeside(rehearsal.Charge(2)))
			id := w.Do(charge(`{"account":"a","amount":6}`, first)).EffectID
			l, _ := withLastContract(t, w, rehearsal.Charge(2))
			want := editEvent(l, id, func(ev *event, d *events.Prepared) {
				if name == "queued too late" {
					d.QueuedAt = ev.Time
				}
			})
			wantFinding(t, runAudit(l.rebuildHashChain()).First, audit.Unauthorized, want)
		})
	}
}

func TestAuditDetectsQueuedAtInFormat8(t *testing.T) {
	w := rehearsal.NewIn(8)
	id := w.Do(rehearsal.Submit(rehearsal.Producer, "charge", `{"account":"a","amount":5}`, "run", "step")).EffectID
	l := newTamperedLogFromStory(&sampleLog{World: w})
	want := editEvent(l, id, func(ev *event, d *events.Prepared) { d.QueuedAt = ev.Time })
	wantFinding(t, runAudit(l.rebuildHashChain()).First, audit.UnknownVersion, want)
}

func TestAuditDetectsANewKeyWithoutSince(t *testing.T) {
	keyed := rehearsal.Contract(rehearsal.Charge(2).Text + "unique: {key: \"${payload.account}\"}\n")
	for name, act := range map[string]func(*rehearsal.World, events.EffectID){
		"being sent": func(w *rehearsal.World, id events.EffectID) { w.Do(w.Claim(id)) },
		"collected": func(w *rehearsal.World, id events.EffectID) {
			w.Do(w.Claim(id))
			w.Do(w.Report(id, events.OutcomeSucceeded, nil))
			w.Tick(72 * time.Hour)
			w.Do(aggregate.Collect{Limit: 10})
		},
		"in a gap": func(w *rehearsal.World, id events.EffectID) {
			w.Do(aggregate.Withdraw{Caller: rehearsal.Producer, EffectID: id})
			w.Do(aggregate.ConfirmPlace{Place: events.PlaceConfirmed{Node: rehearsal.Node, Place: "elsewhere"}, HistoryMissing: true, Since: w.At})
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := rehearsal.New()
			act(w, w.Do(rehearsal.Submit(rehearsal.Producer, "charge", `{"account":"a","amount":5}`, "run", "step")).EffectID)
			w.Do(w.RegisterBeside(keyed))
			l, want := withLastContract(t, w, keyed)
			wantFinding(t, runAudit(l.rebuildHashChain()).First, audit.RulesInvalid, want)
		})
	}
}

func TestAuditDetectsANewKeyOverAReservation(t *testing.T) {
	keyed := func(version int64, field string) *operation.Contract {
		return rehearsal.Contract(rehearsal.Charge(version).Text + "unique: {key: \"${payload." + field + "}\"}\n")
	}
	w := rehearsal.New()
	must := mustDoIn(t, w)
	must(aggregate.RegisterOperation{Contract: keyed(2, "amount")})
	id := must(rehearsal.Submit(rehearsal.Producer, "charge", `{"account":"a","amount":5}`, "run", "step"))
	must(aggregate.Revoke{Caller: rehearsal.Operator, EffectID: id})
	must(w.RegisterBeside(keyed(3, "account")))
	l, want := withLastContract(t, w, keyed(3, "account"))
	wantFinding(t, runAudit(l.rebuildHashChain()).First, audit.RulesInvalid, want)
}

func TestAuditDetectsAMiscalculatedRequest(t *testing.T) {
	allow := aggregate.ChangePolicy{Text: `permit(principal, action, resource);`}
	exact := rehearsal.Recorded("format1/start")
	exact.Tick(time.Minute)
	exact.Upgrade()
	exact.Do(aggregate.RegisterOperation{Contract: rehearsal.Contract(rehearsal.Price)})
	exact.Do(allow)
	exact.Do(rehearsal.Submit(rehearsal.Producer, "price", `{"amount":19.99}`, "run", "step"))

	w := rehearsal.NewInFormat1(rehearsal.Price)
	w.Upgrade()
	w.Do(allow)
	l := newTamperedLogFromStory(&sampleLog{World: w})
	forged := exact.Entries[len(w.Entries)].Entry
	forged.Writer = w.Life
	l.log = append(l.log, forged)
	if f := runAudit(l.rebuildHashChain()).First; f == nil || f.Code != audit.ContractMismatch || !strings.Contains(f.Message, "arithmetic") {
		t.Errorf("first finding = %+v, want one about the arithmetic", f)
	}
}
