package embedded_test

import (
	"context"
	"errors"
	"fmt"
	mathrand "math/rand/v2"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// A userStep is one action of a user. If it gets no reply, it is repeated in the next incarnation.
type chapter func(context.Context, *mortal) error

// allSteps returns a scenario that covers a normal send, a lost response, reconciliation,
// withdrawal, approval, and a retry after rate limiting.
func chapters() []chapter {
	return []chapter{
		submits("charge", "a", "alice"), ends("a"),
		submits("charge", "b", "deaf"), ends("b"), reconciles("b"),
		withdraws("c"),
		submits("wire", "d", "dora"), approves("d"), ends("d"),
		retries("e"),
	}
}

const crashRun events.RunID = "crash"

func submits(operation events.OperationName, causal events.CausalID, account string) chapter {
	return func(ctx context.Context, l *mortal) error {
		o, err := l.decides(ctx, rehearsal.Producer.Actor(), rehearsal.Submit(rehearsal.Producer, operation, fmt.Sprintf(`{"account":%q,"amount":1}`, account), crashRun, causal))
		if err == nil {
			l.tell(o.State.Effect(o.EffectID))
		}
		return err
	}
}

// retryStep submits a charge to a busy account with the retry flag until it is no longer retryable.
func retries(causal events.CausalID) chapter {
	return func(ctx context.Context, l *mortal) error {
		for {
			command := rehearsal.Submit(rehearsal.Producer, "charge", fmt.Sprintf(`{"account":"busy-%s","amount":1}`, causal), crashRun, causal)
			command.Retry = true
			o, err := l.decides(ctx, rehearsal.Producer.Actor(), command)
			if err != nil {
				return err
			}
			latest := o.State.Effect(o.EffectID).Prepared.Context.CausalID
			if err := ends(latest)(ctx, l); err != nil {
				return err
			}
			if err := reconciles(latest)(ctx, l); err != nil {
				return err
			}
			if now, _ := l.ledger.Now(); !l.ledger.State().View(l.effect(latest), now).Retryable {
				return nil
			}
		}
	}
}

// awaitStep waits until the effect is terminal or unknown.
func ends(causal events.CausalID) chapter {
	return func(ctx context.Context, l *mortal) error {
		tick := time.NewTicker(time.Millisecond)
		defer tick.Stop()
		for {
			e := l.effect(causal)
			if e.State.Terminal() || e.State == wire.StateUnknown {
				l.tell(e)
				return nil
			}
			select {
			case <-tick.C:
			case <-l.dead:
				return errDead
			case <-ctx.Done():
				l.Fatalf("incarnation %d: %s did not finish: %s", l.lives, causal, e.State)
			}
		}
	}
}

func (l *mortal) effect(causal events.CausalID) *aggregate.Effect {
	s := l.ledger.State()
	return s.Effect(s.Causal("main", crashRun, causal).EffectID)
}

func reconciles(causal events.CausalID) chapter {
	return func(ctx context.Context, l *mortal) error {
		e := l.effect(causal)
		if e.State != wire.StateUnknown {
			return nil
		}
		o, err := l.decides(ctx, rehearsal.Operator.Actor(), aggregate.StartAttempt{Caller: rehearsal.Operator, EffectID: e.ID, Dispatcher: l.self})
		if err != nil {
			return err
		}
		if _, err := l.reconcile.Attempt(ctx, e.ID, o.State.Effect(e.ID).Running().AttemptID); err != nil {
			return err
		}
		l.tell(l.effect(causal))
		return nil
	}
}

func withdraws(causal events.CausalID) chapter {
	return func(ctx context.Context, l *mortal) error {
		o, err := l.decides(ctx, rehearsal.Producer.Actor(), rehearsal.Prepare(rehearsal.Producer, "charge", `{"account":"carol","amount":1}`, crashRun, causal))
		if err == nil && l.effect(causal).State != wire.StateRefused {
			err = l.does(ctx, rehearsal.Producer.Actor(), aggregate.Withdraw{Caller: rehearsal.Producer, EffectID: o.EffectID, Reason: "changed my mind"})
		}
		if err == nil {
			l.tell(l.effect(causal))
		}
		return err
	}
}

func approves(causal events.CausalID) chapter {
	return func(ctx context.Context, l *mortal) error {
		at, _ := l.ledger.Now()
		w := &rehearsal.World{State: l.ledger.State(), At: at}
		o, err := l.decides(ctx, rehearsal.Approver.Actor(), w.Approve(rehearsal.Approver, l.effect(causal).ID))
		if err == nil {
			l.tell(o.State.Effect(o.EffectID))
		}
		return err
	}
}

// runScenario runs all steps, using as many incarnations as necessary. The first incarnations crash
// at the given points. It returns the number of crashes.
func (w *world) through(all []chapter, deaths ...death) (died int) {
	w.Helper()
	next := 0
	for n := 0; next < len(all); n++ {
		if n > len(deaths)+1 {
			w.Fatalf("the scenario did not finish after %d incarnations", n)
		}
		until := death{}
		if n < len(deaths) {
			until = deaths[n]
		}
		died += w.live(until, all, &next)
	}
	return died
}

// runIncarnation runs one incarnation, starting at step *next. It returns 1 if it crashed.
func (w *world) live(until death, all []chapter, next *int) (died int) {
	w.Helper()
	ctx, cancel := context.WithTimeout(w.Context(), patience)
	defer cancel()
	l := w.begins(until)
	defer l.ends()
	err := l.starts(ctx)
	if err == nil {
		l.remembers()
	}
	for ; err == nil && *next < len(all); *next++ {
		if err = all[*next](ctx, l); err != nil {
			break
		}
	}
	if err == nil && *next == len(all) && !l.gone() {
		l.balances(ctx)
	}
	if !l.gone() && err != nil {
		w.Fatalf("%s: incarnation %d failed without crashing: %v", until, w.lives, err)
	}
	return oneIf(l.gone())
}

// checkReplies checks that the replies of earlier incarnations are still true.
func (l *mortal) remembers() {
	l.Helper()
	for id, state := range l.known {
		e := l.ledger.State().Effect(id)
		if e == nil || rank(e.State) < rank(state) || state.Terminal() && e.State != state {
			l.Fatalf("incarnation %d: a user saw state %s for %s, but it is now %v", l.lives, state, id, e)
		}
	}
}

// checkAccounts checks the final state once nothing is in flight. Each outcome agrees with the
// service, each account reserves exactly its unknown effects, and the projection matches the
// writer's state.
func (l *mortal) balances(ctx context.Context) {
	l.Helper()
	s := l.ledger.State()
	held, spent := int64(0), int64(0)
	s.EachEffect(func(e *aggregate.Effect) bool {
		done := l.service.hasAccepted(&e.Prepared.Binding)
		forgotten := l.restored && l.service.has(e.Prepared.Binding.IdempotencyKey)
		cost := e.Prepared.Binding.MaxCost["usd_cents"]
		switch {
		case e.State == wire.StateUnknown:
			held += cost
		case e.State == wire.StateRefused && !done:
		case e.State == wire.StateSettled && e.Settled.Outcome == events.OutcomeSucceeded && (done || forgotten):
			spent += cost
		case e.State == wire.StateSettled && e.Settled.Outcome == events.OutcomeNoEffect && !done:
		default:
			l.Errorf("incarnation %d: %s is %s, accepted by the service: %t", l.lives, e.ID, e.State, done)
		}
		return true
	})
	if a := s.Task("main", "t").Accounts["usd_cents"]; a.Reserved != held || a.Unknown != held || a.Spent != spent {
		l.Errorf("incarnation %d: %+v, want %d held and %d spent", l.lives, a, held, spent)
	}
	if err := l.projection.AwaitPosition(ctx, events.Position{Seq: s.Seq()}); err != nil {
		l.Fatal(err)
	}
	if got, want := l.projection.State().Digest(), l.ledger.State().Digest(); got != want {
		l.Errorf("incarnation %d: the projection differs from the writer's state", l.lives)
	}
}

// seams lists every seam. File seams have a crash point only before each write.
var seams = []seam{appending, sending, asking, spooling, anchoring, projecting}

func (s seam) files() bool { return s == spooling || s == anchoring || s == projecting }

// crashPointsAt returns the crash points for one call through a seam: before and after the call,
// with none, half or all of the unsynced data preserved.
func deathsAt(s seam, n int64) (all []death) {
	for _, unsynced := range []int{0, 50, 100} {
		all = append(all, death{s, n, false, unsynced})
		if !s.files() {
			all = append(all, death{s, n, true, unsynced})
		}
	}
	return all
}

// Every invariant holds after a crash at any call through any seam, followed by a restart (SPEC 7,
// 8, 9, 10, 18).
func TestCrashPoints(t *testing.T) {
	t.Parallel()
	points := 0
	for _, s := range seams {
		n := int64(0)
		stride := int64(1)
		if s == projecting {
			stride = tiertest.Pick[int64](7, 1, 1)
		}
		for reached := true; reached; {
			n += stride
			reached = false
			for _, d := range deathsAt(s, n) {
				if tiertest.Pick(true, s == projecting, false) && d.unsynced != 50*int(n%3) {
					continue
				}
				if newWorld(t, uint64(n)).through(chapters(), d) > 0 {
					reached = true
					points++
				}
				if t.Failed() {
					t.Fatalf("after the crash %s", d)
				}
			}
		}
		t.Logf("%s: %d calls", s, n-1)
	}
	t.Logf("%d crash points", points)
	if points < tiertest.Pick(50, 180, 250) {
		t.Errorf("only %d crash points", points)
	}
}

// The node crashes during the scenario, and again at each step of the recovery that follows.
func TestCrashesInRecovery(t *testing.T) {
	t.Parallel()
	points := 0
	for first := range int64(16) {
		for _, s := range seams {
			if tiertest.Pick(first != 8, first%5 != 3, false) {
				continue
			}
			for n, reached := int64(1), true; reached && n <= 6; n++ {
				reached = false
				second := deathsAt(s, n)[first%3]
				deaths := []death{{appending, first + 1, first%2 == 0, 0}, second}
				if newWorld(t, uint64(n)).through(chapters(), deaths...) > 1 {
					reached = true
					points++
				}
				if t.Failed() {
					t.Fatalf("after the crashes %v", deaths)
				}
			}
		}
	}
	t.Logf("%d crash points", points)
	if points < tiertest.Pick(8, 25, 150) {
		t.Errorf("only %d crash points", points)
	}
}

// Many incarnations share one log and crash at random points while users continue. EFFECTD_CRASHES
// overrides the number of crashes.
func TestCrashesAtRandom(t *testing.T) {
	t.Parallel()
	crashes, seed := tiertest.Pick(25, 100, 500), tiertest.Seed(t)
	if text := os.Getenv("EFFECTD_CRASHES"); text != "" {
		var err error
		if crashes, err = strconv.Atoi(text); err != nil {
			t.Fatalf("EFFECTD_CRASHES: %v", err)
		}
	}
	for ; crashes > 0; seed++ { // start a new simulation before the task's budget runs out
		crashes -= crashAtRandom(t, min(crashes, 500), seed)
	}
}

// crashAtRandom runs one simulation until it has crashed the given number of times.
func crashAtRandom(t *testing.T, crashes int, seed uint64) (died int) {
	random := mathrand.New(mathrand.NewPCG(seed, 3))
	w, all, next := newWorld(t, seed), []chapter{}, 0
	for n := 0; died < crashes; n++ {
		if t.Failed() || n > 20*crashes {
			t.Fatalf("%d of %d crashes in %d incarnations", died, crashes, n)
		}
		if next == len(all) { // add an effect of a random kind
			name := events.CausalID(fmt.Sprint(len(all)))
			switch random.IntN(6) {
			case 5:
				all = append(all, retries(name))
			case 0:
				all = append(all, withdraws(name))
			case 1, 2:
				all = append(all, submits("charge", name, "deaf"), ends(name), reconciles(name))
			default:
				all = append(all, submits("charge", name, "alice"), ends(name))
			}
		}
		where := []seam{appending, appending, appending, sending, sending, asking, spooling, anchoring, anchoring, projecting}
		until := death{where[random.IntN(len(where))], 1 + random.Int64N(4), random.IntN(2) == 0, 50 * random.IntN(3)}
		if until.seam.files() {
			until.after, until.n = false, 1+random.Int64N(30)
		}
		died += w.live(until, all, &next)
	}
	for range 2 { // finish without crashing
		w.live(death{}, all, &next)
	}
	t.Logf("seed %d: %d crashes in %d incarnations, %d entries", seed, died, w.lives, w.audited)
	return died
}

// A step succeeds in its third attempt, and the ledger is then restored to each earlier entry. The
// producer repeats the step while the node crashes once more. Whichever attempts the ledger has
// forgotten, the service only ever sees the key of the first.
func TestRetriesAcrossARestore(t *testing.T) {
	t.Parallel()
	story, replays := []chapter{retries("e")}, map[bool]int{}
	for _, confirmed := range []bool{true, false} {
		for lost, more := 1, true; more; lost++ {
			w := newWorld(t, uint64(lost))
			founded := len(readAll(t, w.log))
			w.through(story)
			entries := readAll(t, w.log)
			if sends := len(w.service.sends); sends != 3 || len(w.service.done) != 1 {
				t.Fatalf("%d attempts before the restore, want 3", sends)
			}
			kept := len(entries) - lost
			w.restore(entries[:kept], confirmed)
			w.through(story, death{seam: appending, n: int64(1 + lost%5), after: lost%2 == 0})
			if t.Failed() {
				t.Fatalf("after losing %d entries, confirmed: %t", lost, confirmed)
			}
			replays[confirmed] += w.service.replays
			more = kept > founded
		}
	}
	if replays[true] == 0 || replays[false] == 0 {
		t.Errorf("no restored ledger sent the step again, so nothing was tested: %v", replays)
	}
}

// A crashed incarnation is fenced, so it can reach neither the log nor the service.
func TestTheDeadAreFenced(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1)
	l := w.begins(death{seam: sending, n: 1})
	if err := l.starts(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := submits("charge", "a", "alice")(t.Context(), l); err != nil {
		t.Fatal(err)
	}
	take(t, "the node crashes", l.dead)
	last, _ := w.log.Last(t.Context())
	if err := submits("charge", "b", "bob")(t.Context(), l); err == nil || errors.Is(err, context.Canceled) || !strings.Contains(err.Error(), "not take entries") {
		t.Errorf("a submit after the crash returned %v", err)
	}
	l.ends()
	if now, _ := w.log.Last(t.Context()); now != last || len(w.service.sends) != 0 {
		t.Errorf("the crashed node wrote %d entries and sent %v", now-last, w.service.sends)
	}
}
