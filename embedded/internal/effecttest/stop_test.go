package effecttest

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/embedded/internal/backupstore"
	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// While a send finishes, the node records the result of a call, and serves the send's producer.
// Its last backup has both results (invariant M6).
func TestStoppingNodeServesResults(t *testing.T) {
	t.Parallel()
	s, backup := testnode.NewService(t), t.TempDir()
	r := testnode.New(t, s, "concurrency: 32", "concurrency: 1")
	r.WriteFile("effectd.yaml", fmt.Sprintf("backup: %q\nbackup_every: 24h\n", backup))
	r.WriteFile("operations/refund.yaml", testnode.RefundContract)
	r.Opts.Console, r.Opts.ShutdownBudget = "127.0.0.1:0", testnode.WaitTimeout
	r.Opts.Private.FinalBackupTimeout = testnode.WaitTimeout
	r.Start()
	r.OpenTask("shop", 100)
	token, _ := r.IssueToken("producer")
	producers := map[string]*client.Client{"NATS": r.NewClient("producer"), "HTTP": r.NewHTTPAPIClient(token)}
	calls := map[string]wire.Effect{}
	for name, producer := range producers {
		calls[name] = testnode.MustCall(t, testnode.NewBeginCall(producer, name))
	}
	arrived, unblock := s.HoldResponses()
	sent := r.SubmitNoWait("r", "sent")
	testnode.Receive(t, "the send arrives", arrived)
	r.SubmitNoWait("r", "unsent")

	awaitStop := r.BeginStop()
	r.AwaitRefusalOfNewWork()
	if status, text := r.HTTPGet("/readyz"); status != http.StatusServiceUnavailable || !strings.Contains(text, "stopping") {
		t.Errorf("/readyz = %d %q, want 503 because the node is stopping", status, text)
	}
	for name, producer := range producers {
		testnode.WantSettled(t, testnode.MustCall(t, testnode.NewFinishCall(producer, calls[name])), events.OutcomeSucceeded)
		_, err := testnode.NewBeginCall(producer, "new")(t.Context())
		testnode.WantRefusal(t, err, wire.LedgerUnavailable)
		for step, want := range map[string]wire.Code{"sent": "", "unsent": wire.LedgerUnavailable, "new": wire.LedgerUnavailable} {
			_, err := producer.Submit(t.Context(), wire.SubmitRequest{PrepareRequest: testnode.NewChargeRequest("r", step, 5)})
			if testnode.RefusalCode(err) != want {
				t.Errorf("submitting step %q over %s: %v, want code %q", step, name, err, want)
			}
		}
	}
	_, err := producers["NATS"].Submit(t.Context(), wire.SubmitRequest{PrepareRequest: testnode.NewChargeRequest("r", "sent", 5), Retry: true})
	testnode.WantRefusal(t, err, wire.LedgerUnavailable)
	if _, err := producers["NATS"].Queue(t.Context(), wire.SubmitRequest{PrepareRequest: testnode.NewChargeRequest("r", "queued", 5)}); err != nil {
		t.Fatal(err)
	}

	testnode.Eventually(t, "no request is in flight", func() bool { return inFlightCount(r) == 0 })
	waited := make(chan wire.Effect, 1)
	go func() {
		e, _ := producers["NATS"].Get(t.Context(), wire.GetRequest{EffectID: sent.EffectID, Wait: wire.WaitTerminal, TimeoutMS: 600_000})
		waited <- e
	}()
	testnode.Eventually(t, "the request waits", func() bool { return inFlightCount(r) == 1 })
	close(unblock)
	testnode.WantSettled(t, testnode.Receive(t, "the result", waited), events.OutcomeSucceeded)
	awaitStop()
	s.CheckSends(t, 1)
	if id := testnode.FoldAndCheck(t, r.ReadStoredLog()).LatestAttempt("main", "r", "queued"); id != "" {
		t.Errorf("the queued request became effect %s, want it to stay in the queue", id)
	}
	copied, err := os.ReadFile(filepath.Join(backup, backupstore.LogFile))
	if got := strings.Count(string(copied), `"type":"`+string(events.TypeSettled)+`"`); got != 3 {
		t.Errorf("the backup has %d results (%v), want 3", got, err)
	}
}

// If a stopping node refused a correction, its next start would send the old amount.
func TestStoppingNodeAppliesCorrections(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	r := testnode.New(t, s)
	r.Opts.ShutdownBudget = testnode.WaitTimeout
	r.Start()
	r.OpenTask("shop", 100)
	arrived, unblock := s.HoldResponses()
	r.SubmitNoWait("r", "sent")
	testnode.Receive(t, "the send arrives", arrived)
	producer := r.UserClient("producer")
	old, err := producer.Prepare(t.Context(), testnode.NewChargeRequest("r", "wrong", 50))
	testnode.Must(t, err)

	awaitStop := r.BeginStop()
	r.AwaitRefusalOfNewWork()
	corrected, err := producer.Submit(t.Context(), wire.SubmitRequest{PrepareRequest: testnode.NewChargeRequest("r", "wrong", 5), Replaces: old.EffectID})
	testnode.Must(t, err)
	close(unblock)
	awaitStop()
	s.CheckSends(t, 1)
	state := testnode.FoldAndCheck(t, r.ReadStoredLog())
	if got := state.Effect(old.EffectID).State; !got.Terminal() {
		t.Errorf("the old attempt is %s, want it to have ended", got)
	}
	if got := state.Effect(corrected.EffectID).State; got != wire.StateAdmitted {
		t.Errorf("the correction is %s, want it to wait for the next start", got)
	}
}

// The next start must find a correction that is far back in the queue before it sends the old amount.
func TestStartReadsQueuedCorrectionsFirst(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	r := testnode.New(t, s, "concurrency: 32", "concurrency: 1")
	r.Opts.ShutdownBudget = testnode.WaitTimeout
	r.Start()
	r.OpenTask("shop", 100)
	arrived, unblock := s.HoldResponses()
	r.SubmitNoWait("r", "sent")
	testnode.Receive(t, "the send arrives", arrived)
	wrong := wire.SubmitRequest{PrepareRequest: testnode.NewChargeRequest("r", "wrong", 50), Wait: wire.WaitAdmitted}
	old, err := r.UserClient("producer").Submit(t.Context(), wrong)
	testnode.Must(t, err)

	awaitStop := r.BeginStop()
	r.AwaitRefusalOfNewWork()
	for range 200 {
		r.Enqueue("producer", wire.SubmitRequest{PrepareRequest: wrong.PrepareRequest})
	}
	r.Enqueue("producer", wire.SubmitRequest{PrepareRequest: testnode.NewChargeRequest("r", "wrong", 5), Replaces: old.EffectID})
	close(unblock)
	awaitStop()

	r.Start()
	r.AwaitEmptyQueue()
	old = r.AwaitOutcome(old.EffectID)
	if old.Outcome == events.OutcomeSucceeded {
		t.Fatalf("old attempt = %s, want it to be unsent", testnode.FormatEffect(old))
	}
	if e := r.AwaitOutcome(old.LatestAttempt); e.Charged["usd_cents"] != 5 {
		t.Errorf("correction = %s, want 5 cents charged", testnode.FormatEffect(e))
	}
	s.CheckSends(t, 2)
}

// This test lists the verbs itself, so that a new verb needs a decision.
func TestStoppingNodeRefusesOnlyNewWork(t *testing.T) {
	t.Parallel()
	refused := []wire.Verb{wire.TaskOpen, wire.EffectPrepare, wire.EffectAdmit, wire.EffectSubmit, wire.EffectBegin, wire.PermitApprove,
		wire.EffectRetry, wire.EffectReconcile, wire.LedgerResume, wire.LedgerUpgrade, wire.ArchiveRun}
	served := []wire.Verb{
		wire.TaskGet, wire.TaskList, wire.EffectGet, wire.EffectList, wire.EffectChanges, wire.EffectHistory, wire.EffectResponse,
		wire.PermitPending, wire.RunGet, wire.OperationList, wire.DenialsRead, wire.LedgerStatus, wire.LedgerUsage, wire.LedgerReport,
		wire.LedgerAttention, wire.LogRead, wire.ProofInclusion, wire.ProofConsistency, wire.ArchiveStatus,
		wire.EffectFinish, wire.EffectSettle, wire.EffectCorrect, wire.RunFinish, wire.EffectAcknowledge, wire.EffectDismiss, wire.DenialDismiss,
		wire.LedgerPause, wire.PermitRevoke, wire.PermitDeny, wire.EffectWithdraw, wire.RunCancel, wire.TaskCloseVerb, wire.TaskAmend,
		wire.PayloadShred, wire.LedgerConfirm}
	r := newExecutorFixture(t)
	r.Opts.ShutdownBudget = testnode.WaitTimeout
	r.Restart()
	executor, asked, release := r.UserClient("executor"), make(chan wire.ExecRequest, 1), make(chan struct{})
	go executor.Execute(t.Context(), "ship", func(_ context.Context, q wire.ExecRequest) wire.ExecReply {
		asked <- q
		<-release
		return wire.ExecReply{Result: events.Raw(`{"parcel":"p-7"}`)}
	})
	testnode.Eventually(t, "the executor has subscribed", func() bool { return executor.Conn().NumSubscriptions() > 0 })
	testnode.Must(t, executor.Conn().FlushTimeout(testnode.WaitTimeout))
	_, err := r.TrySubmit(wire.PrepareRequest{TaskID: "shop", Operation: "ship", Payload: events.Raw(`{"order":"o-1"}`),
		SealedContext: testnode.NewSealedContext("r", "c")}, wire.WaitNone)
	testnode.Must(t, err)
	q := testnode.Receive(t, "the send arrives", asked)

	awaitStop := r.BeginStop()
	r.AwaitRefusalOfNewWork()
	roles := []events.Role{events.RoleProducer, events.RoleOperator, events.RoleApprover, events.RoleAuditor}
	for _, verb := range wire.Verbs() {
		if slices.Contains(refused, verb) == slices.Contains(served, verb) {
			t.Errorf("%s: want one decision on whether a stopping node serves it", verb)
		}
		user := r.UserClient(string(roles[slices.IndexFunc(roles, verb.Spec().Allows)]))
		_, err := client.Call[map[string]int, events.Raw](t.Context(), user, verb, map[string]int{"unknown_field": 1})
		want := wire.Error{Code: wire.InvalidRequest} // from the verb's handler
		if slices.Contains(refused, verb) {
			want = wire.Error{Code: wire.LedgerUnavailable, DueTo: wire.CauseStopping}
		}
		if got, ok := errors.AsType[*wire.Error](err); !ok || got.Code != want.Code || got.DueTo != want.DueTo {
			t.Errorf("%s: %v, want %s, due to %q", verb, err, want.Code, want.DueTo)
		}
	}
	if a, err := executor.Authority(t.Context(), q); err != nil || !a.Stands {
		t.Errorf("authority = %+v, %v; want it to stand", a, err)
	}
	_, err = r.UserClient("operator").TaskClose(t.Context(), wire.TaskCloseRequest{TaskID: "shop"})
	testnode.Must(t, err)
	if a, err := executor.Authority(t.Context(), q); err != nil || a.Reason != events.ReasonTaskClosed {
		t.Errorf("authority = %+v, %v; want it to have ended with the task", a, err)
	}
	close(release)
	awaitStop()
	if e := testnode.FoldAndCheck(t, r.ReadStoredLog()).Effect(q.EffectID); e.State != wire.StateSettled {
		t.Errorf("state = %s, want settled", e.State)
	}
}

// onLogLine calls f for each line of a node's log output that contains the text.
type onLogLine struct {
	text string
	f    func()
}

func (w onLogLine) Write(line []byte) (int, error) {
	if strings.Contains(string(line), w.text) {
		w.f()
	}
	return len(line), nil
}

// The last result does not wait in the spool for the node's next start if the ledger refuses it briefly.
func TestStoppingNodeSubmitsItsSpool(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	r := testnode.New(t, s)
	step := testnode.UseSteppingClock(&r.Opts)
	r.Opts.Logger = slog.New(slog.NewTextHandler(onLogLine{"writing it to the spool", func() { step(-time.Hour) }}, nil))
	r.Opts.ShutdownBudget = testnode.WaitTimeout
	r.Start()
	r.OpenTask("shop", 100)
	arrived, unblock := s.HoldResponses()
	e := r.SubmitNoWait("r", "c")
	testnode.Receive(t, "the send arrives", arrived)
	awaitStop := r.BeginStop()
	r.AwaitRefusalOfNewWork()
	step(time.Hour)
	close(unblock)
	awaitStop()
	if got := testnode.FoldAndCheck(t, r.ReadStoredLog()).Effect(e.EffectID).State; got != wire.StateSettled {
		t.Errorf("state = %s, want settled", got)
	}
}
