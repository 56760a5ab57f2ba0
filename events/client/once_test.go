package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"log/slog"
	"math"
	"runtime"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// A grantingLedger grants every claim, and records the reports. An effect's ID is its key.
type grantingLedger struct {
	t        *testing.T
	begins   int
	reports  map[events.EffectID]wire.FinishRequest
	signs    int
	mu       sync.Mutex // held while the ledger handles a request
	warnings strings.Builder
	isLost   func() bool // called for each request
}

func newGrantingLedger(t *testing.T) *grantingLedger {
	return &grantingLedger{t: t, reports: map[events.EffectID]wire.FinishRequest{}, isLost: func() bool { return false }}
}

func withGrantingLedger(t *testing.T, name string, test func(*testing.T, *grantingLedger)) {
	t.Run(name, func(t *testing.T) {
		tiertest.Bubble(t, func(t *testing.T) {
			test(t, newGrantingLedger(t))
		})
	})
}

// use is the [OnceOption] that selects the ledger.
func (l *grantingLedger) use(o *onceCall) {
	o.logger = slog.New(slog.NewTextHandler(&l.warnings, nil))
	o.client = newFakeClient(0, func(m *nats.Msg) []*nats.Msg {
		l.mu.Lock()
		defer l.mu.Unlock()
		if l.isLost() {
			return nil
		}
		if r, refusal := wire.Decode[wire.BeginRequest](m.Data); refusal == nil {
			l.begins++
			return newReplyMessages(fmt.Sprintf(`{"effect_id":%q,"state":"dispatched","granted":true,"alive_after_ms":30000}`, r.Key))
		}
		r, refusal := wire.Decode[wire.FinishRequest](m.Data)
		if refusal != nil {
			l.t.Errorf("request %s is invalid: %v", m.Data, refusal)
		}
		if r.Outcome == wire.FinishRunning {
			l.signs++
		}
		l.reports[r.EffectID] = r
		return newReplyMessages(`{"state":"settled"}`)
	})
}

func (l *grantingLedger) call(ctx context.Context, key string, do func(context.Context) error, options ...OnceOption) error {
	_, err := Once(ctx, "mail", key, nil, func(ctx context.Context) (struct{}, error) { return struct{}{}, do(ctx) }, append([]OnceOption{l.use}, options...)...)
	return err
}

func (l *grantingLedger) wantOutcome(key events.EffectID, want events.Outcome) {
	l.t.Helper()
	if got := l.reports[key].Outcome; got != want {
		l.t.Errorf("outcome of %s = %q, want %q", key, got, want)
	}
}

func returning(err error) func(context.Context) error {
	return func(context.Context) error { return err }
}

func TestOnceNeedsProofThatNothingWasDone(t *testing.T) {
	marked := fmt.Errorf("%w: %w", ErrNothingDone, errors.New("no address"))
	for name, c := range map[string]struct {
		err  error
		want events.Outcome
	}{
		"marked cause":        {marked, "no_effect"},
		"one of two joined":   {errors.Join(ErrNothingDone, io.EOF), "unknown"},
		"one of two wrapped":  {fmt.Errorf("%w, and %w", marked, io.EOF), "unknown"},
		"both joined":         {errors.Join(marked, ErrDeclined), "failed"},
		"canceled":            {context.Canceled, "unknown"},
		"long, invalid UTF-8": {fmt.Errorf("\xff%s: %w", strings.Repeat("é", maxReportedError), ErrDeclined), "failed"},
	} {
		withGrantingLedger(t, name, func(t *testing.T, l *grantingLedger) {
			if err := l.call(t.Context(), "k", returning(c.err)); !errors.Is(err, c.err) {
				t.Errorf("error = %v, want the function's own", err)
			}
			l.wantOutcome("k", c.want)
		})
	}
}

func TestOnceNestedCalls(t *testing.T) {
	for inner, want := range map[error]events.Outcome{nil: "unknown", io.EOF: "unknown", ErrDeclined: "no_effect"} {
		withGrantingLedger(t, fmt.Sprint("inner error ", inner), func(t *testing.T, l *grantingLedger) {
			l.call(t.Context(), "outer", func(ctx context.Context) error {
				l.call(ctx, "inner", returning(inner))
				return ErrNothingDone
			})
			l.wantOutcome("outer", want)
		})
	}
	withGrantingLedger(t, "proof passed on", func(t *testing.T, l *grantingLedger) {
		l.call(t.Context(), "outer", func(context.Context) error {
			return fmt.Errorf("inner: %w", l.call(t.Context(), "inner", returning(ErrNothingDone)))
		})
		l.wantOutcome("inner", "no_effect")
		l.wantOutcome("outer", "unknown")
	})
	withGrantingLedger(t, "own key", func(t *testing.T, l *grantingLedger) {
		err := l.call(t.Context(), "outer", func(ctx context.Context) error {
			return l.call(ctx, "inner", func(ctx context.Context) error { return l.call(ctx, "outer", returning(nil)) })
		})
		if !errors.Is(err, ErrInProgress) || l.begins != 2 {
			t.Errorf("error = %v after %d begins, want ErrInProgress after 2", err, l.begins)
		}
	})
}

func TestOnceReportsPanicAndGoexit(t *testing.T) {
	for want, end := range map[error]func(){ErrNothingDone: func() { panic(ErrNothingDone) }, nil: runtime.Goexit} {
		withGrantingLedger(t, fmt.Sprint(want), func(t *testing.T, l *grantingLedger) {
			var wg sync.WaitGroup
			wg.Go(func() {
				defer func() {
					if got, _ := recover().(error); !errors.Is(got, want) {
						t.Errorf("panic = %v, want %v", got, want)
					}
				}()
				l.call(t.Context(), "k", func(context.Context) error { end(); return nil })
				t.Error("Once returned, want it to unwind")
			})
			wg.Wait()
			l.wantOutcome("k", "unknown")
		})
	}
}

// Requests 1 and 2 are `begin`, and 3 and 4 are `finish`. The first of each gets no reply.
func TestOnceCanceledAtEachRequest(t *testing.T) {
	for at, want := range []events.Outcome{"", "no_effect", "no_effect", "succeeded", "succeeded"} {
		withGrantingLedger(t, fmt.Sprint(at), func(t *testing.T, l *grantingLedger) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			request, ran := -1, false
			l.isLost = func() bool {
				request++
				if request == at {
					cancel()
				}
				return request%2 == 1
			}
			l.isLost()
			err := l.call(ctx, "k", func(context.Context) error { ran = true; return nil })
			if ran != (want == "succeeded") || errors.Is(err, context.Canceled) == ran {
				t.Errorf("ran = %v with error %v, want that to agree with the outcome %q", ran, err, want)
			}
			l.wantOutcome("k", want)
		})
	}
}

func TestOnceWithoutNode(t *testing.T) {
	withGrantingLedger(t, "lost in the function", func(t *testing.T, l *grantingLedger) {
		start := time.Now()
		l.isLost = func() bool { return l.begins > 0 }
		err := l.call(t.Context(), "k", returning(nil))
		if err != nil || time.Since(start) != outagePatience || !strings.Contains(l.warnings.String(), "effectd settle k --outcome succeeded") {
			t.Errorf("error = %v after %v with warning %q, want nil after 30s with the settle command", err, time.Since(start), &l.warnings)
		}
	})
	withGrantingLedger(t, "silent", func(t *testing.T, l *grantingLedger) {
		l.isLost = func() bool { return true }
		if err := l.call(t.Context(), "k", returning(nil)); !errors.Is(err, ErrNoAnswer) {
			t.Errorf("error = %v, want ErrNoAnswer", err)
		}
	})
	t.Run("refused after a try that may have claimed the key", func(t *testing.T) {
		tiertest.Bubble(t, func(t *testing.T) {
			code := wire.CommitUnknown
			refusing := newFakeClient(0, func(*nats.Msg) []*nats.Msg {
				reply := fmt.Sprintf(`{"error":{"code":%q,"message":"nothing was written"}}`, code)
				code = wire.LedgerUnavailable
				return newReplyMessages(reply)
			})
			_, err := Once(t.Context(), "mail", "k", nil, valueOf(1), func(o *onceCall) { o.client = refusing })
			ofCall, ofLastTry, _ := strings.Cut(fmt.Sprint(err), "the last try")
			if !errors.Is(err, ErrNoAnswer) || !strings.Contains(ofCall, "may have been claimed") || !strings.Contains(ofLastTry, "nothing was written") {
				t.Errorf("error = %v, want ErrNoAnswer, which says only of the last try that nothing was written", err)
			}
		})
	})
	for isExpected, patience := range map[bool]time.Duration{false: absencePatience, true: outagePatience} {
		tiertest.Bubble(t, func(t *testing.T) {
			start, node := time.Now(), &discoveredNode{client: newFakeClient(time.Hour, nil)}
			node.isExpected.Store(isExpected)
			_, err := Once(t.Context(), "mail", "k", nil, valueOf(1), func(o *onceCall) { o.node, o.client = node, node.client })
			if !errors.Is(err, ErrTryLater) || errors.Is(err, ErrNoAnswer) || strings.Contains(err.Error(), "effectd dev") == isExpected {
				t.Errorf("error = %v, want ErrTryLater, and effectd dev only if no node is expected", err)
			}
			if waited := time.Since(start); (waited - patience).Abs() > time.Second/2 {
				t.Errorf("waited %v, want %v", waited, patience)
			}
		})
	}
}

func valueOf[T any](v T) func(context.Context) (T, error) {
	return func(context.Context) (T, error) { return v, nil }
}

func TestOnceStoresOnlyFaithfulResults(t *testing.T) {
	type receipt struct {
		At    time.Time
		Lines []string `json:",omitempty"`
		Extra map[string]any
		note  string
	}
	wantStored(t, "struct", &receipt{At: time.Now(), Lines: []string{}, Extra: map[string]any{"n": 1.0}}, true)
	wantStored(t, "nil", (*receipt)(nil), true)
	wantStored(t, "largest", strings.Repeat("x", maxStoredResult-2), true)
	wantStored(t, "too large", strings.Repeat("x", maxStoredResult-1), false)
	wantStored(t, "unexported field", receipt{note: "x"}, false)
	wantStored(t, "int in an interface", receipt{Extra: map[string]any{"n": 1}}, false)
	wantStored(t, "NaN", math.NaN(), false)
	wantStored(t, "large integer", int64(1)<<60, true)
	wantStored(t, "large integer in an interface", any(int64(1)<<60), false)
}

func wantStored[T any](t *testing.T, name string, value T, want bool) {
	withGrantingLedger(t, name, func(t *testing.T, l *grantingLedger) {
		_, err := Once(t.Context(), "mail", "k", nil, valueOf(value), l.use)
		if got := l.reports["k"].Result != nil; err != nil || got != want || (l.warnings.Len() == 0) != want {
			t.Errorf("stored = %v with error %v and warning %q, want %v", got, err, &l.warnings, want)
		}
		l.wantOutcome("k", "succeeded")
	})
}

func TestOnceNamesBadArguments(t *testing.T) {
	withGrantingLedger(t, "all", func(t *testing.T, l *grantingLedger) {
		try := func(name, key string, payload any, options ...OnceOption) error {
			_, err := Once(t.Context(), name, key, payload, valueOf(1), append(options, l.use)...)
			return err
		}
		_, lazy := Once(t.Context(), "mail", "k", nil, valueOf(iter.Seq[int](nil)), l.use)
		for err, field := range map[error]string{
			lazy:                     "do",
			try("", "k", nil):        "name",
			try("mail", "", nil):     "key",
			try("mail", "a\n", nil):  "key",
			try("mail", "\xff", nil): "key",
			try("mail", "k", 7):      "payload",
			try("mail", strings.Repeat("k", wire.MaxKey+1), nil):  "key",
			try("mail", "k", map[string]any{"cents": math.NaN()}): "payload.cents",
			try("mail", "k", nil, WithWait(-1)):                   "wait",
			try("mail", "k", nil, WithCheck[string](nil)):         "check",
		} {
			if refusal, _ := errors.AsType[*wire.Error](err); !errors.Is(err, ErrInvalid) || refusal == nil || refusal.Field != field {
				t.Errorf("error = %v, want ErrInvalid for %s", err, field)
			}
		}
		if l.begins > 0 {
			t.Errorf("begins = %d, want 0", l.begins)
		}
	})
}

func TestOnceCollectionOfPendingWorkIsUnknown(t *testing.T) {
	withGrantingLedger(t, "nested", func(t *testing.T, l *grantingLedger) {
		value := []any{nil, map[string]func(){"send": func() {}}}
		value[0] = value
		_, err := Once(t.Context(), "mail", "k", nil, valueOf(value), l.use)
		if got := l.reports["k"].Outcome; got != wire.FinishUnknown || !errors.Is(err, ErrOutcomeUnknown) {
			t.Errorf("outcome = %s (%v), want unknown", got, err)
		}
	})
}

func TestOnceUndefinedOfTypeScriptIsNoValue(t *testing.T) {
	if value, err := decodeResult[struct{ ID string }](events.Raw(`{"$undefined":true}`)); !errors.Is(err, ErrAlreadyDone) {
		t.Errorf("result = %v, %v, want ErrAlreadyDone", value, err)
	}
}

func TestOnceQuotesLargeIntegers(t *testing.T) {
	const want = `{"9007199254740993":["9007199254740992",9007199254740991,"-9223372036854775808"],"f":0.12345678901234568,"s":"x 9007199254740993"}`
	got, err := marshalPayload(map[string]any{"9007199254740993": []int64{1 << 53, 1<<53 - 1, math.MinInt64}, "f": 0.12345678901234568, "s": "x 9007199254740993"})
	if string(got) != want {
		t.Errorf("payload = %s, %v, want %s", got, err, want)
	}
	if got, err := decodeResult[map[uint64]uint64](events.Raw(`{"9007199254740993":{"$bigint":"18446744073709551615"}}`)); got[1<<53+1] != math.MaxUint64 {
		t.Errorf("result = %v, %v, want the exact integers", got, err)
	}
}

// Invariant C9.
func TestOnceSendsSignsOnlyWhileItRuns(t *testing.T) {
	for runs, want := range map[time.Duration]int{29 * time.Second: 0, 90*time.Second + time.Millisecond: 61} {
		withGrantingLedger(t, runs.String(), func(t *testing.T, l *grantingLedger) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			l.call(ctx, "k", func(context.Context) error { cancel(); time.Sleep(runs); return nil })
			time.Sleep(time.Hour)
			if l.signs != want {
				t.Errorf("signs = %d, want %d", l.signs, want)
			}
			l.wantOutcome("k", "succeeded")
		})
	}
}

// Invariant C9.
func TestOnceReportsHowItEnded(t *testing.T) {
	type function = func(ctx context.Context, l *grantingLedger, cancel func()) error
	nest := func(inner error) function {
		return func(ctx context.Context, l *grantingLedger, _ func()) error {
			l.call(ctx, "inner", returning(inner))
			return io.EOF
		}
	}
	for name, c := range map[string]struct {
		do   function
		want events.Ending
	}{
		"own timeout":           {func(context.Context, *grantingLedger, func()) error { return context.DeadlineExceeded }, events.EndingComplete},
		"canceled":              {func(_ context.Context, _ *grantingLedger, cancel func()) error { cancel(); return io.EOF }, events.EndingAbandoned},
		"nested call ended":     {nest(io.EOF), events.EndingComplete},
		"nested call abandoned": {nest(context.Canceled), events.EndingAbandoned},
		"nested call running": {func(ctx context.Context, l *grantingLedger, _ func()) error {
			go l.call(ctx, "inner", func(context.Context) error { time.Sleep(time.Second); return nil })
			synctest.Wait()
			return io.EOF
		}, events.EndingAbandoned},
	} {
		withGrantingLedger(t, name, func(t *testing.T, l *grantingLedger) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			l.call(ctx, "k", func(ctx context.Context) error { return c.do(ctx, l, cancel) })
			time.Sleep(time.Minute)
			synctest.Wait()
			if got := l.reports["k"].Ending; got != c.want {
				t.Errorf("ending = %q, want %q", got, c.want)
			}
		})
	}
}

func TestOnceJoinedNotFoundIsNoProof(t *testing.T) {
	for _, err := range []error{errors.Join(ErrNotFound, io.EOF), fmt.Errorf("%w: %w", ErrNotFound, io.EOF), nil} {
		if isNotFound(err) {
			t.Errorf("%v counts as not found, want a failed check", err)
		}
	}
}
