package effecttest

import (
	"encoding/json/v2"
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.uber.org/goleak"

	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/projector/anchor"
)

// Start and Stop leak no goroutines.
func TestStartAndStopLeakNoGoroutines(t *testing.T) {
	s := testnode.NewService(t)
	s.SetHandler(testnode.DropConnection)
	r := testnode.New(t, s)
	before := goleak.IgnoreCurrent()
	for i := range 3 {
		r.Start()
		if i == 0 {
			r.OpenTask("shop", 1000)
		}
		testnode.WantUnknown(t, r.Submit("r", "c"), events.ReasonResponseLost)
		r.Stop()
	}
	if err := testnode.FindLeaks(before); err != nil {
		t.Error(err)
	}
}

// A failed startup does not leak goroutines or change any state.
func TestFailedStartupHasNoSideEffects(t *testing.T) {
	s := testnode.NewService(t)
	r := testnode.Start(t, s)
	r.Stop()
	good, err := os.ReadFile(filepath.Join(r.Dir, "operations", "charge.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	before := goleak.IgnoreCurrent()
	for name, c := range map[string]struct{ file, text, wantText string }{
		"a registered version changed": {"operations/charge.yaml", strings.Replace(string(good), "timeout: 60s", "timeout: 59s", 1), "charge"},
		"invalid contract":             {"operations/other.yaml", "name: other\nversion: 1\nretries: 5\n", "other.yaml:3:1"},
		"invalid policy":               {"policy.cedar", "permit (principal);", "policy.cedar"},
		"unknown setting":              {"effectd.yaml", "retries: 5\n", "retries"},
	} {
		t.Run(name, func(t *testing.T) {
			file := filepath.Join(r.Dir, c.file)
			old, err := os.ReadFile(file)
			absent := errors.Is(err, os.ErrNotExist)
			r.WriteFile(c.file, c.text)
			if _, err := embedded.Start(t.Context(), r.Opts); err == nil || !strings.Contains(err.Error(), c.wantText) {
				t.Errorf("%v, want %s", err, c.wantText)
			}
			if absent {
				r.Remove(c.file)
			} else {
				r.WriteFile(c.file, string(old))
			}
		})
	}
	if err := testnode.FindLeaks(before); err != nil {
		t.Error(err)
	}
	r.Start()
	testnode.WantSettled(t, r.Submit("r", "c"), events.OutcomeSucceeded)
}

// A node starts only if its data directory is initialized and not in use by another process, and
// its port is free.
func TestStartPreconditions(t *testing.T) {
	t.Parallel()
	r := testnode.Start(t, testnode.NewService(t))
	if _, err := embedded.Start(t.Context(), r.Opts); !errors.Is(err, home.ErrLocked) {
		t.Fatal(err)
	}
	if _, err := embedded.Init(t.Context(), embedded.InitOptions{Data: r.Dir}); err == nil {
		t.Fatal("a second init succeeded")
	}
	testnode.WantSettled(t, r.Submit("r", "c"), events.OutcomeSucceeded) // the first node keeps running
	empty := filepath.Join(t.TempDir(), "empty")
	_, err := embedded.Start(t.Context(), embedded.Options{Data: empty, Listen: "127.0.0.1:0"})
	if !errors.Is(err, home.ErrNotLedger) || !strings.Contains(err.Error(), "effectd init --data "+empty) {
		t.Fatal(err)
	}
	if _, err := os.Stat(empty); !errors.Is(err, os.ErrNotExist) {
		t.Fatal("a refused start created the directory")
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	taken := testnode.New(t, testnode.NewService(t))
	taken.Opts.Listen = l.Addr().String()
	if _, err := embedded.Start(t.Context(), taken.Opts); err == nil {
		t.Fatal("started on a port that is in use")
	}
	taken.Opts.Listen = "127.0.0.1:0"
	taken.Start() // the failed startup released the lock
}

// Stop replies to pending long polls instead of waiting for them to finish.
func TestStopRepliesToPendingLongPolls(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	r := testnode.Start(t, s)
	o := r.NewClient("operator")
	e, err := r.UserClient("producer").Prepare(t.Context(), testnode.NewChargeRequest("r", "c", 5))
	if err != nil {
		t.Fatal(err)
	}
	testnode.Eventually(t, "no request is in flight", func() bool { return inFlightCount(r) == 0 })
	waited := make(chan error, 1)
	go func() {
		_, err := o.Get(t.Context(), wire.GetRequest{EffectID: e.EffectID, Wait: wire.WaitTerminal, TimeoutMS: 600_000})
		waited <- err
	}()
	testnode.Eventually(t, "the request is in flight", func() bool { return inFlightCount(r) == 1 })
	r.Stop()
	if err := testnode.Receive(t, "the long poll returns", waited); testnode.RefusalCode(err) != wire.LedgerUnavailable && testnode.RefusalCode(err) != wire.WaitTimeout {
		t.Fatal(err)
	}
}

// After Stop returns, the anchor refers to the last entry in the log, even if entries were appended
// during the shutdown (invariant M7).
func TestStopAdvancesAnchorToLastEntry(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	r := testnode.New(t, s)
	r.Opts.ShutdownBudget = 200 * time.Millisecond
	r.Start()
	r.OpenTask("shop", 1000)
	arrived, _ := s.HoldResponses()
	e := r.SubmitNoWait("r", "c")
	testnode.Receive(t, "the send", arrived)
	r.Stop()
	entries := r.ReadStoredLog()
	last := entries[len(entries)-1]
	result := entries[len(entries)-2]
	if u, ok := result.Events[0].Data.(events.Unknown); !ok || u.Reason != events.ReasonShutdown || last.Events[0].Type != events.TypeNodeStopped {
		t.Fatalf("the log ends with %s and %s, want the shutdown of effect %s and then the stop", result.Body, last.Body, e.EffectID)
	}
	a, err := anchor.Open(vfs.Default, r.OpenHome().AnchorDir())
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close()
	if m := a.Load(); m.Seq != last.Seq || m.SHA256 != last.SHA256 {
		t.Fatalf("the anchor is at %d, the log ends at %d", m.Seq, last.Seq)
	}
}

// inFlightCount returns the number of requests that the node is serving, excluding this query.
func inFlightCount(r *testnode.Fixture) (n int64) {
	r.Helper()
	m, err := r.UserClient("auditor").Conn().Request("$SRV.STATS.effectd", nil, testnode.WaitTimeout)
	if err != nil {
		r.Fatal(err)
	}
	var stats struct {
		Endpoints []struct {
			Data struct {
				InFlight int64 `json:"service_in_flight"`
			} `json:"data"`
		} `json:"endpoints"`
	}
	if err := json.Unmarshal(m.Data, &stats); err != nil || len(stats.Endpoints) == 0 {
		r.Fatalf("%s: %v", m.Data, err)
	}
	return stats.Endpoints[0].Data.InFlight
}

// A reload applies valid changes to a running node. An invalid file changes nothing.
func TestReloadAppliesOnlyValidChanges(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	r := testnode.Start(t, s)
	r.AddUser("second", events.RoleProducer)
	if _, err := client.Dial(r.Node.Ready().NATSURL, filepath.Join(r.Dir, "keys", "second.nk"), "main", "second"); !errors.Is(err, client.ErrDenied) {
		t.Fatal(err)
	}
	contract := strings.NewReplacer("URL", s.URL, "name: charge", "name: refund").Replace(testnode.ChargeContract)
	r.WriteFile("operations/refund.yaml", contract)
	reload := func() {
		t.Helper()
		if err := r.Node.Reload(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	reload()
	second := r.UserClient("second")
	request := testnode.NewTaskOpenRequest("second", 100)
	request.Holders = []events.Actor{"main/second"}
	if _, err := r.UserClient("operator").TaskOpen(t.Context(), request); err != nil {
		t.Fatal(err)
	}
	submit := func(operation events.OperationName, causal string) (wire.Effect, error) {
		c := testnode.NewChargeRequest("second", causal, 5)
		c.TaskID, c.Operation = "second", operation
		return second.Submit(t.Context(), wire.SubmitRequest{PrepareRequest: c, Wait: wire.WaitTerminal, TimeoutMS: testnode.WaitTimeout.Milliseconds()})
	}
	if e, err := submit("refund", "a"); err != nil || e.Outcome != events.OutcomeSucceeded {
		t.Fatal(err, testnode.FormatEffect(e))
	}

	before := r.LastSeq()
	r.WriteFile("operations/refund.yaml", strings.Replace(contract, "timeout: 60s", "timeout: 59s", 1))
	if err := r.Node.Reload(t.Context()); err == nil || !strings.Contains(err.Error(), "refund") {
		t.Fatal(err)
	}
	r.WriteFile("operations/refund.yaml", contract)
	r.WriteFile("policy.cedar", "permit (principal, action, resource")
	if err := r.Node.Reload(t.Context()); err == nil || !strings.Contains(err.Error(), "policy.cedar") {
		t.Fatal(err)
	}
	if last := r.LastSeq(); last != before {
		t.Fatalf("a refused reload wrote entry %d", last)
	}
	if _, err := submit("refund", "b"); err != nil {
		t.Fatal(err)
	}

	r.WriteFile("policy.cedar", `permit (principal, action == Action::"commit", resource == Operation::"charge");`)
	reload()
	_, err := submit("refund", "c")
	testnode.WantRefusal(t, err, wire.PolicyDenied)
	if _, err := submit("charge", "d"); err != nil {
		t.Fatal(err)
	}

	if err := r.OpenHome().RemoveUser("main", "second"); err != nil {
		t.Fatal(err)
	}
	reload()
	testnode.Eventually(t, "the removed user is disconnected", func() bool { return !second.Conn().IsConnected() })
	if _, err := second.Status(t.Context()); err == nil || testnode.RefusalCode(err) != "" {
		t.Fatalf("the removed user got a reply: %v", err)
	}
	s.CheckSends(t, 3)
}
