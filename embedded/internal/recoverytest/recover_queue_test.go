package recoverytest

import (
	"context"
	"os"
	"path/filepath"
	"testing"

	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// A queueRollback is a stopped ledger, with copies of its store and backup from a time when it was
// paused and had two requests in its queue. The second request names the task "later", which does
// not exist yet.
type queueRollback struct {
	*testnode.Fixture
	service                     *testnode.Service
	backup, oldStore, oldBackup string
}

var secondQueuedStep = wire.GetRequest{RunID: "r", CausalID: "1", Wait: wire.WaitTerminal, TimeoutMS: testnode.WaitTimeout.Milliseconds()}

func newQueueRollback(t *testing.T) *queueRollback {
	s := testnode.NewService(t)
	q := &queueRollback{Fixture: testnode.New(t, s), service: s, backup: t.TempDir(), oldStore: t.TempDir(), oldBackup: t.TempDir()}
	q.WriteFile("effectd.yaml", "replicas: 1\nbackup: "+q.backup+"\n")
	q.Start()
	q.OpenTask("shop", 1000)
	testnode.MustCall(t, func(ctx context.Context) (wire.PauseReply, error) {
		return q.UserClient("operator").Pause(ctx, wire.PauseRequest{Reason: "test"})
	})
	q.Enqueue("producer", testnode.NewQueuedChargeRequest("r", 0))
	q.enqueueSecond()
	q.BackUp()
	q.Stop()
	copyDir(t, q.OpenHome().NATSDir(), q.oldStore)
	copyDir(t, q.backup, q.oldBackup)
	return q
}

func (q *queueRollback) enqueueSecond() {
	second := testnode.NewQueuedChargeRequest("r", 1)
	second.TaskID = "later"
	q.Enqueue("producer", second)
}

func (q *queueRollback) resume() {
	q.Helper()
	testnode.MustCall(q, func(ctx context.Context) (wire.PauseReply, error) {
		return q.UserClient("operator").Resume(ctx, wire.PauseRequest{})
	})
}

// wantSecond waits until the second request has been denied.
func (q *queueRollback) wantSecond(code wire.Code, advice wire.Advice) {
	q.Helper()
	if got := requestStatus(q, q.UserClient("producer"), secondQueuedStep); got.State != wire.RequestDenied || got.Code != code || got.Advice != advice {
		q.Fatalf("request = %+v, want it denied with %s and the advice %q", got, code, advice)
	}
}

// denySecond runs the ledger until the second request is denied, and then removes the cause.
func (q *queueRollback) denySecond() {
	q.Start()
	q.resume()
	q.wantSecond(wire.UnknownTask, "")
	q.AwaitQueuedOutcome("r", "0")
	q.OpenTask("later", 1000)
	q.BackUp()
	q.Stop()
}

// removeStreams removes the streams that match a pattern, and returns their former directories,
// relative to the store.
func (q *queueRollback) removeStreams(pattern string) (removed []string) {
	q.Helper()
	store := q.OpenHome().NATSDir()
	dirs, _ := filepath.Glob(filepath.Join(store, "jetstream", "*", "streams", pattern))
	if len(dirs) == 0 {
		q.Fatalf("no stream matches %s", pattern)
	}
	for _, dir := range dirs {
		testnode.Must(q, os.RemoveAll(dir))
		removed = append(removed, dir[len(store):])
	}
	return removed
}

func (q *queueRollback) rollBack(pattern string) {
	for _, dir := range q.removeStreams(pattern) {
		copyDir(q, q.oldStore+dir, q.OpenHome().NATSDir()+dir)
	}
}

func (q *queueRollback) recoverFrom(backup string, wantDenied int) {
	q.Helper()
	r, err := offline.RecoverFromBackup(q.Context(), offline.RecoverOptions{Options: q.Opts}, backup)
	if err != nil || r.Unconfirmed || r.DeniedRequests != wantDenied {
		q.Fatalf("recover = %+v, %v, want a complete log and %d denied requests", r, err, wantDenied)
	}
}

// exportBackedUpLog returns a directory that has the backup's log, but no queue.
func (q *queueRollback) exportBackedUpLog() string {
	dir := q.TempDir()
	copyDir(q, q.backup, dir)
	testnode.Must(q, os.Remove(filepath.Join(dir, "requests.jsonl")))
	return dir
}

// A denied request never takes effect because the queue has gone back further than the log. It can
// be published again under the same step.
func TestDeniedRequestStaysDeniedAfterRollback(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		name     string
		isQuick  bool
		rollBack func(*queueRollback)
		want     wire.Code
	}{
		{"store, with the backup", true, func(q *queueRollback) { q.rollBack("*"); q.recoverFrom(q.backup, 2) }, wire.LedgerUnavailable},
		{"store, with an export", false, func(q *queueRollback) { q.rollBack("*"); q.recoverFrom(q.exportBackedUpLog(), 2) }, wire.LedgerUnavailable},
		{"external store, with an export", false, func(q *queueRollback) {
			q.rollBack("*")
			q.SwitchToExternalServer()
			q.Cleanup(q.Stop)
			q.recoverFrom(q.exportBackedUpLog(), 2)
		}, wire.LedgerUnavailable},
		{"only the queue", false, func(q *queueRollback) { q.rollBack(wire.RequestStream) }, wire.UnknownTask},
		{"queue and denials, with the backup", false, func(q *queueRollback) {
			q.rollBack(wire.RequestStream)
			q.rollBack(wire.DenialStream)
			q.recoverFrom(q.backup, 2)
		}, wire.LedgerUnavailable},
		{"lost queue and denials, with an old backup", false, func(q *queueRollback) {
			q.removeStreams(wire.RequestStream)
			q.removeStreams(wire.DenialStream)
			q.recoverFrom(q.oldBackup, 2)
		}, wire.LedgerUnavailable},
	} {
		t.Run(tc.name, func(t *testing.T) {
			if !tc.isQuick {
				tiertest.System(t)
			}
			t.Parallel()
			q := newQueueRollback(t)
			q.denySecond()
			tc.rollBack(q)
			q.Start()
			q.AwaitEmptyQueue()
			q.wantSecond(tc.want, "")
			q.service.CheckSends(t, 1)
			q.enqueueSecond()
			testnode.WantSettled(t, q.AwaitQueuedOutcome("r", "1"), events.OutcomeSucceeded)
		})
	}
}

// A recovery keeps the requests that a current copy of the queue contains.
func TestRecoveryKeepsCurrentQueue(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	for name, damage := range map[string]func(*queueRollback){
		"old store, with the backup": func(q *queueRollback) { q.rollBack("*"); q.recoverFrom(q.backup, 0) },
		"lost log, with an export":   func(q *queueRollback) { q.removeStreams(wire.LogStream); q.recoverFrom(q.exportBackedUpLog(), 0) },
		"lost store, recovered twice": func(q *queueRollback) {
			q.removeStreams("*")
			q.recoverFrom(q.backup, 0)
			q.recoverFrom(q.backup, 0)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			q := newQueueRollback(t)
			q.Start()
			q.OpenTask("later", 1000)
			testnode.Eventually(t, "the feed has the last entry", func() bool { f := q.Status().Feed; return f.Last > 0 && f.Behind == 0 })
			q.BackUp()
			q.Stop()
			damage(q)
			q.Start()
			if got := requestStatus(t, q.UserClient("producer"), wire.GetRequest{RunID: "r", CausalID: "1"}); got.State != wire.RequestQueued {
				t.Fatalf("request = %+v, want it queued", got)
			}
			q.resume()
			e := testnode.MustCall(t, func(ctx context.Context) (wire.Effect, error) {
				return q.UserClient("producer").Get(ctx, secondQueuedStep)
			})
			testnode.WantSettled(t, e, events.OutcomeSucceeded)
		})
	}
}

// If history is missing, a denial of a request from before the confirmation proves nothing.
func TestDenialBeforeGapAdvisesAskingOperator(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	q := newQueueRollback(t)
	q.denySecond()
	q.removeStreams("*")
	_, err := offline.RecoverFromBackup(t.Context(), offline.RecoverOptions{Options: q.Opts, AcceptLoss: true}, q.oldBackup)
	testnode.Must(t, err)
	confirmed, err := offline.ConfirmPlace(offline.PlaceOptions{Data: q.Dir}, testnode.FoldAndCheck(t, q.ReadStoredLog()))
	if err != nil || confirmed.RestoredRequests != 2 {
		t.Fatalf("confirmation = %+v, %v, want 2 restored requests", confirmed, err)
	}
	q.Start()
	q.resume()
	q.wantSecond(wire.UnknownTask, wire.AdviceAskOperator)

	q.EnqueueRaw("producer", `{"run_id":"r","causal_id":"new"}`)
	newStep := secondQueuedStep
	newStep.CausalID = "new"
	wantNewAdvice := func(want wire.Advice) {
		t.Helper()
		if got := requestStatus(t, q.UserClient("producer"), newStep); got.State != wire.RequestDenied || got.Advice != want {
			t.Fatalf("request after the confirmation = %+v, want it denied with the advice %q", got, want)
		}
		if d := q.ListDenials(); len(d) != 2 || d[0].Advice != want || d[1].Advice != wire.AdviceAskOperator {
			t.Fatalf("denials = %+v, want the advice %q and then ask_operator", d, want)
		}
	}
	wantNewAdvice("")

	// The original may have accepted the step since this copy was made.
	q.Stop()
	q.Opts.Data = filepath.Join(t.TempDir(), "copy")
	testnode.Must(t, os.Rename(q.Dir, q.Opts.Data))
	q.Dir = q.Opts.Data
	q.Start()
	wantNewAdvice(wire.AdviceAskOperator)
}

// A missing queue is a fault. The backup keeps its requests, and a recovery finds them there, but does not
// take them for as new as the log.
func TestMissingQueueIsReportedAndRecovered(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	t.Run("alone", func(t *testing.T) { testMissingQueue(t, wire.RequestStream) })
	t.Run("with the denials", func(t *testing.T) { testMissingQueue(t, wire.RequestStream, wire.DenialStream) })
}

func testMissingQueue(t *testing.T, streams ...string) {
	t.Parallel()
	q := newQueueRollback(t)
	for _, name := range streams {
		q.removeStreams(name)
	}
	q.Start()
	if n := q.CountFindings("queue_missing"); n != 1 {
		t.Errorf("the status reports the missing queue %d times, want once", n)
	}
	if a := testnode.MustCall(t, q.UserClient("operator").Attention); len(a.Items) != 1 || a.Items[0].Cause != wire.AttentionQueued {
		t.Errorf("attention = %+v, want one item for the queue", a.Items)
	}
	q.OpenTask("later", 1000)
	q.BackUp()
	q.Stop()
	q.recoverFrom(q.exportBackedUpLog(), 2)
	q.Start()
	q.wantSecond(wire.LedgerUnavailable, "")
	if n := q.CountFindings("queue_missing"); n != 0 {
		t.Errorf("the status reports a missing queue %d times after the recovery, want never", n)
	}
}

// A restore that is killed while it fills its store leaves an empty request stream there.
func TestRepeatedRestoreBringsBackTheQueue(t *testing.T) {
	t.Parallel()
	q := newQueueRollback(t)
	r := newRestoreTarget(t, q.Fixture, false)
	copyDir(t, q.OpenHome().KeysDir(), filepath.Join(r.Dir, "keys"))
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	killed, left := r.Opts, t.TempDir()
	killed.Progress = func(step string, _, _ uint64) {
		if step == "recover" && ctx.Err() == nil {
			copyDir(t, filepath.Join(r.Dir, "nats.new"), left)
			cancel()
		}
	}
	if _, err := offline.Restore(ctx, killed, q.backup); err == nil {
		t.Fatal("the canceled restore succeeded")
	}
	copyDir(t, left, filepath.Join(r.Dir, "nats.new"))
	r.mustRestore(q.backup)
	if got := r.confirm("log").RestoredRequests; got != 2 {
		t.Errorf("restored %d requests, want 2", got)
	}
}
