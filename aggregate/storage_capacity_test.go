package aggregate_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// tightLimits returns limits under which a ledger is full after a few effects.
func tightLimits() events.Limits {
	l := rehearsal.Limits
	l.LiveBytes = 96 << 10
	return l
}

// withMaxEvidence pads a result's evidence to the largest size that is stored without trimming.
func withMaxEvidence(r aggregate.Result) aggregate.Result {
	long := strings.Repeat("x", 8<<10)
	r.Evidence.Detail, r.Evidence.Rule = long[:1000], long[:700]
	if r.Outcome == events.OutcomeUnknown {
		r.Evidence.Reference = long[:1000]
		return r
	}
	r.Evidence.Named = events.CanonicalOf(long[:8000])
	return r
}

// checkWithinLimit checks that the live bytes and the reserved space do not exceed limit.
func checkWithinLimit(t rapid.TB, s *aggregate.State, limit int64) {
	if s.Head().LiveBytes > limit || s.Held() > limit {
		t.Fatalf("%d live bytes, %d including reserved space; the limit is %d", s.Head().LiveBytes, s.Held(), limit)
	}
}

// TestLiveBytesStayWithinLimit runs random commands with large evidence and checks that the live
// state stays within its size limit. The only exception is evidence that follows a settlement,
// because it must never be dropped. The test also checks that every admitted effect can still be
// settled (specification sections 5, 14).
func TestLiveBytesStayWithinLimit(t *testing.T) {
	full := 0
	rapid.Check(t, func(t *rapid.T) {
		limits := tightLimits()
		w := rehearsal.Walker{World: rehearsal.NewLimited(limits), Calm: true}
		w.Pick = newUniformPicker(t)
		for range 50 + w.Pick(250) {
			c := w.Random()
			switch x := c.(type) {
			case aggregate.Report:
				x.Result = withMaxEvidence(x.Result)
				c = x
			case aggregate.EndAttempt:
				x.Result = withMaxEvidence(x.Result)
				c = x
			}
			before, earlier := w.State.Held(), w.State.Branch()
			d := w.Do(c)
			if d.Refusal != nil && d.Refusal.Code == wire.CapacityExhausted {
				full++
			}
			unforeseen := func(ev events.Event) bool {
				if ev.Type == events.TypeCompleted { // space for a job's result is reserved only during an attempt
					return earlier.Effect(ev.EffectID).Running() == nil
				}
				return ev.Type == events.TypeContradicted || ev.Type == events.TypeCorroborated || ev.Type == events.TypeSpooled
			}
			if !slices.ContainsFunc(d.Events, unforeseen) {
				checkWithinLimit(t, w.State, max(limits.LiveBytes, before))
			}
		}
		// Remove the task's limits, so that only the ledger's size stops the filling.
		w.Do(rehearsal.Amend(rehearsal.Operator, wire.TaskAmendRequest{TaskID: "t", Limits: &[]events.TaskLimit{}}))
		most := max(limits.LiveBytes, w.State.Held())
		fillLedger(t, w.World)
		settleAll(t, w.World)
		checkWithinLimit(t, w.State, most)
	})
	if full == 0 {
		t.Error("the ledger was never full")
	}
}

// fillLedger admits effects until the ledger is full.
func fillLedger(t rapid.TB, w *rehearsal.World) (admitted []events.EffectID) {
	for i := 0; ; i++ {
		d := w.Do(rehearsal.Submit(rehearsal.Producer, "note", `{}`, "filling", events.CausalID(fmt.Sprint(i))))
		if d.Refusal != nil {
			if d.Refusal.Code != wire.CapacityExhausted || len(d.Events) > 0 {
				t.Fatalf("%v, with %+v", d.Refusal, d.Events)
			}
			return admitted
		}
		admitted = append(admitted, d.EffectID)
	}
}

// settleAll claims every effect that holds a reservation, marks it as unknown, and then settles it
// with large evidence.
func settleAll(t *rapid.T, w *rehearsal.World) {
	each := func(do func(events.EffectID) aggregate.Command, states ...wire.State) {
		var all []events.EffectID
		w.State.EachEffect(func(e *aggregate.Effect) bool {
			if slices.Contains(states, e.State) {
				all = append(all, e.ID)
			}
			return true
		})
		for _, id := range all {
			if d := w.Do(do(id)); d.Refusal != nil || w.State.Effect(id).State == states[0] {
				t.Fatalf("%s is %s: %v", id, w.State.Effect(id).State, d.Refusal)
			}
		}
	}
	reports := func(o events.Outcome) func(events.EffectID) aggregate.Command {
		return func(id events.EffectID) aggregate.Command {
			c := w.Report(id, o, nil)
			c.Result = withMaxEvidence(c.Result)
			return c
		}
	}
	each(func(id events.EffectID) aggregate.Command { return w.Claim(id) }, wire.StateAdmitted)
	each(reports(events.OutcomeUnknown), wire.StateDispatched)
	each(reports(events.OutcomeSucceeded), wire.StateUnknown)
}

// A full ledger refuses new effects and admissions and records the reason. It accepts new work
// again after other effects have finished.
func TestFullLedgerRefusesNewWork(t *testing.T) {
	limits := tightLimits()
	w := rehearsal.NewLimited(limits)
	var held []events.EffectID
	for _, causal := range []string{"a", "b", "c"} {
		held = append(held, mustSucceed(t, w.Do(prepareNote(causal, 0))).EffectID)
	}
	admitted := fillLedger(t, w)
	for len(held) > 0 {
		d := w.Do(w.Admit(rehearsal.Producer, held[0]))
		if d.Refusal != nil {
			wantRefusal(t, d, wire.CapacityExhausted)
			break
		}
		admitted, held = append(admitted, held[0]), held[1:]
	}
	if len(held) == 0 {
		t.Fatal("no admission was refused")
	}
	if e := w.State.Effect(held[0]); e.State != wire.StatePermitted || e.NotAdmitted == nil || e.NotAdmitted.Code != string(wire.CapacityExhausted) {
		t.Errorf("the admission refusal was not recorded: %+v", e.NotAdmitted)
	}
	for _, id := range admitted[:2] {
		mustSucceed(t, w.Do(w.Claim(id)))
		mustSucceed(t, w.Do(w.Report(id, events.OutcomeSucceeded, nil)))
	}
	mustSucceed(t, w.Do(w.Admit(rehearsal.Producer, held[0])))
}

// Oversized evidence is trimmed, but the outcome is kept.
func TestOversizedEvidenceIsTrimmed(t *testing.T) {
	w := rehearsal.New()
	id := mustSucceed(t, w.Do(submitCharge("1"))).EffectID
	mustSucceed(t, w.Do(w.Claim(id)))
	report := w.Report(id, events.OutcomeSucceeded, events.Amounts{"usd_cents": 3})
	escaped := strings.Repeat("\x01", 1000) // JSON escaping makes this string six times as long
	report.Result.Evidence.Detail, report.Result.Evidence.Rule, report.Result.Evidence.Named = escaped, "outcomes[0]", events.CanonicalOf(escaped)
	report.Result.ProviderRef = "ch_1"
	d := mustSucceed(t, w.Do(report))
	if n := len(d.Encoded[0]); n > 12<<10 {
		t.Errorf("the record has %d bytes", n)
	}
	e := w.State.Effect(id).Settled
	if e.Outcome != events.OutcomeSucceeded || e.ProviderRef != "ch_1" || e.Cost["usd_cents"] != 3 || e.Evidence.Rule != "outcomes[0]" || e.Evidence.Status != 200 {
		t.Errorf("%+v", e)
	}
}

// A service's result is recorded even if the ledger is over its size limit, for example because the
// owner has lowered the limit.
func TestResultsAreRecordedOverTheLimit(t *testing.T) {
	w := rehearsal.New()
	over := func() {
		limits := w.State.Head().Limits
		limits.LiveBytes = w.State.Held() - 1
		mustSucceed(t, w.Do(aggregate.ChangeLimits{Limits: limits}))
	}
	spooled := func(id events.EffectID, o events.Outcome) aggregate.Report {
		r := w.Report(id, o, nil)
		r.AuditIncomplete = true
		return r
	}
	id := mustSucceed(t, w.Do(submitCharge("c"))).EffectID
	mustSucceed(t, w.Do(w.Claim(id)))
	w.Tick(time.Minute)
	mustSucceed(t, w.Do(aggregate.Sweep{Limit: 10}))
	over()
	mustSucceed(t, w.Do(spooled(id, events.OutcomeUnknown)))
	if !w.State.Effect(id).AuditIncomplete() {
		t.Error("the spooled result was not recorded")
	}
	mustSucceed(t, w.Do(w.Settle(rehearsal.Operator, id, events.OutcomeFailed)))
	over()
	mustSucceed(t, w.Do(spooled(id, events.OutcomeSucceeded)))
	if len(w.State.Effect(id).Contradicted) != 1 {
		t.Error("the contradiction is not recorded")
	}
	wantRefusal(t, w.Do(submitCharge("d")), wire.CapacityExhausted)
}

// The ledger's own attempt needs the room that the producer's retry would (invariant A27).
func TestLedgerDoesNotRetryBeyondItsCapacity(t *testing.T) {
	limits := rehearsal.Limits
	limits.LiveBytes = 64 << 10 // it is reached before the request expires
	w := &billFixture{retryFixture: retryFixture{rehearsal.NewLimited(limits), t}}
	w.mustDo(aggregate.ChangePolicy{Text: rehearsal.BillPolicy})
	w.mustDo(aggregate.RegisterOperation{Contract: rehearsal.Contract(rehearsal.Bill(billHasNoKey).Text + "keep_trying: true\n")})
	attempts, last := 0, events.EffectID("")
	for id := w.mustDo(invoiceRequest(9, "")); id != ""; id = w.view(id).LatestAttempt {
		attempts, last = attempts+1, id
		checkWithinLimit(t, w.State, limits.LiveBytes-limits.LiveBytes/16)
		w.At = max(w.At, w.State.NotBefore(w.State.Effect(id)))
		w.mustDo(w.Claim(id))
		w.mustDo(w.RateLimited(id))
	}
	if v := w.view(last); attempts < 2 || v.Advice != wire.AdviceRetry {
		t.Errorf("the advice is %s after %d attempts, want retry after several", v.Advice, attempts)
	}
	checkAuditAndDigest(t, w.World)
}

// The largest possible policy refusal fits in the space reserved for a waiting effect.
func TestRefusalFitsItsReservedSpace(t *testing.T) {
	for _, char := range []string{"x", `\"`, `\u{1}`} {
		s := newTaskFixture(t)
		mustSucceed(t, s.Do(aggregate.ChangePolicy{Text: `permit (principal, action == Action::"request_approval", resource);`}))
		id := s.submit(rehearsal.Producer, "t", "a", 1).EffectID
		var text strings.Builder
		for i := range 8 {
			fmt.Fprintf(&text, `@id("%d%s") @reason("%s") forbid (principal, action, resource) when { 9223372036854775807 + context.version > 0 };`+"\n",
				i, strings.Repeat(char, 250), strings.Repeat(char, 2000))
		}
		mustSucceed(t, s.Do(aggregate.ChangePolicy{Text: text.String()}))
		before := s.State.Held()
		s.Do(aggregate.Sweep{Limit: 10, Recheck: true})
		e := s.State.Effect(id)
		if e.State != wire.StateRefused || e.Refused.Refusal == nil || len(e.Refused.Refusal.Policies) == 0 {
			t.Fatalf("%s: %s, %+v", char, e.State, e.Refused)
		}
		if after := s.State.Held(); after > before {
			t.Errorf("%s: the refusal exceeds the reserved space by %d bytes", char, after-before)
		}
	}
}
