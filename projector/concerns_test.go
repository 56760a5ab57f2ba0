package projector

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// concernsInState returns the concerns of the main tenant, newest first, by asking about every effect.
func concernsInState(w *rehearsal.World) (all []*aggregate.Concern) {
	for _, entry := range slices.Backward(w.Entries) {
		for _, ev := range slices.Backward(entry.Events) {
			if ev.Type != events.TypePrepared || ev.Tenant != "main" {
				continue
			}
			if c := w.State.ConcernAt(ev.EffectID, aggregate.Wait{}, w.At); c != nil {
				all = append(all, c)
			}
		}
	}
	return all
}

func checkConcerns(t *testing.T, w *rehearsal.World, p *Projection) {
	t.Helper()
	if w.State.Format() < 6 {
		return
	}
	var want, listed, surveyed []string
	total, counted := map[wire.AttentionCause]int64{}, map[wire.AttentionCause]int64{}
	for _, c := range concernsInState(w) {
		want = append(want, fmt.Sprint(c.Step.EffectID, " ", c.Cause))
		total[c.Cause]++
	}
	q, r := NewQueries(p, nil, fakeNode(0)), wire.ListRequest{Limit: 7, EffectFilter: wire.EffectFilter{Attention: true}}
	for _, x := range readAllPages(t, q, rehearsal.Operator, r, func() {}) {
		listed = append(listed, fmt.Sprint(x.EffectID, " ", x.Attention.Cause))
	}
	complete, refusal := q.Survey(t.Context(), rehearsal.Operator, r, func(x *wire.Effect) {
		surveyed = append(surveyed, fmt.Sprint(x.EffectID, " ", x.Attention.Cause))
	})
	if !slices.Equal(listed, want) || !slices.Equal(surveyed, want) || !complete {
		t.Fatalf("at entry %d: listed %v\nsurveyed %v (%v)\nwant %v", w.State.Seq(), listed, surveyed, refusal, want)
	}
	groups, _, err := p.Concerns(t.Context(), &rehearsal.Operator, nil)
	for _, g := range groups {
		counted[g.Cause] += g.Count
	}
	if err != nil || !maps.Equal(counted, total) {
		t.Fatalf("at entry %d: counted %v, %v, want %v", w.State.Seq(), counted, err, total)
	}
}

func TestJobIsListedWhileItsPollsAreUnanswered(t *testing.T) {
	w, p, applied := rehearsal.New(), newTestProjection(t), 0
	w.Do(aggregate.RegisterOperation{Contract: rehearsal.RetryingCharge()})
	id := w.Do(rehearsal.Submit(rehearsal.Producer, "charge", `{"account":"a","amount":5}`, "run", "s")).EffectID
	w.Do(w.Claim(id))
	accepted := w.Report(id, events.OutcomeSucceeded, nil)
	accepted.Result.Means = events.MeansAccepted
	w.Do(accepted)
	for _, isUnanswered := range []bool{false, true, false} {
		w.Tick(time.Second)
		w.Do(aggregate.AutoAttempt{EffectID: id, Dispatcher: w.Dispatcher()})
		end := w.End(id, events.OutcomeUnknown, false)
		end.Unanswered = isUnanswered
		w.Do(end)
		w.Tick(aggregate.AttentionGrace)
		w.Do(aggregate.Pause{Caller: rehearsal.Operator, Scope: wire.PauseScope{Operation: "note"}, Reason: "moves the log's time"})
		w.Do(aggregate.Resume{Caller: rehearsal.Operator, Scope: wire.PauseScope{Operation: "note"}})
		mustApply(t, p, w.Entries[applied:]...)
		applied = len(w.Entries)
		if got := len(concernsInState(w)) == 1; got != isUnanswered {
			t.Fatalf("needs attention = %t, want %t", got, isUnanswered)
		}
		checkConcerns(t, w, p)
	}
}

// The success of an attempt usually changes no row, but it does if a correction has stopped the attempt in flight.
func TestLateCorrectionIsListedAfterTheSendSucceeds(t *testing.T) {
	w, p := rehearsal.New(), newTestProjection(t)
	w.Do(aggregate.RegisterOperation{Contract: rehearsal.RetryingCharge()})
	id := w.Do(rehearsal.Submit(rehearsal.Producer, "charge", `{"account":"a","amount":9}`, "run", "s")).EffectID
	w.Do(w.Claim(id))
	correction := rehearsal.Submit(rehearsal.Producer, "charge", `{"account":"a","amount":6}`, "run", "s")
	correction.Replaces = id
	w.Do(correction)
	mustApply(t, p, w.Entries...)
	checkConcerns(t, w, p)

	applied := len(w.Entries)
	w.Do(w.Report(id, events.OutcomeSucceeded, nil))
	mustApply(t, p, w.Entries[applied:]...)
	if all := concernsInState(w); len(all) != 1 || all[0].Cause != causeSuperseded {
		t.Fatalf("concerns = %v, want one with the cause %s", all, causeSuperseded)
	}
	checkConcerns(t, w, p)
}

// A rebuild, or a standby that catches up, can store an effect's success together with its collection.
func TestLateCorrectionIsListedWhereverABatchEnds(t *testing.T) {
	w := rehearsal.New()
	w.Do(aggregate.RegisterOperation{Contract: rehearsal.RetryingCharge()})
	id := w.Do(rehearsal.Submit(rehearsal.Producer, "charge", `{"account":"a","amount":9}`, "run", "s")).EffectID
	w.Do(w.Claim(id))
	correction := rehearsal.Submit(rehearsal.Producer, "charge", `{"account":"a","amount":6}`, "run", "s")
	correction.Replaces = id
	w.Do(correction)
	w.Do(w.Report(id, events.OutcomeSucceeded, nil))
	w.Tick(49 * time.Hour)
	w.Do(aggregate.Collect{Limit: aggregate.MaxCollected})
	if all := concernsInState(w); w.State.Effect(id) != nil || len(all) != 1 || all[0].Cause != causeSuperseded {
		t.Fatalf("concerns = %v, want one with the cause %s, about a collected effect", all, causeSuperseded)
	}
	for end := 1; end < len(w.Entries); end++ {
		p := newTestProjection(t)
		mustApply(t, p, w.Entries[:end]...)
		mustDigest(t, p) // stores the rows
		mustApply(t, p, w.Entries[end:]...)
		checkConcerns(t, w, p)
	}
}

// An earlier release collects such a step, so its log must give the same records and no stale rows.
func TestDoubtEndsWithAnEarlierReleasesCollection(t *testing.T) {
	for collected := range 2 {
		w := rehearsal.New()
		w.Do(aggregate.RegisterOperation{Contract: rehearsal.Contract(rehearsal.RetryingCharge().Text + `secrets: [HOOK]
webhook: {verify: {scheme: stripe, secret: HOOK}, key: request.json.key, rules: [{when: request.json.paid, outcome: succeeded}]}
`)})
		request := rehearsal.Submit(rehearsal.Producer, "charge", `{"account":"a","amount":9}`, "run", "s")
		first := w.Do(request).EffectID
		w.Do(w.Claim(first))
		w.Do(w.Report(first, events.OutcomeUnknown, nil))
		w.Do(w.SettleAt(rehearsal.Operator, first, events.OutcomeFailed, events.Amounts{"usd_cents": 0}))
		request.Replaces = first
		second := w.Do(request).EffectID
		w.Do(aggregate.ReportWebhook{EffectID: first, Result: aggregate.Result{Outcome: events.OutcomeSucceeded, Means: events.MeansAccepted}})
		if all := concernsInState(w); len(all) != 1 || all[0].Step.EffectID != second {
			t.Fatalf("concerns = %v, want one about the replacement", all)
		}
		p := newTestProjection(t)
		mustApply(t, p, w.Entries...)
		mustDigest(t, p) // stores the rows
		checkConcerns(t, w, p)

		mustApply(t, p, forceCollection(w, []events.EffectID{first, second}[collected]))
		mustDigest(t, p)
		if checkConcerns(t, w, p); len(concernsInState(w)) > 0 {
			t.Errorf("concerns = %v, want none", concernsInState(w))
		}
	}
}

// forceCollection appends an entry that collects an effect, whatever the ledger would decide.
func forceCollection(w *rehearsal.World, id events.EffectID) events.Stored {
	head, data := w.State.Head(), events.Collected{Effects: []events.EffectID{id}, Horizon: w.At}
	stored := events.Seal(events.Entry{V: w.State.Format(), LedgerID: rehearsal.LedgerID, Seq: head.Seq + 1, Prev: head.SHA256, Time: w.At, Writer: w.Life,
		Events: []events.Event{{V: events.Format, ID: events.EventID(id), Type: data.Type(), Time: w.At, Tenant: events.SystemTenant, Actor: events.SystemActor, Data: data}}})
	w.State, w.Entries = w.State.Branch(), append(w.Entries, stored)
	w.State.Apply(&stored)
	return stored
}

func TestChargedGroupHasTheCharge(t *testing.T) {
	w, p := rehearsal.New(), newTestProjection(t)
	id := w.Do(rehearsal.Submit(rehearsal.Producer, "charge", `{"account":"a","amount":9}`, "run", "s")).EffectID
	w.Do(w.Claim(id))
	w.Do(w.Report(id, events.OutcomeFailed, nil))
	w.Do(w.Correct(rehearsal.Operator, id, events.Amounts{"usd_cents": 2}, false))
	mustApply(t, p, w.Entries...)
	groups, _, err := p.Concerns(t.Context(), &rehearsal.Operator, nil)
	if err != nil || len(groups) != 1 || groups[0].Cause != wire.AttentionCharged || !maps.Equal(groups[0].Amounts, events.Amounts{"usd_cents": 2}) {
		t.Errorf("groups = %+v, %v, want one that is charged 2 cents", groups, err)
	}
}
