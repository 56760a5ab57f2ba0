package intake

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
)

// crashingLedger is the real ledger, which calls `crash` just before or after one of its decisions.
// It does so after the step "l" at the latest.
type crashingLedger struct {
	*ledger.Endpoints
	left  int // points that remain before the crash; each call has two
	crash context.CancelFunc
}

func (l *crashingLedger) AcceptInOrder(ctx context.Context, c aggregate.Caller, requests []ledger.QueuedRequest) (int, *wire.Error) {
	l.left--
	if l.left == 0 {
		l.crash()
		return 0, wire.NewError(wire.LedgerUnavailable, "crashed")
	}
	accepted, refusal := l.Endpoints.AcceptInOrder(ctx, c, requests)
	isLast := accepted > 0 && *requests[accepted-1].Request.CausalID == "l"
	l.left--
	if l.left == 0 || isLast {
		l.crash()
		return 0, wire.NewError(wire.CommitUnknown, "crashed")
	}
	return accepted, refusal
}

// startLedger runs a writer on a new log in memory until the test ends.
func startLedger(t *testing.T) (*ledger.Ledger, *eventlog.Memory) {
	w, log := rehearsal.New(), eventlog.NewMemory(rehearsal.LedgerID, rehearsal.Start.Time())
	for _, e := range w.Entries {
		if err := log.Append(t.Context(), e); err != nil {
			t.Fatal(err)
		}
	}
	l := ledger.New(ledger.Config{Writer: "W", Entropy: rand.Reader, CommitTimeout: time.Hour,
		Read: func() ledger.Reading { return ledger.Reading{Wall: w.At.Add(time.Second)} }}, log, w.State.Branch())
	var running sync.WaitGroup
	running.Go(func() { _ = l.Run(t.Context()) })
	t.Cleanup(running.Wait)
	return l, log
}

// A worker crashes before and after each decision, with and without its removals having happened. The
// cause of the denials is then removed. No request is lost or decided out of order, and none takes effect
// after its denial was stored (invariants I1, I2, I4 and I11).
func TestCrashAtEachPointOfABatch(t *testing.T) {
	// X and Y name a task that does not exist yet, ! is malformed, and c is published twice.
	const published = "abcdecXfg!hijYkl"
	for _, removesRequests := range []bool{true, false} {
		js := startServer(t, Config{})
		stream, err := js.Stream(t.Context(), wire.RequestStream)
		if err != nil {
			t.Fatal(err)
		}
		denials := NewDenials(t.Context(), js, Config{}, func() events.Instant { return 1 }, discardLogger)
		drain := func(ctx, removal context.Context, l acceptor) {
			w := &worker{Intake: New(t.Context(), js, Config{}, l, denials, discardLogger), caller: rehearsal.Producer, requests: stream}
			w.drain(ctx, removal)
		}
		for point, hasMore := 1, true; hasMore; point++ {
			run := events.RunID(fmt.Sprint("run-", point))
			publishSteps(t, js, run, published)
			l, log := startLedger(t)
			endpoints := ledger.NewEndpoints(l, nil, nil, nil, events.Dispatcher{})

			ctx, crash := context.WithCancel(t.Context())
			removal, stopRemovals := context.WithCancel(ctx)
			dying := &crashingLedger{Endpoints: endpoints, left: point, crash: crash}
			if !removesRequests {
				stopRemovals()
			}
			drain(ctx, removal, dying)
			hasMore = dying.left == 0
			stopRemovals()
			crash()

			denied := deniedSteps(t, denials, run)
			later := rehearsal.New().OpenTask(rehearsal.Operator, "later", "", events.Amounts{"usd_cents": 100}, rehearsal.Producer)
			if o, err := l.Do(t.Context(), rehearsal.Operator.Actor(), later); err != nil || o.Refusal != nil {
				t.Fatal(err, o.Refusal)
			}
			drain(t.Context(), t.Context(), endpoints)

			want := strings.Map(func(step rune) rune {
				if strings.ContainsRune(denied+"!", step) {
					return -1
				}
				return step
			}, "abcdeXfghijYkl")
			if got := preparedSteps(t, log); got != want || !strings.Contains(deniedSteps(t, denials, run), "!") {
				t.Fatalf("removals %v, point %d: prepared %q after the denials %q; want %q, and a denial of the malformed request", removesRequests, point, got, denied, want)
			}
			if info, err := stream.Info(t.Context()); err != nil || info.State.Msgs != 0 {
				t.Fatalf("removals %v, point %d: the queue is %+v (%v), want it empty", removesRequests, point, info, err)
			}
			if !hasMore && !strings.Contains(denied, "Y") {
				t.Fatalf("the last crash follows the denials %q, want it to follow all of them", denied)
			}
		}
	}
}

func publishSteps(t *testing.T, js jetstream.JetStream, run events.RunID, steps string) {
	for _, step := range steps {
		task := `"t"`
		switch step {
		case 'X', 'Y':
			task = `"later"`
		case '!':
			task = `7`
		}
		body := fmt.Sprintf(`{"task_id":%s,"operation":"charge","payload":{"account":"a1","amount":1},"run_id":%q,"causal_id":"%c"}`, task, run, step)
		if _, err := js.Publish(t.Context(), wire.RequestsSubject(rehearsal.Producer.Tenant, rehearsal.Producer.Principal), []byte(body)); err != nil {
			t.Fatal(err)
		}
	}
}

func deniedSteps(t *testing.T, denials *Denials, run events.RunID) (steps string) {
	page, err := denials.Read(t.Context(), rehearsal.Producer.Tenant, wire.DenialListRequest{Limit: 5})
	if err != nil {
		t.Fatal(err)
	}
	for _, d := range slices.Backward(page.Items) {
		if d.RunID == run {
			steps += string(d.CausalID)
		}
	}
	return steps
}

func preparedSteps(t *testing.T, log *eventlog.Memory) (steps string) {
	entries, err := log.Read(t.Context(), 1, 1000)
	if err != nil {
		t.Fatal(err)
	}
	for _, entry := range entries {
		for _, ev := range entry.Events {
			if ev.Type == events.TypePrepared {
				steps += string(ev.CausalID)
			}
		}
	}
	return steps
}

// A narrowLedger accepts at most 40 requests at once, and only one in its fifth call.
type narrowLedger struct {
	*ledger.Endpoints
	accepted []int
}

func (l *narrowLedger) AcceptInOrder(ctx context.Context, c aggregate.Caller, requests []ledger.QueuedRequest) (int, *wire.Error) {
	room := 40
	if len(l.accepted) == 4 {
		room = 1
	}
	accepted, refusal := l.Endpoints.AcceptInOrder(ctx, c, requests[:min(room, len(requests))])
	l.accepted = append(l.accepted, accepted)
	return accepted, refusal
}

// Neither the rest of a batch nor a short entry leads to further short ones, and the order holds (invariant I2).
func TestQueueFillsItsEntries(t *testing.T) {
	js := startServer(t, Config{})
	stream, err := js.Stream(t.Context(), wire.RequestStream)
	if err != nil {
		t.Fatal(err)
	}
	const steps, runs = "abcdefghijklmnopqrst", 9
	for run := range runs {
		publishSteps(t, js, events.RunID(fmt.Sprint("run-", run)), steps)
	}
	l, log := startLedger(t)
	narrow := &narrowLedger{Endpoints: ledger.NewEndpoints(l, nil, nil, nil, events.Dispatcher{})}
	denials := NewDenials(t.Context(), js, Config{}, func() events.Instant { return 1 }, discardLogger)
	w := &worker{Intake: New(t.Context(), js, Config{}, narrow, denials, discardLogger), caller: rehearsal.Producer, requests: stream}
	w.drain(t.Context(), t.Context())
	if want := []int{1, 4, 16, 40, 1, 32, 40, 40, 6}; !slices.Equal(narrow.accepted, want) {
		t.Errorf("the entries have %v requests, want %v", narrow.accepted, want)
	}
	if got, want := preparedSteps(t, log), strings.Repeat(steps, runs); got != want {
		t.Errorf("prepared %q, want %q", got, want)
	}
}
