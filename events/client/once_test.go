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
	"github.com/effectd/effectd/events/wire"
)

// A grantingLedger grants every claim, and records the reports. An effect's ID is its key.
type grantingLedger struct {
	t        *testing.T
	begins   int
	reports  map[events.EffectID]wire.FinishRequest
	warnings strings.Builder
	isLost   func() bool // called for each request
}

func withGrantingLedger(t *testing.T, name string, test func(*testing.T, *grantingLedger)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			test(t, &grantingLedger{t: t, reports: map[events.EffectID]wire.FinishRequest{}, isLost: func() bool { return false }})
		})
	})
}

// use is the [OnceOption] that selects the ledger.
func (l *grantingLedger) use(o *onceCall) {
	o.logger = slog.New(slog.NewTextHandler(&l.warnings, nil))
	o.client = newFakeClient(0, func(m *nats.Msg) []*nats.Msg {
		if l.isLost() {
			return nil
		}
		if r, refusal := wire.Decode[wire.BeginRequest](m.Data); refusal == nil {
			l.begins++
			return newReplyMessages(fmt.Sprintf(`{"effect_id":%q,"state":"dispatched","granted":true}`, r.Key))
		}
		r, refusal := wire.Decode[wire.FinishRequest](m.Data)
		if refusal != nil {
			l.t.Errorf("request %s is invalid: %v", m.Data, refusal)
		}
		l.reports[r.EffectID] = r
		return newReplyMessages(`{"state":"settled"}`)
	})
}

func (l *grantingLedger) call(ctx context.Context, key string, do func(context.Context) error) error {
	_, err := Once(ctx, "mail", key, nil, func(ctx context.Context) (struct{}, error) { return struct{}{}, do(ctx) }, l.use)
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
	marked := fmt.Errorf("%w: %w", ErrNothingDone, io.EOF)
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
				if request++; request == at {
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
		if err != nil || time.Since(start) != 10*time.Second || !strings.Contains(l.warnings.String(), "effectd settle k --outcome succeeded") {
			t.Errorf("error = %v after %v with warning %q, want nil after 10s with the settle command", err, time.Since(start), &l.warnings)
		}
	})
	withGrantingLedger(t, "silent", func(t *testing.T, l *grantingLedger) {
		l.isLost = func() bool { return true }
		if err := l.call(t.Context(), "k", returning(nil)); !errors.Is(err, ErrNoAnswer) {
			t.Errorf("error = %v, want ErrNoAnswer", err)
		}
	})
	synctest.Test(t, func(t *testing.T) {
		_, err := Once(t.Context(), "mail", "k", nil, valueOf(1), WithClient(newFakeClient(2*time.Second, nil)))
		if !errors.Is(err, ErrUnreachable) || errors.Is(err, ErrNoAnswer) || !strings.Contains(err.Error(), "effectd dev") {
			t.Errorf("error = %v, want ErrUnreachable that names effectd dev", err)
		}
	})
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
	wantStored(t, "large integer", int64(1)<<60, false)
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
