package embedded_test

import (
	"net/http"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// retryOn429 edits the charge contract so that a 429 proves no_effect and allows a retry.
var retryOn429 = []string{"outcomes:\n", "outcomes:\n  - {when: response.status == 429, outcome: no_effect, retry: true}\n"}

// rejectFirstRequests makes the service respond with 429 to its first n requests.
func (s *fakePaymentService) rejectFirstRequests(n int64) {
	var seen atomic.Int64
	s.setHandler(func(w http.ResponseWriter, r *http.Request) {
		if seen.Add(1) > n {
			s.respondOK(w, r)
			return
		}
		w.Header().Set("Retry-After", "7")
		w.WriteHeader(http.StatusTooManyRequests)
	})
}

// submitWithRetryFlag submits a charge of 5 cents with the retry flag set, and waits for the
// outcome.
func (r *fixture) submitWithRetryFlag(causal string) wire.Effect {
	r.Helper()
	e, err := r.userClient("producer").Submit(r.Context(), wire.SubmitRequest{PrepareRequest: newChargeRequest("r", causal, 5),
		Retry: true, Wait: wire.WaitTerminal, TimeoutMS: waitTimeout.Milliseconds()})
	if err != nil {
		r.Fatal(err)
	}
	return e
}

// Each retry is a new effect that reuses the first attempt's key, even after a restart. Nothing is
// sent if the request lacks the retry flag or if an earlier attempt succeeded.
func TestRetriesReuseFirstIdempotencyKey(t *testing.T) {
	t.Parallel()
	s := newService(t)
	s.rejectFirstRequests(2)
	r := startFixture(t, s, retryOn429...)
	first := r.submit("r", "c")
	wantSettled(t, first, events.OutcomeNoEffect)
	if !first.Retryable || first.RetryAfterMS != 7000 {
		t.Fatalf("first attempt = %s, want it retryable after 7000 ms", formatEffect(first))
	}
	if repeat := r.submit("r", "c"); repeat.EffectID != first.EffectID || !repeat.Repeat {
		t.Fatalf("without the retry flag: effect = %s, want a repeat of the first attempt", formatEffect(repeat))
	}
	s.checkSendCountForKey(t, first.IdempotencyKey, 1)

	if second := r.submitWithRetryFlag("c"); second.RetryNumber != 2 || second.CausalID != "c#2" || !second.Retryable {
		t.Fatalf("second attempt = %s, want the retryable attempt c#2", formatEffect(second))
	}
	r.restart()
	third := r.submitWithRetryFlag("c")
	wantSettled(t, third, events.OutcomeSucceeded)
	if repeat := r.submitWithRetryFlag("c"); third.RetryNumber != 3 || repeat.EffectID != third.EffectID || !repeat.Repeat {
		t.Fatalf("got %s and then %s, want a third attempt and a repeat of it", formatEffect(third), formatEffect(repeat))
	}
	if e := r.getEffect(first.EffectID); e.Retryable || e.LatestAttempt != third.EffectID {
		t.Fatalf("first attempt = %s, want it not retryable and linked to the third", formatEffect(e))
	}
	s.checkSendCountForKey(t, first.IdempotencyKey, 3)
	r.checkBudget(0, 5, 0)
	r.stop()
	r.verify(r.readStoredLog())
	checkProjection(t, r)
}

// A step succeeds on its second attempt, and the ledger is then restored from an earlier backup. If
// the backup was taken before the first attempt, the step is sent again with the idempotency key
// that the service has already seen. If the backup includes the first attempt, the step cannot be
// retried.
func TestRetryAfterRestoreDoesNotChargeTwice(t *testing.T) {
	t.Parallel()
	s := newService(t)
	s.rejectFirstRequests(1)
	r := startFixture(t, s, retryOn429...)
	backUp := func() string {
		r.stop()
		defer r.start()
		dir := filepath.Join(t.TempDir(), "backup")
		if err := os.CopyFS(dir, os.DirFS(r.dir)); err != nil {
			t.Fatal(err)
		}
		return dir
	}
	restore := func(dir string) {
		r.stop()
		r.dir, r.opts.Data = dir, dir
		confirmed, err := embedded.ConfirmPlace(embedded.PlaceOptions{Data: dir}, foldAndCheck(t, r.readStoredLog()))
		if err != nil || !confirmed.HistoryMissing {
			t.Fatalf("%+v, %v", confirmed, err)
		}
		r.start()
	}
	beforeStep := backUp()
	first := r.submit("r", "c")
	afterFirst := backUp()
	wantSettled(t, r.submitWithRetryFlag("c"), events.OutcomeSucceeded)
	s.checkSendCountForKey(t, first.IdempotencyKey, 2)

	restore(afterFirst)
	if e := r.submitWithRetryFlag("c"); e.EffectID != first.EffectID || !e.Repeat || e.Retryable {
		t.Fatal(formatEffect(e))
	}
	s.checkSendCountForKey(t, first.IdempotencyKey, 2)

	restore(beforeStep)
	wantSettled(t, r.submitWithRetryFlag("c"), events.OutcomeSucceeded)
	s.checkSendCountForKey(t, first.IdempotencyKey, 3)
	if total := s.totalCharged(); total != 5 {
		t.Errorf("the service charged %d, want 5", total)
	}
}
