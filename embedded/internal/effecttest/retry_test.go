package effecttest

import (
	"net/http"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// retryOn429 edits the charge contract so that a 429 proves no_effect and allows a retry.
var retryOn429 = []string{"outcomes:\n", "outcomes:\n  - {when: response.status == 429, outcome: no_effect, retry: true}\n"}

// rejectFirstRequests makes the service respond with 429 to its first n requests.
func rejectFirstRequests(s *testnode.Service, n int64) {
	var seen atomic.Int64
	s.SetHandler(func(w http.ResponseWriter, r *http.Request) {
		if seen.Add(1) > n {
			s.RespondOK(w, r)
			return
		}
		w.Header().Set("Retry-After", "7")
		w.WriteHeader(http.StatusTooManyRequests)
	})
}

// submitWithRetryFlag submits a charge of 5 cents with the retry flag set, and waits for the
// outcome.
func submitWithRetryFlag(r *testnode.Fixture, causal string) wire.Effect {
	r.Helper()
	e, err := r.UserClient("producer").Submit(r.Context(), wire.SubmitRequest{PrepareRequest: testnode.NewChargeRequest("r", causal, 5),
		Retry: true, Wait: wire.WaitTerminal, TimeoutMS: testnode.WaitTimeout.Milliseconds()})
	if err != nil {
		r.Fatal(err)
	}
	return e
}

// Each retry is a new effect that reuses the first attempt's key, even after a restart. Nothing is
// sent if the request lacks the retry flag or if an earlier attempt succeeded.
func TestRetriesReuseFirstIdempotencyKey(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	rejectFirstRequests(s, 2)
	r := testnode.Start(t, s, retryOn429...)
	first := r.Submit("r", "c")
	testnode.WantSettled(t, first, events.OutcomeNoEffect)
	if !first.Retryable || first.RetryAfterMS != 7000 {
		t.Fatalf("first attempt = %s, want it retryable after 7000 ms", testnode.FormatEffect(first))
	}
	if repeat := r.Submit("r", "c"); repeat.EffectID != first.EffectID || !repeat.Repeat {
		t.Fatalf("without the retry flag: effect = %s, want a repeat of the first attempt", testnode.FormatEffect(repeat))
	}
	checkSendCountForKey(t, s, first.IdempotencyKey, 1)

	if second := submitWithRetryFlag(r, "c"); second.RetryNumber != 2 || second.CausalID != "c#2" || !second.Retryable {
		t.Fatalf("second attempt = %s, want the retryable attempt c#2", testnode.FormatEffect(second))
	}
	r.Restart()
	third := submitWithRetryFlag(r, "c")
	testnode.WantSettled(t, third, events.OutcomeSucceeded)
	if repeat := submitWithRetryFlag(r, "c"); third.RetryNumber != 3 || repeat.EffectID != third.EffectID || !repeat.Repeat {
		t.Fatalf("got %s and then %s, want a third attempt and a repeat of it", testnode.FormatEffect(third), testnode.FormatEffect(repeat))
	}
	if e := r.GetEffect(first.EffectID); e.Retryable || e.LatestAttempt != third.EffectID {
		t.Fatalf("first attempt = %s, want it not retryable and linked to the third", testnode.FormatEffect(e))
	}
	checkSendCountForKey(t, s, first.IdempotencyKey, 3)
	r.CheckBudget(0, 5, 0)
	r.Stop()
	r.Verify(r.ReadStoredLog())
	testnode.CheckProjection(t, r)
}

// A step succeeds on its second attempt, and the ledger is then restored from an earlier backup. If
// the backup was taken before the first attempt, the step is sent again with the idempotency key
// that the service has already seen. If the backup includes the first attempt, the step cannot be
// retried.
func TestRetryAfterRestoreDoesNotChargeTwice(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	rejectFirstRequests(s, 1)
	r := testnode.Start(t, s, retryOn429...)
	backUp := func() string {
		r.Stop()
		defer r.Start()
		dir := filepath.Join(t.TempDir(), "backup")
		if err := os.CopyFS(dir, os.DirFS(r.Dir)); err != nil {
			t.Fatal(err)
		}
		return dir
	}
	restore := func(dir string) {
		r.Stop()
		r.Dir, r.Opts.Data = dir, dir
		confirmed, err := offline.ConfirmPlace(offline.PlaceOptions{Data: dir}, testnode.FoldAndCheck(t, r.ReadStoredLog()))
		if err != nil || !confirmed.HistoryMissing {
			t.Fatalf("%+v, %v", confirmed, err)
		}
		r.Start()
	}
	beforeStep := backUp()
	first := r.Submit("r", "c")
	afterFirst := backUp()
	testnode.WantSettled(t, submitWithRetryFlag(r, "c"), events.OutcomeSucceeded)
	checkSendCountForKey(t, s, first.IdempotencyKey, 2)

	restore(afterFirst)
	if e := submitWithRetryFlag(r, "c"); e.EffectID != first.EffectID || !e.Repeat || e.Retryable {
		t.Fatal(testnode.FormatEffect(e))
	}
	checkSendCountForKey(t, s, first.IdempotencyKey, 2)

	restore(beforeStep)
	testnode.WantSettled(t, submitWithRetryFlag(r, "c"), events.OutcomeSucceeded)
	checkSendCountForKey(t, s, first.IdempotencyKey, 3)
	if total := s.TotalCharged(); total != 5 {
		t.Errorf("the service charged %d, want 5", total)
	}
}
