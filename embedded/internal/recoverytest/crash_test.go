package recoverytest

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
	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// A userStep is one user action in a crash scenario. If the node crashes before replying, the
// action is retried after the node restarts.
type userStep func(context.Context, *simNode) error

// newFullScenario returns a scenario that covers a normal send, a lost response, reconciliation,
// withdrawal, approval, a retry after rate limiting, and a call.
func newFullScenario() []userStep {
	return []userStep{
		submitStep("charge", "a", "alice"), awaitStep("a"),
		submitStep("charge", "b", "deaf"), awaitStep("b"), reconcileStep("b"),
		withdrawStep("c"),
		submitStep("wire", "d", "dora"), approveStep("d"), awaitStep("d"),
		retryStep("e"),
		callStep("f"),
	}
}

const crashRunID events.RunID = "crash"

func submitStep(operation events.OperationName, causal events.CausalID, account string) userStep {
	return func(ctx context.Context, l *simNode) error {
		o, err := l.decide(ctx, rehearsal.Producer.Actor(), rehearsal.Submit(rehearsal.Producer, operation, fmt.Sprintf(`{"account":%q,"amount":1}`, account), crashRunID, causal))
		if err == nil {
			l.recordReply(o.State.Effect(o.EffectID))
		}
		return err
	}
}

// retryStep returns a step that submits a charge to a rate-limited account with the retry flag set,
// and keeps resubmitting it for as long as the resulting effect is retryable.
func retryStep(causal events.CausalID) userStep {
	return func(ctx context.Context, l *simNode) error {
		for {
			command := rehearsal.Submit(rehearsal.Producer, "charge", fmt.Sprintf(`{"account":"busy-%s","amount":1}`, causal), crashRunID, causal)
			command.Retry = true
			o, err := l.decide(ctx, rehearsal.Producer.Actor(), command)
			if err != nil {
				return err
			}
			latest := o.State.Effect(o.EffectID).Prepared.Context.CausalID
			if err := awaitStep(latest)(ctx, l); err != nil {
				return err
			}
			if err := reconcileStep(latest)(ctx, l); err != nil {
				return err
			}
			if now, _ := l.ledger.Now(); !l.ledger.State().View(l.effect(latest), now).Retryable {
				return nil
			}
		}
	}
}

// awaitStep returns a step that waits until the effect is in a terminal state or is unknown.
func awaitStep(causal events.CausalID) userStep {
	return func(ctx context.Context, l *simNode) error {
		tick := time.NewTicker(time.Millisecond)
		defer tick.Stop()
		for {
			e := l.effect(causal)
			if e.State.Terminal() || e.State == wire.StateUnknown {
				l.recordReply(e)
				return nil
			}
			select {
			case <-tick.C:
			case <-l.crashed:
				return errCrashed
			case <-ctx.Done():
				l.Fatalf("incarnation %d: %s did not finish: %s", l.incarnations, causal, e.State)
			}
		}
	}
}

func (sn *simNode) effect(causal events.CausalID) *aggregate.Effect {
	s := sn.ledger.State()
	return s.Effect(s.Causal("main", crashRunID, causal).EffectID)
}

func reconcileStep(causal events.CausalID) userStep {
	return func(ctx context.Context, l *simNode) error {
		e := l.effect(causal)
		if e.State != wire.StateUnknown {
			return nil
		}
		o, err := l.decide(ctx, rehearsal.Operator.Actor(), aggregate.StartAttempt{Caller: rehearsal.Operator, EffectID: e.ID, Dispatcher: l.self})
		if err != nil {
			return err
		}
		if _, err := l.reconcile.Attempt(ctx, e.ID, o.State.Effect(e.ID).Running().AttemptID); err != nil {
			return err
		}
		l.recordReply(l.effect(causal))
		return nil
	}
}

func withdrawStep(causal events.CausalID) userStep {
	return func(ctx context.Context, l *simNode) error {
		o, err := l.decide(ctx, rehearsal.Producer.Actor(), rehearsal.Prepare(rehearsal.Producer, "charge", `{"account":"carol","amount":1}`, crashRunID, causal))
		if err == nil && l.effect(causal).State != wire.StateRefused {
			err = l.do(ctx, rehearsal.Producer.Actor(), aggregate.Withdraw{Caller: rehearsal.Producer, EffectID: o.EffectID, Reason: "changed my mind"})
		}
		if err == nil {
			l.recordReply(l.effect(causal))
		}
		return err
	}
}

func approveStep(causal events.CausalID) userStep {
	return func(ctx context.Context, l *simNode) error {
		at, _ := l.ledger.Now()
		w := &rehearsal.World{State: l.ledger.State(), At: at}
		o, err := l.decide(ctx, rehearsal.Approver.Actor(), w.Approve(rehearsal.Approver, l.effect(causal).ID))
		if err == nil {
			l.recordReply(o.State.Effect(o.EffectID))
		}
		return err
	}
}

// runScenario runs all steps, restarting the node as often as necessary, and returns the number of
// crashes. The first incarnation of the node crashes at the first of the crashPoints, the second
// incarnation at the second, and so on.
func (sim *simulation) runScenario(all []userStep, crashPoints ...crashPoint) (crashCount int) {
	sim.Helper()
	next := 0
	for n := 0; next < len(all); n++ {
		if n > len(crashPoints)+1 {
			sim.Fatalf("the scenario did not finish after %d incarnations", n)
		}
		until := crashPoint{}
		if n < len(crashPoints) {
			until = crashPoints[n]
		}
		crashCount += sim.runIncarnation(until, all, &next)
	}
	return crashCount
}

// runIncarnation runs one incarnation, starting at step *next. It returns 1 if the incarnation
// crashed, and 0 otherwise.
func (sim *simulation) runIncarnation(until crashPoint, all []userStep, next *int) (crashCount int) {
	sim.Helper()
	ctx, cancel := context.WithTimeout(sim.Context(), testnode.WaitTimeout)
	defer cancel()
	l := sim.newNode(until)
	defer l.stop()
	err := l.start(ctx)
	if err == nil {
		l.checkReplies()
	}
	for ; err == nil && *next < len(all); *next++ {
		if err = all[*next](ctx, l); err != nil {
			break
		}
	}
	if err == nil && *next == len(all) && !l.hasCrashed() {
		l.checkFinalState(ctx)
	}
	if !l.hasCrashed() && err != nil {
		sim.Fatalf("%s: incarnation %d failed without crashing: %v", until, sim.incarnations, err)
	}
	return testnode.BoolToInt(l.hasCrashed())
}

// checkReplies checks that the replies sent by earlier incarnations are consistent with the current
// state.
func (sn *simNode) checkReplies() {
	sn.Helper()
	for id, state := range sn.known {
		e := sn.ledger.State().Effect(id)
		if e == nil || lifecycleRank(e.State) < lifecycleRank(state) || state.Terminal() && e.State != state {
			sn.Fatalf("incarnation %d: a user saw state %s for %s, but it is now %v", sn.incarnations, state, id, e)
		}
	}
}

// checkFinalState checks the final state once nothing is in flight. Each effect's outcome must
// agree with the service's records, each budget account must hold reservations only for its unknown
// effects and for all of them, and the projection must match the writer's state.
func (sn *simNode) checkFinalState(ctx context.Context) {
	sn.Helper()
	s := sn.ledger.State()
	held, spent := int64(0), int64(0)
	s.EachEffect(func(e *aggregate.Effect) bool {
		done := sn.service.hasAccepted(&e.Prepared.Binding)
		forgotten := sn.restored && sn.service.hasChargedKey(e.Prepared.Binding.IdempotencyKey)
		cost := e.Prepared.Binding.MaxCost["usd_cents"]
		switch {
		case e.State == wire.StateUnknown:
			held += cost
		case e.State == wire.StateRefused && !done:
		case e.State == wire.StateSettled && e.Settled.Outcome == events.OutcomeSucceeded && (done || forgotten):
			spent += cost
		case e.State == wire.StateSettled && e.Settled.Outcome == events.OutcomeNoEffect && !done:
		default:
			sn.Errorf("incarnation %d: %s is %s, accepted by the service: %t", sn.incarnations, e.ID, e.State, done)
		}
		return true
	})
	if a := s.Task("main", "t").Accounts["usd_cents"]; a.Reserved != held || a.Unknown != held || a.Spent != spent {
		sn.Errorf("incarnation %d: %+v, want %d held and %d spent", sn.incarnations, a, held, spent)
	}
	if err := sn.projection.AwaitPosition(ctx, events.Position{Seq: s.Seq()}); err != nil {
		sn.Fatal(err)
	}
	if got, want := sn.projection.State().Digest(), sn.ledger.State().Digest(); got != want {
		sn.Errorf("incarnation %d: the projection differs from the writer's state", sn.incarnations)
	}
}

// allSeams lists every boundary at which the simulation can inject a crash. For the seams that
// write files, a crash can be injected before each write, but not after it.
var allSeams = []seam{seamAppend, seamSend, seamQuery, seamSpool, seamAnchor, seamProjection}

func (s seam) isFile() bool { return s == seamSpool || s == seamAnchor || s == seamProjection }

// listCrashPoints returns the crash points for the nth call through seam s. The crash can occur
// before or after the call, and can preserve none, half or all of the unsynced data.
func listCrashPoints(s seam, n int64) (all []crashPoint) {
	for _, unsynced := range []int{0, 50, 100} {
		all = append(all, crashPoint{s, n, false, unsynced})
		if !s.isFile() {
			all = append(all, crashPoint{s, n, true, unsynced})
		}
	}
	return all
}

// All invariants still hold after the node crashes and restarts, no matter which log append, send,
// query or file write the crash interrupts (specification sections 7, 8, 9, 10, 18).
func TestInvariantsHoldAtEveryCrashPoint(t *testing.T) {
	t.Parallel()
	points := 0
	seed := tiertest.Seed(t)
	for _, s := range allSeams {
		n := int64(0)
		stride := int64(1)
		if s == seamProjection {
			stride = tiertest.Pick[int64](7, 1, 1)
		}
		for reached := true; reached; {
			n += stride
			reached = false
			for _, d := range listCrashPoints(s, n) {
				if tiertest.Pick(true, s == seamProjection, false) && d.unsynced != 50*int(n%3) {
					continue
				}
				if newSimulation(t, seed*uint64(n)).runScenario(newFullScenario(), d) > 0 {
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

// All invariants still hold if the node crashes during the scenario, and then crashes again at any
// step of the recovery that follows.
func TestInvariantsHoldAfterCrashDuringRecovery(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	points := 0
	seed := tiertest.Seed(t)
	for first := range int64(16) {
		for _, s := range allSeams {
			if tiertest.Pick(true, first%5 != 3, false) {
				continue
			}
			for n, reached := int64(1), true; reached && n <= 6; n++ {
				reached = false
				second := listCrashPoints(s, n)[first%3]
				crashPoints := []crashPoint{{seamAppend, first + 1, first%2 == 0, 0}, second}
				if newSimulation(t, seed*uint64(n)).runScenario(newFullScenario(), crashPoints...) > 1 {
					reached = true
					points++
				}
				if t.Failed() {
					t.Fatalf("after the crashes %v", crashPoints)
				}
			}
		}
	}
	t.Logf("%d crash points", points)
	if points < tiertest.Pick(0, 25, 150) {
		t.Errorf("only %d crash points", points)
	}
}

// All invariants still hold when the node repeatedly crashes at random points and restarts on the
// same log, while users keep sending requests. Set the EFFECTD_CRASHES environment variable to
// override the number of crashes.
func TestInvariantsHoldUnderRandomCrashes(t *testing.T) {
	t.Parallel()
	crashes, seed := tiertest.Pick(25, 100, 500), tiertest.Seed(t)
	if text := os.Getenv("EFFECTD_CRASHES"); text != "" {
		var err error
		if crashes, err = strconv.Atoi(text); err != nil {
			t.Fatalf("EFFECTD_CRASHES: %v", err)
		}
	}
	for ; crashes > 0; seed++ { // start a new simulation before the task's budget runs out
		crashes -= runWithRandomCrashes(t, min(crashes, 500), seed)
	}
}

// runWithRandomCrashes runs one simulation until the node has crashed the given number of times.
func runWithRandomCrashes(t *testing.T, crashes int, seed uint64) (crashCount int) {
	random := mathrand.New(mathrand.NewPCG(seed, 3))
	w, all, next := newSimulation(t, seed), []userStep{}, 0
	for n := 0; crashCount < crashes; n++ {
		if t.Failed() || n > 20*crashes {
			t.Fatalf("%d of %d crashes in %d incarnations", crashCount, crashes, n)
		}
		if next == len(all) { // add an effect of a random kind
			name := events.CausalID(fmt.Sprint(len(all)))
			switch random.IntN(7) {
			case 6:
				all = append(all, callStep(string(name)))
			case 5:
				all = append(all, retryStep(name))
			case 0:
				all = append(all, withdrawStep(name))
			case 1, 2:
				all = append(all, submitStep("charge", name, "deaf"), awaitStep(name), reconcileStep(name))
			default:
				all = append(all, submitStep("charge", name, "alice"), awaitStep(name))
			}
		}
		where := []seam{seamAppend, seamAppend, seamAppend, seamSend, seamSend, seamQuery, seamSpool, seamAnchor, seamAnchor, seamProjection}
		until := crashPoint{where[random.IntN(len(where))], 1 + random.Int64N(4), random.IntN(2) == 0, 50 * random.IntN(3)}
		if until.seam.isFile() {
			until.after, until.n = false, 1+random.Int64N(30)
		}
		crashCount += w.runIncarnation(until, all, &next)
	}
	for range 2 { // finish without crashing
		w.runIncarnation(crashPoint{}, all, &next)
	}
	t.Logf("seed %d: %d crashes in %d incarnations, %d entries", seed, crashCount, w.incarnations, w.audited)
	return crashCount
}

// Retries of a step always reuse the idempotency key of the first attempt, no matter which attempts
// are lost in a restore. In this test, a step succeeds on its third attempt, and the ledger is then
// restored to each earlier entry in turn. After each restore, the producer retries the step and the
// node crashes once more.
func TestRetriesKeepIdempotencyKeyAfterRestore(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	scenarioSteps, replays := []userStep{retryStep("e")}, map[bool]int{}
	for _, confirmed := range []bool{true, false} {
		for lost, more := 1, true; more; lost++ {
			w := newSimulation(t, uint64(lost))
			founded := len(testnode.ReadAll(t, w.log))
			w.runScenario(scenarioSteps)
			entries := testnode.ReadAll(t, w.log)
			if sends := len(w.service.sends); sends != 3 || len(w.service.done) != 1 {
				t.Fatalf("%d attempts before the restore, want 3", sends)
			}
			kept := len(entries) - lost
			w.restore(entries[:kept], confirmed)
			w.runScenario(scenarioSteps, crashPoint{seam: seamAppend, n: int64(1 + lost%5), after: lost%2 == 0})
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
func TestCrashedNodeIsFenced(t *testing.T) {
	t.Parallel()
	w := newSimulation(t, 1)
	l := w.newNode(crashPoint{seam: seamSend, n: 1})
	if err := l.start(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := submitStep("charge", "a", "alice")(t.Context(), l); err != nil {
		t.Fatal(err)
	}
	testnode.Receive(t, "the node crashes", l.crashed)
	last, _ := w.log.Last(t.Context())
	if err := submitStep("charge", "b", "bob")(t.Context(), l); err == nil || errors.Is(err, context.Canceled) || !strings.Contains(err.Error(), "not accepting entries") {
		t.Errorf("a submit after the crash returned %v", err)
	}
	l.stop()
	if now, _ := w.log.Last(t.Context()); now != last || len(w.service.sends) != 0 {
		t.Errorf("the crashed node wrote %d entries and sent %v", now-last, w.service.sends)
	}
}
