package embedded_test

import (
	"context"
	"os"
	"path/filepath"
	"testing"

	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// A queueRollback is a stopped ledger, with copies of its store and backup from a time when it was
// paused and had two requests in its queue. The second request names the task "later", which does
// not exist yet.
type queueRollback struct {
	*fixture
	service                     *fakePaymentService
	backup, oldStore, oldBackup string
}

var secondQueuedStep = wire.GetRequest{RunID: "r", CausalID: "1", Wait: wire.WaitTerminal, TimeoutMS: waitTimeout.Milliseconds()}

func newQueueRollback(t *testing.T) *queueRollback {
	s := newService(t)
	q := &queueRollback{fixture: newFixture(t, s), service: s, backup: t.TempDir(), oldStore: t.TempDir(), oldBackup: t.TempDir()}
	q.writeFile("effectd.yaml", "replicas: 1\nbackup: "+q.backup+"\n")
	q.start()
	q.openTask("shop", 1000)
	mustCall(t, func(ctx context.Context) (wire.PauseReply, error) {
		return q.userClient("operator").Pause(ctx, wire.PauseRequest{Reason: "test"})
	})
	q.enqueue("producer", newQueuedChargeRequest("r", 0))
	q.enqueueSecond()
	q.backUp()
	q.stop()
	copyDir(t, q.openHome().NATSDir(), q.oldStore)
	copyDir(t, q.backup, q.oldBackup)
	return q
}

func (q *queueRollback) enqueueSecond() {
	second := newQueuedChargeRequest("r", 1)
	second.TaskID = "later"
	q.enqueue("producer", second)
}

func (q *queueRollback) resume() {
	q.Helper()
	mustCall(q, func(ctx context.Context) (wire.PauseReply, error) {
		return q.userClient("operator").Resume(ctx, wire.PauseRequest{})
	})
}

// wantSecond waits until the second request has been denied.
func (q *queueRollback) wantSecond(code wire.Code, advice wire.Advice) {
	q.Helper()
	if got := requestStatus(q, q.userClient("producer"), secondQueuedStep); got.State != wire.RequestDenied || got.Code != code || got.Advice != advice {
		q.Fatalf("request = %+v, want it denied with %s and the advice %q", got, code, advice)
	}
}

// denySecond runs the ledger until the second request is denied, and then removes the cause.
func (q *queueRollback) denySecond() {
	q.start()
	q.resume()
	q.wantSecond(wire.UnknownTask, "")
	q.awaitQueuedOutcome("r", "0")
	q.openTask("later", 1000)
	q.backUp()
	q.stop()
}

// removeStreams removes the streams that match a pattern, and returns their former directories,
// relative to the store.
func (q *queueRollback) removeStreams(pattern string) (removed []string) {
	q.Helper()
	store := q.openHome().NATSDir()
	dirs, _ := filepath.Glob(filepath.Join(store, "jetstream", "*", "streams", pattern))
	if len(dirs) == 0 {
		q.Fatalf("no stream matches %s", pattern)
	}
	for _, dir := range dirs {
		must(q, os.RemoveAll(dir))
		removed = append(removed, dir[len(store):])
	}
	return removed
}

func (q *queueRollback) rollBack(pattern string) {
	for _, dir := range q.removeStreams(pattern) {
		copyDir(q, q.oldStore+dir, q.openHome().NATSDir()+dir)
	}
}

func (q *queueRollback) recoverFrom(backup string, wantDenied int) {
	q.Helper()
	r, err := embedded.RecoverFromBackup(q.Context(), embedded.RecoverOptions{Options: q.opts}, backup)
	if err != nil || r.Unconfirmed || r.DeniedRequests != wantDenied {
		q.Fatalf("recover = %+v, %v, want a complete log and %d denied requests", r, err, wantDenied)
	}
}

// exportBackedUpLog returns a directory that has the backup's log, but no queue.
func (q *queueRollback) exportBackedUpLog() string {
	dir := q.TempDir()
	copyDir(q, q.backup, dir)
	must(q, os.Remove(filepath.Join(dir, "requests.jsonl")))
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
			q.switchToExternalServer()
			q.Cleanup(q.stop)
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
			q.start()
			q.awaitEmptyQueue()
			q.wantSecond(tc.want, "")
			q.service.checkSends(t, 1)
			q.enqueueSecond()
			wantSettled(t, q.awaitQueuedOutcome("r", "1"), events.OutcomeSucceeded)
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
			q.start()
			q.openTask("later", 1000)
			eventually(t, "the feed has the last entry", func() bool { f := q.status().Feed; return f.Last > 0 && f.Behind == 0 })
			q.backUp()
			q.stop()
			damage(q)
			q.start()
			if got := requestStatus(t, q.userClient("producer"), wire.GetRequest{RunID: "r", CausalID: "1"}); got.State != wire.RequestQueued {
				t.Fatalf("request = %+v, want it queued", got)
			}
			q.resume()
			e := mustCall(t, func(ctx context.Context) (wire.Effect, error) {
				return q.userClient("producer").Get(ctx, secondQueuedStep)
			})
			wantSettled(t, e, events.OutcomeSucceeded)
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
	_, err := embedded.RecoverFromBackup(t.Context(), embedded.RecoverOptions{Options: q.opts, AcceptLoss: true}, q.oldBackup)
	must(t, err)
	confirmed, err := embedded.ConfirmPlace(embedded.PlaceOptions{Data: q.dir}, foldAndCheck(t, q.readStoredLog()))
	if err != nil || confirmed.RestoredRequests != 2 {
		t.Fatalf("confirmation = %+v, %v, want 2 restored requests", confirmed, err)
	}
	q.start()
	q.resume()
	q.wantSecond(wire.UnknownTask, wire.AdviceAskOperator)

	q.enqueueRaw("producer", `{"run_id":"r","causal_id":"new"}`)
	newStep := secondQueuedStep
	newStep.CausalID = "new"
	wantNewAdvice := func(want wire.Advice) {
		t.Helper()
		if got := requestStatus(t, q.userClient("producer"), newStep); got.State != wire.RequestDenied || got.Advice != want {
			t.Fatalf("request after the confirmation = %+v, want it denied with the advice %q", got, want)
		}
		if d := q.listDenials(); len(d) != 2 || d[0].Advice != want || d[1].Advice != wire.AdviceAskOperator {
			t.Fatalf("denials = %+v, want the advice %q and then ask_operator", d, want)
		}
	}
	wantNewAdvice("")

	// The original may have accepted the step since this copy was made.
	q.stop()
	q.opts.Data = filepath.Join(t.TempDir(), "copy")
	must(t, os.Rename(q.dir, q.opts.Data))
	q.dir = q.opts.Data
	q.start()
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
	q.start()
	if n := q.countFindings("queue_missing"); n != 1 {
		t.Errorf("the status reports the missing queue %d times, want once", n)
	}
	if a := mustCall(t, q.userClient("operator").Attention); len(a.Items) != 1 || a.Items[0].Cause != wire.AttentionQueued {
		t.Errorf("attention = %+v, want one item for the queue", a.Items)
	}
	q.openTask("later", 1000)
	q.backUp()
	q.stop()
	q.recoverFrom(q.exportBackedUpLog(), 2)
	q.start()
	q.wantSecond(wire.LedgerUnavailable, "")
	if n := q.countFindings("queue_missing"); n != 0 {
		t.Errorf("the status reports a missing queue %d times after the recovery, want never", n)
	}
}
