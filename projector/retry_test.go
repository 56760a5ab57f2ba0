package projector

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// Each causal ID identifies one attempt, and the idempotency key identifies the most recently
// claimed attempt. Both lookups still work after the attempts have been evicted from memory, and
// after they have been collected.
func TestGetFindsEachAttemptOfRetriedStep(t *testing.T) {
	w := newSimulatedLedger(t)
	submit := w.newPrepareCommand(producer, "charge", "root", "r1", true).(aggregate.Prepare)
	submit.Retry = true
	var ids []events.EffectID
	for n := range 3 {
		id := w.mustExecute(submit)[0].EffectID
		ids = append(ids, id)
		if n == 2 {
			w.mustExecute(aggregate.Abandon{EffectID: id, IntentSHA256: w.state.Effect(id).IntentSHA256()})
			break
		}
		w.mustExecute(w.newClaimCommand(id))
		report := w.newReportCommand(id, events.OutcomeNoEffect).(aggregate.Report)
		report.Result.Reason = events.ReasonNotSent
		w.mustExecute(report)
	}
	step, key := *submit.Request.CausalID, w.state.Effect(ids[0]).Prepared.Binding.IdempotencyKey
	p, q := newPopulatedProjection(t, w)
	check := func(retryable bool) {
		t.Helper()
		for i, name := range []events.CausalID{step, step + "#2", step + "#3"} {
			v := mustCall[*wire.Effect](t, q, producer, wire.EffectGet, fmt.Sprintf(`{"run_id":"r1","causal_id":%q}`, name))
			latest := []events.EffectID{ids[2], ids[2], ""}[i]
			if v.EffectID != ids[i] || v.LatestAttempt != latest || v.RetryNumber != []int{0, 2, 3}[i] || v.Retryable != (retryable && i == 2) {
				t.Errorf("%s: %+v", name, v)
			}
		}
		if v := mustCall[*wire.Effect](t, q, producer, wire.EffectGet, fmt.Sprintf(`{"idempotency_key":%q}`, key)); v.EffectID != ids[1] {
			t.Errorf("the key identifies %s", v.CausalID)
		}
	}
	check(true)

	if err := p.read(func(db *pebble.DB) error { return errors.Join(p.store(db), p.forcePublishView(db)) }); err != nil {
		t.Fatal(err)
	}
	evicted := p.State().Branch()
	if evicted.Evict(p.Snapshot(), 0); evicted.InMemory(ids[0]) {
		t.Fatal("the attempts are still in memory")
	}
	p.state.Store(evicted)
	check(true)
	d := evicted.Branch().Decide(submit, aggregate.Input{At: w.at, ID: w.nextBaseID(), Seq: evicted.Seq() + 1})
	if d.Refusal != nil || len(d.Events) == 0 || d.Events[0].CausalID != step+"#4" {
		t.Errorf("the retry of an evicted step: %+v", d)
	}

	w.at = w.at.Add(200 * time.Hour)
	w.mustExecute(aggregate.Collect{Limit: 10})
	mustApply(t, p, w.entries[len(w.entries)-1])
	check(false)
}

// A read that waits follows the ledger's attempts, but not a replacement.
func TestWaitFollowsLedgerRetries(t *testing.T) {
	w := newSimulatedLedger(t)
	text := strings.Replace(fmt.Sprintf(contractTemplate, "charge"), "version: 1", "version: 2\nkeep_trying: true", 1)
	contract, err := operation.Compile("charge", []byte(text))
	if err != nil {
		t.Fatal(err)
	}
	w.mustExecute(aggregate.RegisterOperation{Contract: contract})
	submit := w.newPrepareCommand(producer, "charge", "root", "r1", true).(aggregate.Prepare)
	first := w.mustExecute(submit)[0].EffectID
	p, q := newPopulatedProjection(t, w)
	var now atomic.Int64 // the goroutine that waits must not read w.at
	now.Store(int64(w.at))
	p.opts.Now = func() events.Instant { return events.Instant(now.Load()) }
	execute := func(c aggregate.Command) events.EffectID {
		w.mustExecute(c)
		now.Store(int64(w.at))
		mustApply(t, p, w.entries[len(w.entries)-1])
		return w.state.LatestAttempt("main", "r1", *submit.Request.CausalID)
	}
	get := func(wait string) *wire.Effect {
		return mustCall[*wire.Effect](t, q, producer, wire.EffectGet, fmt.Sprintf(`{"effect_id":%q,"wait":%q}`, first, wait))
	}
	seen, awaited := get(wire.WaitNone), make(chan *wire.Effect, 1)
	go func() {
		v, _ := p.Await(t.Context(), seen, wire.Awaited(wire.WaitTerminal))
		awaited <- v
	}()
	latest := first
	for range 2 {
		execute(w.newClaimCommand(latest))
		report := w.newReportCommand(latest, events.OutcomeNoEffect).(aggregate.Report)
		report.Result.Reason = events.ReasonNotSent
		latest = execute(report)
		if v := get(wire.WaitAdmitted); v.EffectID != latest || v.State != wire.StateAdmitted {
			t.Fatalf("got %s, which is %s, want the admitted retry", v.CausalID, v.State)
		}
		w.at = w.at.Add(time.Minute)
	}
	submit.Replaces, submit.Request.MaxCost = latest, events.Amounts{"usd_cents": 5}
	submit.RequestSHA256 = submit.Request.Digest()
	replacement := execute(submit)
	execute(w.newClaimCommand(replacement))
	execute(w.newReportCommand(replacement, events.OutcomeNoEffect)) // a wait that follows it must end too
	for _, v := range []*wire.Effect{<-awaited, get(wire.WaitTerminal)} {
		if v.EffectID != latest || v.ReplacedBy != replacement {
			t.Errorf("got %+v, want the replaced attempt %s", v, latest)
		}
	}
	if v := get(wire.WaitNone); v.EffectID != first {
		t.Errorf("a read without a wait returned %s, want the first attempt", v.CausalID)
	}
}
