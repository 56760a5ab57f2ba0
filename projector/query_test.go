package projector

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"testing"
	"testing/synctest"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
)

// fakeNode is a fake node that is always healthy. Its value is the sequence number of the last
// entry that it has acknowledged.
type fakeNode uint64

func (fakeNode) Distrust(string) {}

func (n fakeNode) Acknowledged() uint64 { return uint64(n) }

func (fakeNode) Standing() Standing {
	return Standing{Trusted: true, ClockTrusted: true, Dispatching: true, Node: "n1", Program: "test", LogBytes: 7}
}

func newTestQueries(p *Projection, w *simulatedLedger) *Queries {
	return NewQueries(p, w.log, fakeNode(0))
}

func call(q *Queries, c aggregate.Caller, v wire.Verb, body string) (any, *wire.Error) {
	return q.Serve()[v](context.Background(), endpoint.Request{Caller: endpoint.Caller{Tenant: c.Tenant, Principal: c.Principal}, Verb: v, Body: []byte(body)})
}

func mustCall[T any](t fataler, q *Queries, c aggregate.Caller, v wire.Verb, body string) T {
	reply, refusal := call(q, c, v, body)
	if refusal != nil {
		t.Fatalf("%s %s: %v", v, body, refusal)
	}
	return reply.(T)
}

func mustRefuse(t fataler, q *Queries, c aggregate.Caller, v wire.Verb, body string) *wire.Error {
	reply, refusal := call(q, c, v, body)
	if refusal == nil {
		t.Fatalf("%s %s: %+v", v, body, reply)
	}
	return refusal
}

// newPopulatedProjection applies all of w's entries to a new projection, and returns the projection
// and a [Queries] that reads from it.
func newPopulatedProjection(t *testing.T, w *simulatedLedger) (*Projection, *Queries) {
	p := newTestProjection(t)
	p.opts.Now = func() events.Instant { return w.at }
	mustApply(t, p, w.entries...)
	return p, newTestQueries(p, w)
}

func formatEffectIDRequest(id events.EffectID) string { return fmt.Sprintf(`{"effect_id":%q}`, id) }

// If the caller is not allowed to see an object, the reply is the same as if the object did not
// exist (invariant P7).
func TestHiddenObjectsAppearNonexistent(t *testing.T) {
	w := newSimulatedLedger(t)
	charge, pay := w.createSettledEffect(), w.mustExecute(w.newPrepareCommand(producer, "pay", "root", "r1", false))[0].EffectID
	gone := w.createSettledEffect()
	w.mustExecute(w.newOpenTaskCommand("later", 1000*time.Hour))
	w.at = w.at.Add(30 * time.Minute)
	_, q := newPopulatedProjection(t, w)

	sealed := w.state.Effect(charge).Prepared.Context
	everyone := []aggregate.Caller{producer, otherProducer, operator, auditor, executor, unknownCaller, foreignProducer, foreignOperator}
	none := map[wire.Verb]string{wire.EffectGet: formatEffectIDRequest("01NONE"), wire.EffectHistory: formatEffectIDRequest("01NONE"), wire.TaskGet: `{"task_id":"none"}`, wire.RunGet: `{"run_id":"none"}`}
	for _, c := range []struct {
		verb wire.Verb
		body string
		may  []aggregate.Caller
	}{
		{wire.EffectGet, formatEffectIDRequest(charge), []aggregate.Caller{producer, operator, auditor}},
		{wire.EffectGet, fmt.Sprintf(`{"run_id":%q,"causal_id":%q}`, sealed.RunID, sealed.CausalID), []aggregate.Caller{producer, operator, auditor}},
		{wire.EffectHistory, formatEffectIDRequest(charge), []aggregate.Caller{producer, operator, auditor}},
		{wire.EffectGet, formatEffectIDRequest(pay), []aggregate.Caller{producer, operator}},
		{wire.EffectHistory, formatEffectIDRequest(pay), []aggregate.Caller{producer, operator}},
		{wire.EffectGet, formatEffectIDRequest(gone), []aggregate.Caller{producer, operator, auditor}},
		{wire.TaskGet, `{"task_id":"later"}`, []aggregate.Caller{producer, otherProducer, operator, auditor}},
		{wire.RunGet, `{"run_id":"r1"}`, []aggregate.Caller{producer, operator, auditor}},
	} {
		for _, who := range everyone {
			reply, refusal := call(q, who, c.verb, c.body)
			may := false
			for _, m := range c.may {
				may = may || m == who
			}
			if may != (refusal == nil) {
				t.Errorf("%s: %s %s: %v", who.Actor(), c.verb, c.body, refusal)
			}
			if _, missing := call(q, who, c.verb, none[c.verb]); refusal != nil && !reflect.DeepEqual(refusal, missing) {
				t.Errorf("%s: %s %s: %v, but a missing object gives %v", who.Actor(), c.verb, c.body, refusal, missing)
			}
			if refusal != nil && reply != nil {
				t.Error("a reply with a refusal")
			}
		}
	}
	for who, want := range map[aggregate.Caller]int{producer: 3, otherProducer: 0, operator: 3, auditor: 2, executor: 0, foreignProducer: 0, foreignOperator: 0} {
		if got := mustCall[*wire.List[*wire.Effect]](t, q, who, wire.EffectList, ``); len(got.Items) != want {
			t.Errorf("%s lists %d, not %d", who.Actor(), len(got.Items), want)
		}
	}
	for _, v := range []wire.Verb{wire.EffectList, wire.OperationList, wire.LedgerStatus} {
		if refusal := mustRefuse(t, q, unknownCaller, v, ``); refusal.Code != wire.Forbidden {
			t.Errorf("%s: %v", v, refusal)
		}
	}
}

// After an effect has been collected, its remaining record is visible to the same principals that
// could see the effect, and its history can still be read from the log.
func TestCollectionPreservesVisibility(t *testing.T) {
	w := newSimulatedLedger(t)
	id := w.createSettledEffect()
	name := w.state.Effect(id).Prepared.Context
	w.at = w.at.Add(200 * time.Hour)
	w.mustExecute(aggregate.Collect{Limit: 10})
	p, q := newPopulatedProjection(t, w)
	if p.State().Effect(id) != nil {
		t.Fatal("not collected")
	}
	named := fmt.Sprintf(`{"run_id":%q,"causal_id":%q}`, name.RunID, name.CausalID)
	for _, body := range []string{formatEffectIDRequest(id), named} {
		for _, who := range []aggregate.Caller{producer, operator, auditor} {
			v := mustCall[*wire.Effect](t, q, who, wire.EffectGet, body)
			if v.EffectID != id || v.State != wire.StateSettled || v.Outcome != events.OutcomeSucceeded {
				t.Errorf("%+v", v)
			}
		}
		for _, who := range []aggregate.Caller{otherProducer, executor, unknownCaller, foreignProducer, foreignOperator} {
			if refusal := mustRefuse(t, q, who, wire.EffectGet, body); refusal.Code != wire.UnknownEffect {
				t.Errorf("%s: %v", who.Actor(), refusal)
			}
		}
	}
	h := mustCall[*wire.History](t, q, auditor, wire.EffectHistory, formatEffectIDRequest(id))
	// The history has six events: prepared, permitted, admitted, dispatched, settled and collected.
	if n := len(h.Items); n != 6 || h.Items[n-1].Position != p.State().Head().Last {
		t.Errorf("%d events", n)
	}
	if list := mustCall[*wire.List[*wire.Effect]](t, q, producer, wire.EffectList, `{}`); len(list.Items) != 0 {
		t.Errorf("%+v", list)
	}
}

// The history contains every event of the effect exactly as stored, and is paginated.
func TestHistoryReturnsEventsAsStored(t *testing.T) {
	w := newSimulatedLedger(t)
	id := w.createSettledEffect()
	w.createSettledEffect()
	p, q := newPopulatedProjection(t, w)
	var want []string
	for _, e := range w.entries {
		for i := range e.Events {
			if e.Events[i].EffectID == id {
				want = append(want, events.Position{Seq: e.Seq, Index: i}.String()+string(events.CanonicalOf(&e.Events[i])))
			}
		}
	}
	h := mustCall[*wire.History](t, q, producer, wire.EffectHistory, formatEffectIDRequest(id))
	var got []string
	for _, item := range h.Items {
		got = append(got, item.Position.String()+string(item.Event))
	}
	if !reflect.DeepEqual(got, want) || h.Position != p.State().Head().Last || h.Cursor != "" {
		t.Errorf("got %s\nwant %s", got, want)
	}
	rest := mustCall[*wire.History](t, q, producer, wire.EffectHistory, fmt.Sprintf(`{"effect_id":%q,"cursor":%q}`, id, h.Items[1].Position))
	if !reflect.DeepEqual(rest.Items, h.Items[2:]) {
		t.Errorf("%+v", rest)
	}
}

// A get request can wait for a log position or for the effect to reach a state. If the wait times
// out, the error reports the effect's current state.
func TestGetWaitsForPositionOrState(t *testing.T) {
	w := newSimulatedLedger(t)
	id := w.createAdmittedEffect()
	p, q := newPopulatedProjection(t, w)
	next := len(w.entries)
	w.mustExecute(w.newClaimCommand(id))
	w.mustExecute(w.newReportCommand(id, events.OutcomeUnknown))
	got := make(chan any, 2)
	for _, body := range []string{`{"effect_id":%q,"wait":"terminal","timeout_ms":60000}`, `{"effect_id":%q,"min_position":"` + w.state.Head().Last.String() + `","timeout_ms":60000}`} {
		go func() {
			reply, refusal := call(q, producer, wire.EffectGet, fmt.Sprintf(body, id))
			if refusal != nil {
				got <- refusal
				return
			}
			got <- reply
		}()
	}
	mustApply(t, p, w.entries[next:]...)
	for range 2 {
		if v, ok := (<-got).(*wire.Effect); !ok || v.State != wire.StateUnknown {
			t.Errorf("%+v", v)
		}
	}
	refusal := mustRefuse(t, q, producer, wire.EffectGet, `{"effect_id":"`+string(w.admitAndApply(p))+`","wait":"terminal","timeout_ms":1}`)
	if refusal.Code != wire.WaitTimeout || refusal.Effect == nil || refusal.Effect.State != wire.StateAdmitted {
		t.Errorf("%+v", refusal)
	}
	if refusal := mustRefuse(t, q, producer, wire.EffectGet, `{"effect_id":"`+string(id)+`","min_position":"1000.0","timeout_ms":1}`); refusal.Code != wire.WaitTimeout {
		t.Errorf("%+v", refusal)
	}
	if refusal := mustRefuse(t, q, producer, wire.EffectGet, `{"effect_id":"01NONE","wait":"terminal"}`); refusal.Code != wire.UnknownEffect {
		t.Errorf("%+v", refusal)
	}
}

// A read waits until the caller's own writes have been applied, so that the reply includes them.
// Once the projection has stopped applying entries, reads do not wait.
func TestCallerReadsItsOwnWrites(t *testing.T) { tiertest.Bubble(t, checkCallerReadsOwnWrites) }

func checkCallerReadsOwnWrites(t *testing.T) {
	w := newSimulatedLedger(t)
	p := newTestProjection(t)
	mustApply(t, p, w.entries...)
	id := w.createAdmittedEffect()
	q := NewQueries(p, w.log, fakeNode(len(w.entries)))
	reads := map[wire.Verb]string{wire.EffectGet: formatEffectIDRequest(id), wire.EffectHistory: formatEffectIDRequest(id), wire.EffectList: "{}", wire.PermitPending: "{}", wire.TaskGet: `{"task_id":"root"}`,
		wire.TaskList: "{}", wire.RunGet: `{"run_id":"r1"}`, wire.OperationList: "{}", wire.LedgerStatus: "{}", wire.LedgerReport: "{}", wire.EffectChanges: "{}"}
	answered := make(chan wire.Verb, len(reads))
	for verb := range q.Serve() {
		who := producer
		switch verb {
		case wire.PermitPending:
			who = approver
		case wire.LedgerReport:
			who = operator
		}
		go func() {
			if _, refusal := call(q, who, verb, reads[verb]); refusal != nil {
				t.Errorf("%s: %v", verb, refusal)
			}
			answered <- verb
		}()
	}
	synctest.Wait()
	if len(answered) > 0 {
		t.Errorf("%s replied before the write was applied", <-answered)
	}
	mustApply(t, p, w.entries[len(w.entries)-1])
	time.Sleep(changeDelay)
	if synctest.Wait(); len(answered) != len(reads) {
		t.Errorf("%d of %d reads are answered", len(answered), len(reads))
	}

	// A status request gets a reply even if the projection never catches up.
	began := time.Now()
	mustCall[*wire.Status](t, NewQueries(p, w.log, fakeNode(len(w.entries)+1)), producer, wire.LedgerStatus, "{}")
	if waited := time.Since(began); waited != statusTimeout {
		t.Errorf("the status takes %s", waited)
	}

	w.log.Put([]byte("corrupt"))
	if err := p.Run(context.Background(), w.log); !errors.Is(err, eventlog.ErrUntrusted) {
		t.Fatal(err)
	}
	mustCall[*wire.Effect](t, NewQueries(p, w.log, noWaitNode{t}), producer, wire.EffectGet, formatEffectIDRequest(id))
}

// A read that is canceled while it waits for an acknowledged entry fails instead of returning stale
// data.
func TestCanceledReadDoesNotReturnStaleData(t *testing.T) {
	w := newSimulatedLedger(t)
	id := w.createAdmittedEffect()
	p, _ := newPopulatedProjection(t, w)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	q := NewQueries(p, w.log, fakeNode(len(w.entries)+1))
	request := endpoint.Request{Caller: endpoint.Caller{Tenant: producer.Tenant, Principal: producer.Principal}, Body: []byte(formatEffectIDRequest(id))}
	if v, refusal := q.Serve()[wire.EffectGet](ctx, request); refusal == nil || refusal.Code != wire.LedgerUnavailable {
		t.Fatalf("%+v %v", v, refusal)
	}
}

// noWaitNode is a fake node that fails the test if a read calls Acknowledged.
type noWaitNode struct{ t *testing.T }

func (noWaitNode) Standing() Standing { return Standing{} }

func (noWaitNode) Distrust(string) {}

func (n noWaitNode) Acknowledged() uint64 {
	n.t.Error("the read would wait for the projection")
	return 0
}

// admitAndApply admits an effect and applies that entry to p.
func (w *simulatedLedger) admitAndApply(p *Projection) events.EffectID {
	id := w.createAdmittedEffect()
	mustApply(w.tb, p, w.entries[len(w.entries)-1])
	return id
}

func TestQueriesReturnTaskRunAndStatus(t *testing.T) {
	w := newSimulatedLedger(t)
	w.createSettledEffect()
	w.createAdmittedEffect()
	p, q := newPopulatedProjection(t, w)
	last := p.State().Head().Last
	task := mustCall[*wire.Task](t, q, otherProducer, wire.TaskGet, `{"task_id":"root","min_position":"1.0"}`)
	if task.Budgets["usd_cents"] != (wire.Budget{Max: 100_000, Reserved: 5, Spent: 5, Available: 99_990}) || task.Position != last {
		t.Errorf("%+v", task)
	}
	run := mustCall[*wire.Run](t, q, producer, wire.RunGet, `{"run_id":"r1"}`)
	if run.Effects[wire.StateSettled] != 1 || run.Effects[wire.StateAdmitted] != 1 || run.Position != last {
		t.Errorf("%+v", run)
	}
	ops := mustCall[*wire.List[wire.Operation]](t, q, executor, wire.OperationList, `{}`)
	if len(ops.Items) != 2 || ops.Items[0].Name != "charge" || ops.Items[0].Adapter != "http" || !ops.Items[0].Supports["query"] || ops.Position != last {
		t.Errorf("%+v", ops)
	}
	s := mustCall[*wire.Status](t, q, auditor, wire.LedgerStatus, `{}`)
	if !s.Trusted || s.Seq != p.State().Seq() || s.Position != last || s.Usage.EffectRecords != 2 || s.Usage.LogBytes != 7 || s.PolicyRevision != 1 ||
		s.Effects[wire.StateSettled] != 1 || s.Effects[wire.StateAdmitted] != 1 || s.Time != w.at || s.LedgerID != "01LEDGER" {
		t.Errorf("%+v", s)
	}
	if foreigners := mustCall[*wire.Status](t, q, foreignProducer, wire.LedgerStatus, `{}`); len(foreigners.Effects) != 0 {
		t.Errorf("%+v", foreigners.Effects)
	}
}

// Every verb rejects a request that contains an unknown field or an invalid value.
func TestMalformedRequestsAreRejected(t *testing.T) {
	_, q := newPopulatedProjection(t, newSimulatedLedger(t))
	for verb := range q.Serve() {
		if refusal := mustRefuse(t, q, producer, verb, `{"more":1}`); refusal.Code != wire.InvalidRequest {
			t.Errorf("%s: %v", verb, refusal)
		}
	}
	for _, body := range []string{`{"limit":501}`, `{"limit":-1}`, `{"cursor":"x"}`, `{"cursor":"AAAA"}`, `{"since":"yesterday"}`, `{"state":"lost"}`} {
		if refusal := mustRefuse(t, q, producer, wire.EffectList, body); refusal.Code != wire.InvalidRequest {
			t.Errorf("%s: %v", body, refusal)
		}
	}
}
