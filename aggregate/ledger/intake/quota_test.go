package intake

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
)

// A quotaFixture is a real ledger whose producer has a quota of 20 effects. Its tasks are
//
//	r ─┬─ a ── g
//	   ├─ b
//	   └─ h
//
// A request is written as its task and its step, such as "a1", and costs 2 cents.
type quotaFixture struct {
	*ledger.Endpoints
	t       *testing.T
	js      jetstream.JetStream
	writer  *ledger.Ledger
	log     *eventlog.Memory
	denials *Denials
	steps   int
	// afterRefusal is called with the step that the ledger has refused.
	afterRefusal func(step events.CausalID)
}

var (
	oneCent     = events.TaskLimit{Unit: "usd_cents", Max: 1, Window: "24h"}
	softOneCent = events.TaskLimit{Unit: "usd_cents", Max: 1, Window: "24h", Over: events.OverApproval}
)

func newQuotaFixture(t *testing.T) *quotaFixture {
	c := Config{QueuedPerPrincipal: 20_000}
	f := &quotaFixture{t: t, js: startServer(t, c)}
	f.writer, f.log = startLedger(t)
	f.Endpoints = ledger.NewEndpoints(f.writer, nil, nil, nil, events.Dispatcher{})
	f.denials = NewDenials(t.Context(), f.js, c, func() events.Instant { return 1 }, discardLogger)
	w := rehearsal.New()
	for _, task := range [][2]events.TaskID{{"r", ""}, {"a", "r"}, {"b", "r"}, {"h", "r"}, {"g", "a"}} {
		f.do(w.OpenTask(rehearsal.Operator, task[0], task[1], events.Amounts{"usd_cents": 1000}, rehearsal.Producer))
	}
	limits := f.State().Head().Limits
	limits.PreparedPerPrincipal = 20
	f.do(aggregate.ChangeLimits{Limits: limits})
	return f
}

func (f *quotaFixture) do(c aggregate.Command) ledger.Outcome {
	f.t.Helper()
	o, err := f.writer.Do(f.t.Context(), rehearsal.Operator.Actor(), c)
	if err != nil || o.Refusal != nil {
		f.t.Fatalf("%T failed: %v, %v", c, err, o.Refusal)
	}
	return o
}

func (f *quotaFixture) limit(task events.TaskID, limits ...events.TaskLimit) {
	f.t.Helper()
	limits = append([]events.TaskLimit{}, limits...)
	f.do(rehearsal.Amend(rehearsal.Operator, wire.TaskAmendRequest{TaskID: task, Limits: &limits}))
}

// fill adds n effects of a task to the quota.
func (f *quotaFixture) fill(task events.TaskID, n int) {
	f.t.Helper()
	for range n {
		f.steps++
		c := rehearsal.Prepare(rehearsal.Producer, "charge", `{"account":"a1","amount":2}`, "filler", events.CausalID(fmt.Sprint(f.steps)))
		c.Request.TaskID = task
		f.do(c)
	}
}

func requestBody(request string) []byte {
	return fmt.Appendf(nil, `{"task_id":"%c","operation":"charge","payload":{"account":"a1","amount":2},"run_id":"run","causal_id":%q}`,
		request[0], request)
}

var producerSubject = wire.RequestsSubject(rehearsal.Producer.Tenant, rehearsal.Producer.Principal)

func (f *quotaFixture) publish(requests string) {
	for request := range strings.FieldsSeq(requests) {
		if _, err := f.js.Publish(f.t.Context(), producerSubject, requestBody(request)); err != nil {
			f.t.Error(err)
		}
	}
}

func (f *quotaFixture) AcceptInOrder(ctx context.Context, c aggregate.Caller, requests []ledger.QueuedRequest) (int, *wire.Error) {
	accepted, refusal := f.Endpoints.AcceptInOrder(ctx, c, requests)
	if refusal != nil && f.afterRefusal != nil {
		f.afterRefusal(*requests[accepted].Request.CausalID)
	}
	return accepted, refusal
}

func (f *quotaFixture) newWorker() *worker {
	stream, err := f.js.Stream(f.t.Context(), wire.RequestStream)
	if err != nil {
		f.t.Fatal(err)
	}
	return &worker{Intake: New(f.t.Context(), f.js, Config{QueuedPerPrincipal: 20_000}, f, f.denials, discardLogger), caller: rehearsal.Producer, requests: stream}
}

// drain runs a new worker until the queue is empty, or a request has been refused three times. It
// returns that request.
func (f *quotaFixture) drain() (waiting string) {
	ctx, stop := context.WithCancel(f.t.Context())
	defer stop()
	refusals := map[events.CausalID]int{}
	f.afterRefusal = func(step events.CausalID) {
		refusals[step]++
		if refusals[step] == 3 {
			waiting = string(step)
			stop()
		}
	}
	f.newWorker().drain(ctx, f.t.Context())
	return waiting
}

// denied returns the denials that left their request without an effect, oldest first.
func (f *quotaFixture) denied() (all []wire.Denial) {
	for r := (wire.DenialListRequest{Limit: maxPageSize}); ; {
		page, err := f.denials.Read(f.t.Context(), rehearsal.Producer.Tenant, r)
		if err != nil {
			f.t.Fatal(err)
		}
		all = append(all, slices.DeleteFunc(page.Items, func(d wire.Denial) bool { return d.EffectID != "" })...)
		r.Cursor = page.Cursor
		if r.Cursor == "" {
			slices.Reverse(all)
			return all
		}
	}
}

// want compares the denied requests, and those that have become effects.
func (f *quotaFixture) want(denied, prepared string) {
	f.t.Helper()
	var steps []string
	for _, d := range f.denied() {
		steps = append(steps, string(d.CausalID))
	}
	if got := strings.Join(steps, " "); got != denied {
		f.t.Errorf("denied %q, want %q", got, denied)
	}
	entries, err := f.log.Read(f.t.Context(), 1, 1000)
	if err != nil {
		f.t.Fatal(err)
	}
	steps = nil
	for _, entry := range entries {
		for _, ev := range entry.Events {
			if ev.Type == events.TypePrepared && ev.RunID == "run" {
				steps = append(steps, string(ev.CausalID))
			}
		}
	}
	if got := strings.Join(steps, " "); got != prepared {
		f.t.Errorf("prepared %q, want %q", got, prepared)
	}
}

func (f *quotaFixture) loop(task events.TaskID) {
	f.fill(task, 20)
	f.limit(task, oneCent)
}

func numbered(task string, n int) string {
	var all []string
	for i := range n {
		all = append(all, fmt.Sprint(task, i))
	}
	return strings.Join(all, " ")
}

// Invariant I17.
func TestFullQuotaDeniesOnlyATaskThatStopsOthers(t *testing.T) {
	loop := func(task events.TaskID) func(*quotaFixture) { return func(f *quotaFixture) { f.loop(task) } }
	share := func(n int) func(*quotaFixture) {
		return func(f *quotaFixture) { f.fill("b", 20-n); f.fill("a", n); f.limit("a", oneCent) }
	}
	// reserve admits an effect that takes the whole budget of b.
	reserve := func(f *quotaFixture) events.EffectID {
		f.do(rehearsal.Amend(rehearsal.Operator, wire.TaskAmendRequest{TaskID: "b", Budgets: events.Amounts{"usd_cents": 2}}))
		c := rehearsal.Submit(rehearsal.Producer, "charge", `{"account":"a1","amount":2}`, "filler", "reserved")
		c.Request.TaskID = "b"
		defer f.fill("b", 20)
		return f.do(c).EffectID
	}
	for name, c := range map[string]struct {
		setUp                            func(*quotaFixture)
		queue, denied, prepared, waiting string
	}{
		"its own limit":          {setUp: loop("a"), queue: "a1 a2 h1 a3 h2", denied: "a1 a2 a3", prepared: "h1 h2"},
		"nobody is behind":       {setUp: loop("a"), queue: "a1 a2", waiting: "a1"},
		"nobody is behind now":   {setUp: loop("a"), queue: "a1 h1 a2 a3", denied: "a1", prepared: "h1", waiting: "a2"},
		"a subtask is behind":    {setUp: loop("a"), queue: "a1 g1", waiting: "a1"},
		"no such task is behind": {setUp: loop("a"), queue: "a1 x1", waiting: "a1"},
		"the parent is behind":   {setUp: loop("a"), queue: "a1 r1", denied: "a1", prepared: "r1"},
		"a grandchild":           {setUp: loop("g"), queue: "g1 a1", denied: "g1", prepared: "a1"},
		"a root task":            {setUp: loop("r"), queue: "r1 t1", waiting: "r1"},
		"a tenth":                {setUp: share(2), queue: "a1 h1", denied: "a1", prepared: "h1"},
		"less than a tenth":      {setUp: share(1), queue: "a1 h1", waiting: "a1"},
		"its subtask's effects": {setUp: func(f *quotaFixture) { f.fill("g", 20); f.limit("a", oneCent) },
			queue: "a1 h1", denied: "a1", prepared: "h1"},
		"the root's limit": {setUp: func(f *quotaFixture) { f.fill("a", 20); f.limit("r", oneCent) }, queue: "a1 t1", waiting: "a1"},
		"a parent's limit": {setUp: func(f *quotaFixture) { f.fill("g", 20); f.limit("a", oneCent) }, queue: "g1 h1", waiting: "g1"},
		"a soft limit":     {setUp: func(f *quotaFixture) { f.fill("a", 20); f.limit("a", softOneCent) }, queue: "a1 h1", waiting: "a1"},
		"two tasks": {setUp: func(f *quotaFixture) { f.fill("a", 10); f.fill("b", 10); f.limit("a", oneCent); f.limit("b", oneCent) },
			queue: "a1 b1 a2 b2 h1 b3", denied: "a1 b1 a2 b2", prepared: "h1", waiting: "b3"},
		"a reserved budget": {setUp: func(f *quotaFixture) { reserve(f) }, queue: "b1 h1", waiting: "b1"},
		"too small a budget": {setUp: func(f *quotaFixture) {
			f.fill("b", 20)
			f.do(rehearsal.Amend(rehearsal.Operator, wire.TaskAmendRequest{TaskID: "b", Budgets: events.Amounts{"usd_cents": 1}}))
		}, queue: "b1 h1", denied: "b1", prepared: "h1"},
		"a repeat": {setUp: func(f *quotaFixture) { f.publish("a1"); f.drain(); f.loop("a") },
			queue: "a1 a2 h1", denied: "a2", prepared: "a1 h1"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := newQuotaFixture(t)
			c.setUp(f)
			f.publish(c.queue)
			if got := f.drain(); got != c.waiting {
				t.Errorf("the queue waits at %q, want %q", got, c.waiting)
			}
			f.want(c.denied, c.prepared)
		})
	}
}

func TestWaitingRequestIsDeniedWhenAnotherTaskArrives(t *testing.T) {
	f := newQuotaFixture(t)
	f.loop("a")
	f.publish("a1 a2")
	refusals := 0
	f.afterRefusal = func(events.CausalID) {
		refusals++
		if refusals == 3 {
			f.publish("h1")
		}
	}
	f.newWorker().drain(t.Context(), t.Context())
	f.want("a1 a2", "h1")
	if d := f.denied()[0]; d.Code != wire.LimitExceeded || d.Shortfall.TaskID != "a" || !strings.Contains(d.Message, "publish the request again") {
		t.Errorf("the denial is %+v, want limit_exceeded in task a, with the next step", d)
	}
}

// The search reads each request once, however many denials depend on it.
func TestOtherTaskFarBehindIsFoundOnce(t *testing.T) {
	const n = 300
	f := newQuotaFixture(t)
	f.loop("a")
	f.publish(numbered("a", n) + " h1")
	var reads atomic.Int64
	sub, err := f.js.Conn().Subscribe("$JS.API.STREAM.MSG.GET."+wire.RequestStream, func(*nats.Msg) { reads.Add(1) })
	if err != nil {
		t.Fatal(err)
	}
	f.drain()
	f.want(numbered("a", n), "h1")
	if pending, _, err := sub.Pending(); err != nil || reads.Load()+int64(pending) < n || reads.Load()+int64(pending) > 30*n {
		t.Errorf("%d reads of %d requests (%v), want at most 30 for each", reads.Load(), n, err)
	}
}

func TestRoomThatAppearsDuringTheSearchIsUsed(t *testing.T) {
	f := newQuotaFixture(t)
	f.loop("a")
	queue := numbered("a", 2*maxBatchRequests) + " h1"
	f.publish(queue)
	f.afterRefusal = func(events.CausalID) { f.limit("a") }
	f.newWorker().drain(t.Context(), t.Context())
	f.want("", queue)
}

// A worker crashes between the denials and the removals, and the task then gets room. The denied
// requests take effect only when they are published again, and then once (invariants I1 and I11).
func TestQuotaDenialSurvivesACrash(t *testing.T) {
	f := newQuotaFixture(t)
	f.loop("a")
	f.publish("a1 a2 a3 h1")
	ctx, crash := context.WithCancel(t.Context())
	removal, stopRemovals := context.WithCancel(ctx)
	stopRemovals()
	f.afterRefusal = func(step events.CausalID) {
		if step == "a3" {
			crash()
		}
	}
	f.newWorker().drain(ctx, removal)
	crash()
	f.limit("a")
	f.drain()
	f.want("a1 a2", "a3 h1")
	f.publish("a1 a2 a3 a1")
	f.drain()
	f.want("a1 a2", "a3 h1 a1 a2")
}

// Invariant I1.
func TestRequestStaysQueuedUntilItsQuotaDenialIsStored(t *testing.T) {
	f := newQuotaFixture(t)
	f.loop("a")
	f.publish("a1 h1")
	setMaxSize := func(size int32) {
		c := Config{}.DenialStream()
		c.MaxMsgSize = size
		if _, err := f.js.UpdateStream(t.Context(), c); err != nil {
			t.Fatal(err)
		}
	}
	setMaxSize(1)
	if got := f.drain(); got != "a1" {
		t.Errorf("the queue waits at %q, want a1", got)
	}
	f.want("", "")
	setMaxSize(-1)
	f.drain()
	f.want("a1", "h1")
}

func TestRestoredRequestsAreDeniedAtAFullQuota(t *testing.T) {
	for name, c := range map[string]struct{ restored, queued string }{
		"before a restored request": {restored: "a1 a2 h1"},
		"before a queued request":   {restored: "a1 a2", queued: "h1"},
	} {
		t.Run(name, func(t *testing.T) {
			f := newQuotaFixture(t)
			f.loop("a")
			f.publish(c.queued)
			var all []archive.Message
			for i, request := range strings.Fields(c.restored) {
				all = append(all, archive.Message{Subject: producerSubject, Seq: uint64(100 + i), Time: rehearsal.New().At, Data: requestBody(request)})
			}
			ctx, stop := context.WithCancel(t.Context())
			defer stop()
			refusals := 0
			f.afterRefusal = func(events.CausalID) {
				refusals++
				if refusals > 2 {
					stop()
				}
			}
			if err := f.newWorker().restoreAll(ctx, all); err != nil {
				t.Fatalf("a restored request waits (%v), want all decided", err)
			}
			f.drain()
			f.want("a1 a2", "h1")
		})
	}
}

// A correction stops its old request before the requests ahead of it are denied (invariant I14),
// and then replaces it with the corrected amount.
func TestQuotaDenialsDoNotDelayACorrection(t *testing.T) {
	f := newQuotaFixture(t)
	f.publish("h1")
	f.drain()
	old := f.State().Causal(rehearsal.Producer.Tenant, "run", "h1").EffectID
	f.loop("a")
	f.publish("a1 a2 a3")
	correction := strings.Replace(string(requestBody("h1")), `"amount":2}`, fmt.Sprintf(`"amount":1},"replaces":%q`, old), 1)
	if _, err := f.js.Publish(t.Context(), producerSubject, []byte(correction)); err != nil {
		t.Fatal(err)
	}
	f.afterRefusal = func(step events.CausalID) {
		if step == "a2" && f.State().Effect(old).State == wire.StateAdmitted && f.State().Effect(old).StepEnded == nil {
			t.Error("the old request can be sent after the first denial, want it stopped")
		}
	}
	f.newWorker().drain(t.Context(), t.Context())
	f.want("a1 a2 a3", "h1 h1#2")
	replacement := f.State().Effect(f.State().Causal(rehearsal.Producer.Tenant, "run", "h1#2").EffectID)
	if got := replacement.Prepared.Binding.MaxCost["usd_cents"]; got != 1 {
		t.Errorf("the replacement costs %d, want 1", got)
	}
}
