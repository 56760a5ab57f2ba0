package recoverytest

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// readChanges returns one page without waiting for a change.
func readChanges(t testing.TB, c *client.Client, after string) wire.Changes {
	t.Helper()
	return testnode.MustCall(t, func(ctx context.Context) (wire.Changes, error) {
		return client.Call[wire.ChangesRequest, wire.Changes](ctx, c, wire.EffectChanges, wire.ChangesRequest{After: after, TimeoutMS: 1})
	})
}

func wantChangedSteps(t testing.TB, page wire.Changes, incomplete bool, want ...events.CausalID) {
	t.Helper()
	var got []events.CausalID
	for _, e := range page.Items {
		got = append(got, e.CausalID)
	}
	if !slices.Equal(got, want) || page.Incomplete != incomplete {
		t.Fatalf("page = %v with incomplete %v, want %v with incomplete %v", got, page.Incomplete, want, incomplete)
	}
}

// requestStatus returns the status in the unknown_effect error for a step.
func requestStatus(t testing.TB, c *client.Client, r wire.GetRequest) (status wire.RequestStatus) {
	t.Helper()
	var refusal *wire.Error
	if _, err := c.Get(t.Context(), r); !errors.As(err, &refusal) || refusal.Code != wire.UnknownEffect {
		t.Fatalf("get %s: %v, want unknown_effect", r.CausalID, err)
	}
	if refusal.Request != nil {
		status = *refusal.Request
	}
	return status
}

// Every node reports a published request as queued, then as denied or as its effect, on NATS and
// HTTP, and only to its producer.
func TestGetReportsPublishedRequest(t *testing.T) {
	t.Parallel()
	_, r, standby := testnode.StartLeaderAndStandby(t, testnode.NewService(t))
	standby.Opts.API = "127.0.0.1:0"
	standby.Restart()
	token, _ := r.IssueToken("producer")
	producer, operator := r.UserClient("producer"), r.UserClient("operator")
	clients := []*client.Client{producer, standby.NewHTTPAPIClient(token)}
	step := wire.GetRequest{RunID: "r", CausalID: "0"}
	waiting := wire.GetRequest{RunID: "r", CausalID: "0", Wait: wire.WaitTerminal, TimeoutMS: testnode.WaitTimeout.Milliseconds()}
	wantEverywhere := func(request wire.GetRequest, want wire.RequestStatus) {
		t.Helper()
		for _, c := range clients {
			if got := requestStatus(t, c, request); got.State != want.State || got.Code != want.Code || got.Field != want.Field {
				t.Fatalf("request = %+v, want %+v", got, want)
			}
		}
		if got := requestStatus(t, operator, request); got.State != "" {
			t.Fatalf("the operator sees %+v, want no request", got)
		}
	}
	wantEverywhere(waiting, wire.RequestStatus{})

	r.EnqueueRaw("producer", `{"amount":5,"run_id":"r","causal_id":"0"}`)
	wantEverywhere(waiting, wire.RequestStatus{State: wire.RequestDenied, Code: wire.InvalidRequest, Field: "amount"})
	result, err := producer.Step(t.Context(), "r", "0")
	if refused, _ := result.(client.Refused); err != nil || refused.Request == nil || refused.Request.Code != wire.InvalidRequest || !refused.Again {
		t.Fatalf("step = %v, %v, want the denial", result, err)
	}

	testnode.MustCall(t, func(ctx context.Context) (wire.PauseReply, error) {
		return operator.Pause(ctx, wire.PauseRequest{Reason: "test"})
	})
	r.Enqueue("producer", testnode.NewQueuedChargeRequest("r", 0))
	wantEverywhere(step, wire.RequestStatus{State: wire.RequestQueued})
	wantEverywhere(wire.GetRequest{RunID: "r", CausalID: "0", Wait: wire.WaitAdmitted, TimeoutMS: 20}, wire.RequestStatus{State: wire.RequestQueued})
	result, err = producer.Step(t.Context(), "r", "0")
	if _, ok := result.(client.Underway); !ok || result.Snapshot() != nil {
		t.Fatalf("step = %v, %v, want underway without an effect", result, err)
	}

	var waiters sync.WaitGroup
	defer waiters.Wait()
	for _, c := range clients {
		waiters.Go(func() {
			if e, err := c.Get(t.Context(), waiting); err != nil || e.Outcome != events.OutcomeSucceeded {
				t.Errorf("outcome = %q, %v, want succeeded", e.Outcome, err)
			}
		})
		waiters.Go(func() { // at no moment does the older denial or nothing show
			for {
				var refusal *wire.Error
				if _, err := c.Get(t.Context(), step); err == nil {
					return
				} else if !errors.As(err, &refusal) || refusal.Request == nil || refusal.Request.State != wire.RequestQueued {
					t.Errorf("get: %v, want the queued request or its effect", err)
					return
				}
			}
		})
	}
	testnode.MustCall(t, func(ctx context.Context) (wire.PauseReply, error) { return operator.Resume(ctx, wire.PauseRequest{}) })
}

// A cursor survives a restart, archiving and a rebuild, and reveals a directory that was rolled
// back.
func TestChangesCursorOutlivesNode(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	a := startArchivingLedger(t, "")
	page := readChanges(t, a.UserClient("producer"), "")
	wantChangedSteps(t, page, false, "0")
	a.sendCharges(1)
	a.archiveAll()
	a.Stop()
	if err := offline.Rebuild(t.Context(), a.Opts); err != nil {
		t.Fatal(err)
	}
	earlier := filepath.Join(t.TempDir(), "earlier")
	copyDir(t, a.Dir, earlier)
	a.Opts.API = "127.0.0.1:0"
	a.Start()
	token, _ := a.IssueToken("producer")
	page = readChanges(t, a.NewHTTPAPIClient(token), page.Cursor)
	wantChangedSteps(t, page, false, "1")

	next, stop := iter.Pull2(a.NewHTTPAPIClient(token).Changes(t.Context(), page.Cursor))
	defer stop()
	a.sendCharges(1)
	page, err, _ := next()
	if err != nil {
		t.Fatal(err)
	}
	wantChangedSteps(t, page, false, "2")
	for _, err := range a.UserClient("producer").Changes(t.Context(), "1.0") {
		testnode.WantRefusal(t, err, wire.InvalidRequest)
	}

	a.Stop()
	a.Opts.Data = earlier
	a.Start()
	wantChangedSteps(t, readChanges(t, a.UserClient("producer"), page.Cursor), true, "0", "1")
}

// Waiting for changes does not use up a producer's quota for other requests.
func TestChangeWaitsHaveTheirOwnQuota(t *testing.T) {
	t.Parallel()
	r := testnode.New(t, testnode.NewService(t))
	r.WriteFile("effectd.yaml", "limits: {requests_in_flight: 3}\n")
	r.Start()
	r.OpenTask("shop", 100)
	producer, errs := r.UserClient("producer"), make(chan error, 4)
	for range cap(errs) {
		go func() {
			_, err := client.Call[wire.ChangesRequest, wire.Changes](t.Context(), producer, wire.EffectChanges, wire.ChangesRequest{TimeoutMS: testnode.WaitTimeout.Milliseconds()})
			errs <- err
		}()
	}
	testnode.WantRefusal(t, testnode.Receive(t, "one wait too many is refused", errs), wire.QuotaExceeded)
	r.Submit("r", "0")
	for range cap(errs) - 1 {
		if err := testnode.Receive(t, "the change ends a wait", errs); err != nil {
			t.Error(err)
		}
	}
}

// A fateBook is what a producer stores about its published requests.
type fateBook struct {
	cursor string
	fates  map[int]string
}

// fateOf returns the fate that a producer has learned from an effect, or "" if it has to wait.
func fateOf(e *wire.Effect) string {
	switch {
	case e.AdmitError != nil:
		return string(e.AdmitError.Code)
	case e.State == wire.StateRefused:
		return string(e.Reason)
	case e.State == wire.StatePrepared:
		return "approval"
	case e.State == wire.StateSettled, e.State == wire.StateUnknown:
		return "sent" // the kill can leave any outcome
	}
	return ""
}

// follow runs a new producer process until it has learned `more` further fates, or all of them.
func (b *fateBook) follow(t *testing.T, c *client.Client, more, all int) {
	t.Helper()
	defer c.Close()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	stalled := time.AfterFunc(testnode.WaitTimeout, cancel)
	defer stalled.Stop()
	want := min(all, len(b.fates)+more)
	if len(b.fates) >= want {
		return
	}
	for page, err := range c.Changes(ctx, b.cursor) {
		if err != nil || page.Incomplete || page.DeniedIncomplete {
			t.Fatalf("after %d of %d fates: %v, incomplete %v; want a complete page", len(b.fates), want, err, page.Incomplete)
		}
		stalled.Reset(testnode.WaitTimeout)
		for _, e := range page.Items {
			if n, err := strconv.Atoi(string(e.CausalID)); err == nil && e.RunID == "bulk" && fateOf(e) != "" {
				b.fates[n] = fateOf(e)
			}
		}
		for _, d := range page.Denied {
			if n, err := strconv.Atoi(string(d.CausalID)); err == nil && d.RunID == "bulk" {
				b.fates[n] = string(d.Code)
			}
		}
		b.cursor = page.Cursor
		if len(b.fates) >= want {
			return
		}
	}
}

// A producer learns the fate of every request that it publishes, although the log is archived, the
// leader is killed and the producer restarts.
func TestProducerLearnsFateOfEveryPublishedRequest(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	requests := tiertest.Pick(120, 120, 10_000)
	s := testnode.NewService(t)
	r := testnode.New(t, s, "timeout: 60s", "timeout: 3s") // the claims of the killed leader end after this time
	r.WriteFile("policy.cedar", testnode.LargeChargePolicy)
	x := r.SwitchToExternalServer()
	t.Cleanup(r.Stop)
	configureArchive(r, s, "replicas: 1\nlimits: {prepared_per_principal: 10000}\n").enableArchive()
	r.Opts.FailoverTimeout = 0
	leader := r.Serve("--nats", x.Server.ClientURL(), "--nkey", x.KeyFile)
	connect := func(who string) *client.Client { return testnode.Dial(t, x.Server.ClientURL(), r.Dir, who) }
	operator := connect("operator")
	testnode.MustOpenTask(t, operator, testnode.NewTaskOpenRequest("poor", 1))

	// Two in every twenty requests are denied, one exceeds its budget and one needs approval.
	build := func(n int) (wire.SubmitRequest, string) {
		request := testnode.NewQueuedChargeRequest("bulk", n)
		switch n % 20 {
		case 3:
			request.Payload = events.Raw(`{"account":"a-1"}`)
			return request, string(wire.InputSchemaViolation)
		case 7:
			request.TaskID = ""
			return request, string(wire.InvalidRequest)
		case 11:
			request.PrepareRequest = testnode.NewChargeRequest("bulk", fmt.Sprint(n), 5)
			request.TaskID = "poor"
			return request, string(wire.BudgetExceeded)
		case 15:
			request.PrepareRequest = testnode.NewChargeRequest("bulk", fmt.Sprint(n), 2000)
			return request, "approval"
		}
		return request, "sent"
	}
	publish := func(from, to int) {
		producer := connect("producer")
		defer producer.Close()
		for n := from; n < to; n++ {
			request, _ := build(n)
			testnode.Eventually(t, "the queue has room", func() bool {
				_, err := producer.Queue(t.Context(), request)
				if err != nil && testnode.RefusalCode(err) != wire.CapacityExhausted {
					t.Fatal(err)
				}
				return err == nil
			})
		}
	}
	book := &fateBook{fates: map[int]string{}}
	publish(0, requests/3)
	book.follow(t, connect("producer"), requests/20, requests)
	testnode.Eventually(t, "entries have been moved to the archive", func() bool {
		status, err := operator.ArchiveRun(t.Context(), wire.ArchiveRunRequest{KeepMS: new(int64)})
		return err == nil && status.FirstSeq > 1
	})
	x.Join(r)
	publish(requests/3, requests/2)
	leader.Kill()
	publish(requests/2, requests/2+requests/20)
	book.follow(t, connect("producer"), requests/20, requests)
	publish(requests/2+requests/20, requests)
	book.follow(t, connect("producer"), requests, requests)

	for n := range requests {
		_, want := build(n)
		mayExpire := want == "approval" || want == string(wire.BudgetExceeded) // if the test takes minutes
		if book.fates[n] != want && !(mayExpire && book.fates[n] == string(events.ReasonExpired)) {
			t.Fatalf("request %d: fate = %q, want %q", n, book.fates[n], want)
		}
	}
}

func TestChangesOfUntrustedLedgerAreIncomplete(t *testing.T) {
	t.Parallel()
	a := startArchivingLedger(t, "")
	page := readChanges(t, a.UserClient("producer"), "")
	wantChangedSteps(t, page, false, "0")
	a.Node.Distrust("distrusted by the test")
	wantChangedSteps(t, readChanges(t, a.UserClient("producer"), page.Cursor), true)
}
