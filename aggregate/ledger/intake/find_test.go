package intake

import (
	"context"
	"fmt"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger/internal/malformed"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

var asker = aggregate.Caller{Tenant: "main", Principal: "p"}

func newIdleIntake(t *testing.T, js jetstream.JetStream, c Config) *Intake {
	denials := NewDenials(t.Context(), js, c, func() events.Instant { return 1 }, discardLogger)
	return New(t.Context(), js, c, nil, denials, discardLogger)
}

func newQuery(c aggregate.Caller, step events.CausalID) Query {
	return Query{Caller: c, RunID: "r", CausalID: step, IsOwn: func(events.Instant) bool { return true }}
}

func wantStatus(t *testing.T, i *Intake, q Query, want wire.RequestStatus) {
	t.Helper()
	var got wire.RequestStatus
	isQueued, d, err := i.Find(t.Context(), q)
	if isQueued {
		got.State = wire.RequestQueued
	} else if d != nil {
		got = wire.RequestStatus{State: wire.RequestDenied, Code: d.Code, Message: d.Message}
	}
	if err != nil || got != want {
		t.Fatalf("status of %s = %+v, %v, want %+v", q.CausalID, got, err, want)
	}
}

func deny(t *testing.T, i *Intake, step events.CausalID, seq uint64, code wire.Code) wire.RequestStatus {
	t.Helper()
	d := newDenial(1, asker, wire.EffectSubmit, wire.NewError(code, "why"))
	d.RunID, d.CausalID, d.RequestSeq, d.QueuedAt = "r", step, seq, 5
	if err := i.denials.put(t.Context(), d); err != nil {
		t.Fatal(err)
	}
	return wire.RequestStatus{State: wire.RequestDenied, Code: code, Message: "why"}
}

func removeRequest(t *testing.T, js jetstream.JetStream, seq uint64) {
	t.Helper()
	stream, err := js.Stream(t.Context(), wire.RequestStream)
	if err == nil {
		err = stream.DeleteMsg(t.Context(), seq)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// A step is denied only while none of its requests is queued (invariant I10).
func TestFindFollowsRequestThroughQueue(t *testing.T) {
	js := startServer(t, Config{})
	i, q := newIdleIntake(t, js, Config{}), newQuery(asker, "a")
	none, queued := wire.RequestStatus{}, wire.RequestStatus{State: wire.RequestQueued}
	wantOnlyOwnerToSee := func(want wire.RequestStatus) {
		t.Helper()
		wantStatus(t, i, q, want)
		wantStatus(t, newIdleIntake(t, js, Config{}), q, want) // as after a restart
		successor := q
		successor.IsOwn = func(queued events.Instant) bool { return queued == 1 } // the time of the denial
		for _, other := range []Query{newQuery(asker, "b"), successor,
			newQuery(aggregate.Caller{Tenant: "main", Principal: "rival"}, "a"), newQuery(aggregate.Caller{Tenant: "other", Principal: "p"}, "a")} {
			wantStatus(t, i, other, none)
		}
	}
	wantOnlyOwnerToSee(none)
	enqueue(t, js, asker, "a")
	wantOnlyOwnerToSee(queued)
	first := deny(t, i, "a", 1, wire.UnknownTask)
	wantOnlyOwnerToSee(queued)
	removeRequest(t, js, 1)
	wantOnlyOwnerToSee(first)
	enqueue(t, js, asker, "a")
	wantOnlyOwnerToSee(queued)

	const waiters = 3
	decided := make(chan struct{}, waiters)
	for range waiters {
		go func() { i.AwaitDecision(t.Context(), q); decided <- struct{}{} }()
	}
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	i.AwaitDecision(canceled, q)
	second := deny(t, i, "a", 2, wire.InvalidPayload)
	if len(decided) > 0 {
		t.Error("a wait ended while the request was queued")
	}
	removeRequest(t, js, 2)
	for range waiters {
		<-decided
	}
	wantOnlyOwnerToSee(second)
}

func TestFindCostsFixedNumberOfReads(t *testing.T) {
	js := startServer(t, Config{})
	i := newIdleIntake(t, js, Config{})
	countReads := func() uint64 {
		before := js.Conn().Stats().OutMsgs
		wantStatus(t, i, newQuery(asker, "queued"), wire.RequestStatus{State: wire.RequestQueued})
		wantStatus(t, i, newQuery(asker, "denied"), wire.RequestStatus{State: wire.RequestDenied, Code: wire.UnknownTask, Message: "why"})
		wantStatus(t, i, newQuery(asker, "never"), wire.RequestStatus{})
		return js.Conn().Stats().OutMsgs - before
	}
	enqueue(t, js, asker, "queued")
	deny(t, i, "denied", 1, wire.UnknownTask)
	countReads()
	want := countReads()
	const queued, denied = 50, 2*batchMessages + 3
	for n := range queued {
		enqueue(t, js, asker, events.CausalID(fmt.Sprint("q", n)))
	}
	for n := range denied {
		deny(t, i, events.CausalID(fmt.Sprint(n)), uint64(n+2), wire.UnknownTask)
	}
	if got := countReads(); got > want+queued+denied/10 {
		t.Errorf("indexing took %d reads, want the denials to be read in batches", got-want)
	}
	if got := countReads(); got != want {
		t.Errorf("%d reads with long streams, want %d as with short ones", got, want)
	}
	if got := len(i.indexes.denials.newest); got != denied+1 {
		t.Errorf("%d denials are indexed, want %d", got, denied+1)
	}
}

func TestDroppedDenialsAreForgotten(t *testing.T) {
	c := Config{DenialBytes: 4 << 10}
	i := newIdleIntake(t, startServer(t, c), c)
	var last wire.RequestStatus
	for n := range 60 {
		step := events.CausalID(fmt.Sprint(n))
		last = deny(t, i, step, uint64(n+1), []wire.Code{wire.UnknownTask, wire.Expired}[min(n, 1)])
		wantStatus(t, i, newQuery(asker, step), last)
	}
	wantStatus(t, i, newQuery(asker, "0"), wire.RequestStatus{})
	x := i.indexes.denials
	x.pruneAt = 0
	stream, err := i.js.Stream(t.Context(), wire.DenialStream)
	if err == nil {
		err = x.prune(t.Context())
	}
	if err != nil {
		t.Fatal(err)
	}
	if got, want := uint64(len(x.newest)), stream.CachedInfo().State.Msgs; got != want {
		t.Errorf("%d denials are indexed, want the %d that are retained", got, want)
	}
	wantStatus(t, i, newQuery(asker, "59"), last)
}

func TestStepOfInvalidRequestIsParsed(t *testing.T) {
	for body, want := range map[string]string{
		`{"a_typo":1,"causal_id":"s","run_id":"r"}`:                   "r/s",
		`{"task_id":7,"causal_id":"s","run_id":"r"}`:                  "r/s",
		`{"payload":{"a":1,"a":1e999},"causal_id":"s","run_id":"r"}`:  "r/s",
		"{\"payload\":\"\xff\",\"causal_id\":\"s\",\"run_id\":\"r\"}": "r/s",
		`{"causal_id":"s","run_id":"r","payload":{`:                   "r/s",
		`{"causal_id":7,"run_id":"r"}`:                                "r/",
		`{"causal_id":"s","run_id":"\u0000"}`:                         "/s",
		`[]`:                                                          "/",
	} {
		if run, step := malformed.Step([]byte(body)); string(run)+"/"+string(step) != want {
			t.Errorf("%q: step = %s/%s, want %s", body, run, step, want)
		}
	}
}
