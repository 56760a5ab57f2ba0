package ledger

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// The sweeper ends exactly the evicted effects that have been stopped or have expired, wherever they are in their group.
func TestSweeperEndsEvictedEffects(t *testing.T) {
	const size = 300
	for name, c := range map[string]struct {
		isCanceled func(i int) bool
		after      time.Duration
		want       int
	}{
		"the oldest":       {func(i int) bool { return i < 100 }, 0, size - 100},
		"a few":            {func(i int) bool { return i%100 == 99 }, 0, size - 3},
		"a run in between": {func(i int) bool { return i >= 100 && i < 200 }, 0, size - 100},
		"all expire":       {func(i int) bool { return i == 1 }, time.Hour, 0},
	} {
		tiertest.Bubble(t, func(t *testing.T) {
			w := rehearsal.New()
			for i := range size {
				run := events.RunID("kept")
				if c.isCanceled(i) {
					run = "canceled"
				}
				w.Do(rehearsal.Submit(rehearsal.Producer, "note", "{}", run, events.CausalID(strconv.Itoa(i))))
			}
			w.Do(aggregate.CancelRun{Caller: rehearsal.Producer, RunID: "canceled", Reason: "a mistake"})
			evicted, err := aggregate.Restore(rehearsal.NewSnapshot(w.State), 0)
			if err != nil || evicted.EvictedBacklog() != size {
				t.Fatalf("%d effects are evicted (%v), want %d", evicted.EvictedBacklog(), err, size)
			}
			l := runWriter(t, newWriterWithFrozenClock(w.At.Add(c.after), newMemoryLog(t, w), evicted))
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			if err := l.Sweep(ctx, time.Second/4); err != nil {
				t.Fatal(err)
			}
			if got := l.State().AdmittedCount(); got != c.want {
				t.Errorf("%s: %d effects still wait, want %d", name, got, c.want)
			}
		})
	}
}

// runWithEvictedBacklog starts a writer with 300 evicted effects. Every hundredth has the run and the account "rare".
func runWithEvictedBacklog(t *testing.T, later ...aggregate.Command) *Ledger {
	w := rehearsal.New()
	for i := range 300 {
		run := events.RunID("common")
		if i%100 == 99 {
			run = "rare"
		}
		w.Do(rehearsal.Submit(rehearsal.Producer, "note", `{"account":"`+string(run)+`"}`, run, events.CausalID(strconv.Itoa(i))))
	}
	for _, c := range later {
		w.Do(c)
	}
	evicted, err := aggregate.Restore(rehearsal.NewSnapshot(w.State), 0)
	if err != nil {
		t.Fatal(err)
	}
	return runWriter(t, newWriterWithFrozenClock(w.At, newMemoryLog(t, w), evicted))
}

func TestCanceledRunEndsWithoutASearch(t *testing.T) {
	tiertest.Bubble(t, func(t *testing.T) {
		l := runWithEvictedBacklog(t)
		if _, err := l.Do(t.Context(), rehearsal.Producer.Actor(), aggregate.CancelRun{Caller: rehearsal.Producer, RunID: "rare"}); err != nil {
			t.Fatal(err)
		}
		l.sweepOnce(t.Context(), new(recheck))
		if got := l.State().AdmittedCount(); got != 297 {
			t.Errorf("%d effects still wait, want 297", got)
		}
	})
}

func TestPolicyStaysUntilTheBacklogIsChecked(t *testing.T) {
	tiertest.Bubble(t, func(t *testing.T) {
		l := runWithEvictedBacklog(t)
		for range 2 {
			if refusal := changePolicy(t, l, forbidAccount("rare")); refusal != nil {
				t.Fatal(refusal)
			}
		}
		if refusal := changePolicy(t, l, rehearsal.Policy); refusal == nil || refusal.RetryAfterMS == 0 || !strings.Contains(refusal.Message, "are still being checked") || !l.IsApplyingPolicy() {
			t.Fatal("the earlier policy was accepted before the search, want a refusal")
		}
		sweepForASecond(t, l)
		if refusal, waiting := changePolicy(t, l, rehearsal.Policy), l.State().AdmittedCount(); refusal != nil || waiting != 297 {
			t.Errorf("after the search, the refusal is %v and %d effects wait, want none and 297", refusal, waiting)
		}
	})
}

func TestNewWriterFinishesThePolicyCheck(t *testing.T) {
	for _, c := range []struct {
		name, account string
		wantApplied   bool
		wantWaiting   int
	}{{"an effect is forbidden", "rare", false, 297}, {"none is forbidden", "unused", true, 300}} {
		t.Run(c.name, func(t *testing.T) {
			tiertest.Bubble(t, func(t *testing.T) {
				l := runWithEvictedBacklog(t, aggregate.ChangePolicy{Text: forbidAccount(c.account)})
				if changePolicy(t, l, rehearsal.Policy) == nil || !l.IsApplyingPolicy() {
					t.Fatal("a new writer accepted the earlier policy before a search, want a refusal")
				}
				if got := l.ConfirmPolicyIsApplied(t.Context()); got != c.wantApplied || l.IsApplyingPolicy() == c.wantApplied {
					t.Fatalf("confirmed = %t and applying = %t, want %t and the opposite", got, l.IsApplyingPolicy(), c.wantApplied)
				}
				sweepForASecond(t, l)
				if refusal, waiting := changePolicy(t, l, rehearsal.Policy), l.State().AdmittedCount(); refusal != nil || waiting != c.wantWaiting {
					t.Errorf("after the search, the refusal is %v and %d effects wait, want none and %d", refusal, waiting, c.wantWaiting)
				}
			})
		})
	}
}

func TestStartingWriterFinishesThePolicyCheck(t *testing.T) {
	tiertest.Bubble(t, func(t *testing.T) {
		mistake := aggregate.ChangePolicy{Text: forbidAccount("rare")}
		w := rehearsal.New()
		w.Do(rehearsal.Submit(rehearsal.Producer, "note", `{"account":"common"}`, "r", "a"))
		w.Do(rehearsal.Submit(rehearsal.Producer, "note", `{"account":"rare"}`, "r", "b"))
		w.Do(mistake)
		inMemory := runWriter(t, newWriterWithFrozenClock(w.At, newMemoryLog(t, w), w.State))
		for want, l := range map[int]*Ledger{1: inMemory, 297: runWithEvictedBacklog(t, mistake)} {
			if l.ConfirmPolicyIsApplied(t.Context()) || changePolicy(t, l, rehearsal.Policy) == nil {
				t.Fatalf("with %d effects, the policy counts as applied, want an unfinished check", l.State().AdmittedCount())
			}
			if err := l.FinishPolicyCheck(t.Context()); err != nil {
				t.Fatal(err)
			}
			if refusal, waiting := changePolicy(t, l, rehearsal.Policy), l.State().AdmittedCount(); refusal != nil || waiting != want {
				t.Errorf("after the check, the refusal is %v and %d effects wait, want none and %d", refusal, waiting, want)
			}
		}
	})
}

func TestBacklogOfTheCurrentPolicyNeedsNoCheck(t *testing.T) {
	tiertest.Bubble(t, func(t *testing.T) {
		if runWithEvictedBacklog(t).IsApplyingPolicy() {
			t.Error("a new writer is applying the policy that admitted the whole backlog, want no check")
		}
	})
}

func forbidAccount(name string) string {
	return rehearsal.Policy + `forbid (principal, action, resource) when { context.payload has account && context.payload.account == "` + name + `" };`
}

func changePolicy(t *testing.T, l *Ledger, text string) *wire.Error {
	t.Helper()
	o, err := l.Do(t.Context(), events.SystemActor, aggregate.ChangePolicy{Text: text})
	if err != nil {
		t.Fatal(err)
	}
	return o.Refusal
}

func sweepForASecond(t *testing.T, l *Ledger) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	if err := l.Sweep(ctx, time.Second/4); err != nil {
		t.Fatal(err)
	}
}

func TestSweepWaitsForALaggingStore(t *testing.T) {
	tiertest.Bubble(t, func(t *testing.T) {
		l := runWithEvictedBacklog(t)
		synctest.Wait()
		stored := rehearsal.NewSnapshot(l.State())
		l.cfg.Snapshot = func() aggregate.Snapshot { return stored }
		for lag, wantWait := range []bool{false, true} {
			l.fullSweeps = slices.Repeat([]uint64{l.State().Seq() + uint64(lag)}, maxUnstoredSweeps)
			began := time.Now()
			if _, err := l.submitSweep(t.Context(), aggregate.Sweep{Limit: sweepLimit}); err != nil {
				t.Fatal(err)
			}
			if hasWaited := time.Since(began) >= maxStorePolls*storePollInterval; hasWaited != wantWait {
				t.Errorf("with a lag of %d entries, waited = %t, want %t", lag, hasWaited, wantWait)
			}
		}
	})
}
