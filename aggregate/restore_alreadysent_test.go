package aggregate_test

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

var sentAccount = aggregate.RecordAlreadySent{Operation: "bill", BusinessKeys: []string{"account/secret-7"}}

func (w *billFixture) sentStep(id events.EffectID) aggregate.RecordAlreadySent {
	return aggregate.RecordAlreadySent{Operation: "bill", IdempotencyKeys: []string{string(w.State.Effect(id).Prepared.Binding.IdempotencyKey)}}
}

func (w retryFixture) wantAuditToPass() {
	w.t.Helper()
	a := audit.New()
	for _, entry := range w.Entries {
		a.Entry(entry)
	}
	if f := a.Report().First; f != nil {
		w.t.Errorf("first finding = %+v, want none", *f)
	}
}

func (w *billFixture) wantAlreadySent(d aggregate.Decision) {
	w.t.Helper()
	v := w.view(d.EffectID)
	if d.Claimed || v.Reason != events.ReasonDuplicate || !v.AlreadySent {
		w.t.Errorf("claimed = %v, reason = %q, already_sent = %v, want an unclaimed duplicate that was already sent", d.Claimed, v.Reason, v.AlreadySent)
	}
	w.wantAdvice(d.EffectID, wire.AdviceStop)
}

func (w *billFixture) wantFromGap(d aggregate.Decision) events.EffectID {
	w.t.Helper()
	if v := w.view(d.EffectID); v.State != wire.StateUnknown || v.FromGap == nil || v.Permit.State != wire.PermitRefused {
		w.t.Errorf("state = %s, from_gap = %v, permit = %v, want an unknown effect from the gap without a permit", v.State, v.FromGap, v.Permit)
	}
	return d.EffectID
}

// loseSend loses a request's effect in a gap, and then records its idempotency key.
func (w *billFixture) loseSend(request aggregate.Prepare) {
	backup := len(w.Entries)
	sent := w.sentStep(w.mustDo(request))
	w.Restore(backup)
	w.mustDo(sent)
	w.mustDo(aggregate.ConfirmPlace{Place: events.PlaceConfirmed{Node: rehearsal.Node, Allowed: []events.OperationName{"bill"}}})
}

func TestAlreadySentKeyStopsEveryWayToSend(t *testing.T) {
	kinds := map[string]func(*billFixture, events.EffectID) aggregate.RecordAlreadySent{
		"idempotency key": (*billFixture).sentStep,
		"business key":    func(*billFixture, events.EffectID) aggregate.RecordAlreadySent { return sentAccount },
	}
	for kind, keyOf := range kinds {
		for way, try := range map[string]func(*billFixture, aggregate.Prepare){
			"request": func(w *billFixture, request aggregate.Prepare) {
				backup := len(w.Entries)
				sent := keyOf(w, w.mustDo(request))
				w.Restore(backup)
				w.mustDo(sent)
				w.mustDo(aggregate.ConfirmPlace{Place: events.PlaceConfirmed{Node: rehearsal.Node, Allowed: []events.OperationName{"bill"}}})
				for range 2 {
					if len(sent.IdempotencyKeys) > 0 {
						w.wantFromGap(w.Do(request))
					} else {
						w.wantAlreadySent(w.Do(request))
					}
					w.Tick(2 * rehearsal.BillWithin)
				}
			},
			"admission": func(w *billFixture, request aggregate.Prepare) {
				request.Admit = false
				id := w.mustDo(request)
				w.mustDo(keyOf(w, id))
				w.wantAlreadySent(w.Do(w.Admit(rehearsal.Producer, id)))
			},
			"approval after the key has lapsed": func(w *billFixture, _ aggregate.Prepare) {
				id := w.mustDo(w.billCommand(rehearsal.Producer, 0, 101))
				w.mustDo(keyOf(w, id))
				w.Tick(rehearsal.BillWithin)
				w.wantAlreadySent(w.Do(w.Approve(rehearsal.Approver, id)))
			},
			"claim": func(w *billFixture, request aggregate.Prepare) {
				id := w.mustDo(request)
				w.mustDo(keyOf(w, id))
				w.wantAlreadySent(w.Do(w.Claim(id)))
			},
			"retry": func(w *billFixture, request aggregate.Prepare) {
				id := w.mustDo(w.RateLimited(w.mustDo(w.Claim(w.mustDo(request)))))
				w.mustDo(keyOf(w, id))
				w.wantAdvice(id, wire.AdviceStop)
				if got := w.view(id).NotDone; got != nil {
					w.t.Errorf("not_done = %+v, want none", got)
				}
				w.wantAlreadySent(w.Do(rehearsal.Retry(w.State.Effect(id), "t")))
			},
			"retry after the key has lapsed": func(w *billFixture, request aggregate.Prepare) {
				id := w.mustDo(w.RateLimited(w.mustDo(w.Claim(w.mustDo(request)))))
				w.mustDo(keyOf(w, id))
				w.Tick(rehearsal.BillWithin)
				w.wantAdvice(w.Do(rehearsal.Retry(w.State.Effect(id), "t")).EffectID, wire.AdviceStop)
			},
			"resubmission": func(w *billFixture, request aggregate.Prepare) {
				id := w.lose(w.mustDo(request))
				w.mustDo(keyOf(w, id))
				w.wantResubmission(id, wire.DuplicateEffect)
			},
			"a claimed effect does not change": func(w *billFixture, request aggregate.Prepare) {
				id := w.mustDo(w.Claim(w.mustDo(request)))
				w.mustDo(keyOf(w, id))
				w.mustDo(aggregate.Sweep{Limit: 10, Recheck: true})
				w.wantAdvice(id, wire.AdviceWait)
				w.wantAdvice(w.mustDo(w.Report(id, events.OutcomeSucceeded, nil)), wire.AdviceDone)
			},
		} {
			t.Run(kind+"/"+way, func(t *testing.T) {
				w := newBillFixture(t)
				try(w, w.newBillCommand(rehearsal.Producer, billRequiresDuplicateApproval, 5))
				w.wantAuditToPass()
			})
		}
	}
}

func TestAlreadySentStepStopsOtherStepsOfItsAction(t *testing.T) {
	for name, reveal := range map[string]func(*billFixture, aggregate.Prepare){
		"the step is repeated": func(w *billFixture, request aggregate.Prepare) {
			w.loseSend(request)
			waiting := w.mustDo(w.billCommand(rehearsal.Other, 0, 5))
			w.wantAlreadySent(w.Do(request))
			w.wantAlreadySent(w.Do(w.Claim(waiting)))
		},
		"the repeat names a lost task": func(w *billFixture, request aggregate.Prepare) {
			w.loseSend(request)
			request.Request.TaskID = "lost"
			wantRefusal(w.t, w.Do(request), wire.UnknownTask)
			request.Payload = rehearsal.Submit(rehearsal.Producer, "bill", `{"account":"other","amount":5}`, "run", "other").Payload
			if d := w.Do(request); len(d.Events) > 0 {
				w.t.Errorf("events for another payload = %+v, want none", d.Events)
			}
		},
		"the key was also listed": func(w *billFixture, request aggregate.Prepare) {
			w.loseSend(request)
			listed := sentAccount
			w.mustDo(listed)
			w.mustDo(w.Settle(rehearsal.Operator, w.wantFromGap(w.Do(request)), events.OutcomeNoEffect))
			listed.Remove = true
			w.mustDo(listed)
		},
		"the log has an earlier attempt": func(w *billFixture, request aggregate.Prepare) {
			sent := w.sentStep(w.mustDo(w.RateLimited(w.mustDo(w.Claim(w.mustDo(request))))))
			for _, c := range w.State.ScanKeys(w.State.Head().Time, "bill")["bill"].Revealed(sent.IdempotencyKeys) {
				w.mustDo(c)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newBillFixture(t)
			reveal(w, w.newBillCommand(rehearsal.Producer, billRefusesDuplicates, 5))
			w.wantAlreadySent(w.Do(w.billCommand(rehearsal.Producer, 0, 5)))
			w.mustDo(w.OpenTask(rehearsal.Foreman, "t", "", usdCents(5), rehearsal.Stranger))
			w.mustDo(w.Claim(w.mustDo(w.billCommand(rehearsal.Stranger, 0, 5))))
			w.wantAuditToPass()
		})
	}
}

func TestAlreadySentKeysOfTenantsAreIndependent(t *testing.T) {
	w := newBillFixture(t)
	w.govern(billRefusesDuplicates)
	own, other := sentAccount, sentAccount
	own.Tenant, other.Tenant = "main", "side"
	removal := other
	removal.Remove = true
	for _, c := range []aggregate.Command{own, other, removal} {
		w.mustDo(c)
	}
	w.wantAlreadySent(w.Do(w.billCommand(rehearsal.Producer, 0, 5)))
	w.Tick(rehearsal.BillWithin)
	w.mustDo(other)
	if w.isKeyHeld() {
		t.Error("another tenant's record revived the key, want it lapsed")
	}
	w.wantAuditToPass()
}

func TestAlreadySentBusinessKeyEnds(t *testing.T) {
	removal := sentAccount
	removal.Remove = true
	for name, c := range map[string]struct {
		kind int64
		then func(*billFixture)
		held bool
	}{
		"just before within": {billRefusesDuplicates, func(w *billFixture) { w.Tick(rehearsal.BillWithin - time.Second) }, true},
		"after within":       {billRefusesDuplicates, func(w *billFixture) { w.Tick(rehearsal.BillWithin) }, false},
		"without within":     {billHoldsKeyForever, func(w *billFixture) { w.Tick(time.Hour) }, true},
		"removed":            {billHoldsKeyForever, func(w *billFixture) { w.mustDo(removal) }, false},
		"a new template":     {billHoldsKeyForever, func(w *billFixture) { w.changeKey(7, "customer") }, true},
	} {
		t.Run(name, func(t *testing.T) {
			w := newBillFixture(t)
			w.govern(c.kind)
			w.mustDo(sentAccount)
			c.then(w)
			if got := w.isKeyHeld(); got != c.held {
				t.Errorf("a new request is refused = %v, want %v", got, c.held)
			}
			w.wantAuditToPass()
		})
	}
}

func TestAlreadySentKeysFitInRecords(t *testing.T) {
	w := newBillFixture(t)
	limits := w.State.Head().Limits
	limits.RecordBytes = 4 << 10
	w.mustDo(aggregate.ChangeLimits{Limits: limits})
	all := aggregate.RecordAlreadySent{Operation: "bill"}
	for i := range 200 {
		all.IdempotencyKeys = append(all.IdempotencyKeys, "ek_"+string(events.DigestOf(i)))
		all.BusinessKeys = append(all.BusinessKeys, fmt.Sprint(i, strings.Repeat(`"`, 5*i)))
	}
	wantRefusal(t, w.Do(all), wire.RecordTooLarge)
	for _, part := range all.Split(limits) {
		w.mustDo(part)
	}
	if d := w.Do(all); !d.Repeat {
		t.Errorf("recording the keys again emits %d events and is refused with %v, want a repeat", len(d.Events), d.Refusal)
	}
}

// One scan of a snapshot, with later changes in memory, finds what version 0.9.0 finds in the whole state.
func TestOneScanFindsTheKeysOfSeparateScans(t *testing.T) {
	t.Parallel()
	seed, revealed, recorded := tiertest.Seed(t), 0, 0
	for run := range uint64(tiertest.Pick(4, 30, 200)) {
		w := newBacklogWalker(t, seed, run)
		for range 6 {
			stored, err := aggregate.Restore(rehearsal.NewSnapshot(w.State), 0)
			if err != nil {
				t.Fatal(err)
			}
			for range 40 {
				w.Step()
			}
			for _, entry := range w.Entries[stored.Seq():] {
				stored.Apply(&entry)
			}
			var names []events.OperationName
			for _, o := range w.State.Operations() {
				if o.Contract.Name == "bill" || w.Pick(2) == 0 {
					names = append(names, o.Contract.Name)
				}
			}
			var listed []string
			w.State.EachEffect(func(e *aggregate.Effect) bool {
				if keys := aggregate.PossibleKeys(w.State, e); w.Pick(3) == 0 {
					listed = append(listed, keys[w.Pick(len(keys))])
				}
				return true
			})
			var changes []aggregate.RecordAlreadySent
			for o, keys := range stored.ScanKeys(w.At, names...) {
				if want := aggregate.ReferenceKnownKeys(w.State, o, w.At); !reflect.DeepEqual(keys.KnownKeys, want) {
					t.Fatalf("run %d: keys of %s = %+v, want %+v", run, o, keys.KnownKeys, want)
				}
				wantSteps, want := aggregate.ReferenceRevealedKeys(w.State, o, listed)
				if got := keys.Revealed(listed); !reflect.DeepEqual(got, want) {
					t.Fatalf("run %d: revealed keys of %s = %+v, want %+v", run, o, got, want)
				}
				var steps []events.EffectID
				for e := range stored.StepsWithKeys(o, listed) {
					steps = append(steps, e.ID)
				}
				if !slices.Equal(steps, wantSteps) {
					t.Fatalf("run %d: steps of %s = %v, want %v", run, o, steps, wantSteps)
				}
				changes, revealed, recorded = append(changes, want...), revealed+len(want), recorded+len(keys.RecordedFor)
			}
			for _, c := range changes {
				w.Do(c)
			}
		}
	}
	if revealed == 0 || recorded == 0 {
		t.Errorf("the walks revealed %d lists and found %d recorded keys, want some of each", revealed, recorded)
	}
}

func TestScanForKeysReadsEachPageOnceAndReportsFailures(t *testing.T) {
	t.Parallel()
	w := newBacklogWalker(t, 1, 2)
	snapshot := rehearsal.NewSnapshot(w.State)
	stored, err := aggregate.Restore(snapshot, 0)
	if err != nil {
		t.Fatal(err)
	}
	reads := 0
	snapshot.BeforeRead = func() error { reads++; return nil }
	stored.ScanKeys(w.At, "note", "charge", "bill")["bill"].Revealed([]string{"ek_" + string(events.DigestBytes(nil))})
	if reads != 3 {
		t.Errorf("reads = %d, want one page each of tombstones, effects and business keys", reads)
	}
	failure := errors.New("unreadable")
	snapshot.BeforeRead = func() error { return failure }
	if stored.ScanKeys(w.At, "note"); !errors.Is(stored.Unread(), failure) {
		t.Errorf("read error = %v, want %v", stored.Unread(), failure)
	}
}
