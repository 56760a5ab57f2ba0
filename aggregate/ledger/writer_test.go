package ledger

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
)

const startTime = events.Instant(1_800_000_000_000_000_000)

// newWriteLoop returns an idle writer on a new ledger with the given operators.
func newWriteLoop(t *testing.T, operators ...events.Principal) *writeLoop {
	t.Helper()
	l := New(Config{Writer: "W", Read: func() Reading { return Reading{Wall: startTime} }, Entropy: rand.Reader},
		eventlog.NewMemory("", time.Unix(0, 0)), aggregate.New())
	w := &writeLoop{Ledger: l}
	users := []events.User{}
	for _, p := range operators {
		users = append(users, events.User{Tenant: "main", Principal: p, Role: events.RoleOperator, PublicKey: "U" + string(p)})
	}
	for _, c := range []aggregate.Command{
		aggregate.OpenLedger{LedgerID: "01LEDGER", Writer: "W", Node: "n", Program: "p", Fingerprint: events.ZeroDigest},
		aggregate.ChangeAccess{Users: users},
	} {
		p := w.enqueueCommand(t, events.SystemActor, c)
		w.mustStartAppend(t)
		w.awaitAppend(t)
		if o := <-p.reply; o.Refusal != nil {
			t.Fatal(o.Refusal)
		}
	}
	return w
}

func (w *writeLoop) enqueueCommand(t *testing.T, who events.Actor, c aggregate.Command) *pendingCommand {
	t.Helper()
	p := &pendingCommand{who: who, command: c, reply: make(chan Outcome, 1)}
	if !w.queue.put(p) {
		t.Fatal("the queue is closed")
	}
	return p
}

// enqueueTask queues a command that opens a task on behalf of the given operator.
func (w *writeLoop) enqueueTask(t *testing.T, who events.Principal, task string) *pendingCommand {
	t.Helper()
	c := aggregate.Caller{Tenant: "main", Principal: who}
	return w.enqueueCommand(t, c.Actor(), aggregate.OpenTask{Caller: c, ExpiresAt: startTime.Add(time.Hour),
		Request: wire.TaskOpenRequest{TaskID: events.TaskID(task), Budgets: events.Amounts{"calls": 1}}})
}

func (w *writeLoop) mustStartAppend(t *testing.T) {
	t.Helper()
	if w.inFlight != nil || !w.step(t.Context()) || w.inFlight == nil {
		t.Fatal("no append was started")
	}
}

// blockAppend makes the next append block until `release` is called. The append then returns the
// error that was passed to `release`.
func (w *writeLoop) blockAppend() (release func(error)) {
	landing := make(chan error)
	log := w.log.(*eventlog.Memory)
	log.Before = func(events.Stored) error { return <-landing }
	return func(err error) {
		landing <- err
		log.Before = nil
	}
}

func (w *writeLoop) awaitAppend(t *testing.T) {
	t.Helper()
	for flying := w.inFlight; w.inFlight == flying; {
		w.step(t.Context())
	}
}

// While an entry is in flight, a busy principal can fill at most half of the next batch. This
// leaves space for callers that arrive later (see section 12 of the specification).
func TestBatchLeavesSpaceForLateCallers(t *testing.T) {
	w := newWriteLoop(t, "flood", "late")
	release := w.blockAppend()
	w.enqueueTask(t, "flood", "first")
	w.mustStartAppend(t)
	for i := range 2 * w.cfg.MaxEvents {
		w.enqueueTask(t, "flood", fmt.Sprint(i))
	}
	w.step(t.Context())
	if n := len(w.open.commands); n == 0 || n == w.cfg.MaxEvents {
		t.Fatalf("%d commands are decided while one is in flight", n)
	}
	late := w.enqueueTask(t, "late", "late")
	release(nil)
	w.awaitAppend(t)
	w.mustStartAppend(t)
	if !slices.Contains(w.inFlight.commands, late) {
		t.Fatalf("the next entry has %d commands, but not the late command", len(w.inFlight.commands))
	}
}

// If an append fails, the following batch was decided against a state that never became durable.
// The writer therefore decides that batch again, against the published state (invariant W3).
func TestBatchAfterFailedAppendIsDecidedAgain(t *testing.T) {
	for name, fault := range map[string]error{"not stored": eventlog.ErrUnavailable, "conflict": eventlog.ErrConflict} {
		t.Run(name, func(t *testing.T) {
			conflict := errors.Is(fault, eventlog.ErrConflict)
			w := newWriteLoop(t, "o")
			release := w.blockAppend()
			first := w.enqueueTask(t, "o", "same")
			w.mustStartAppend(t)
			second := w.enqueueTask(t, "o", "same")
			w.step(t.Context())
			if o := w.open.outcomes; len(o) != 1 || !o[0].Repeat {
				t.Fatalf("the second command was not decided on top of the first: %+v", o)
			}
			release(fault)
			w.awaitAppend(t)
			w.mustStartAppend(t)
			w.awaitAppend(t)
			if conflict { // after a conflict, both commands are decided again
				if o := <-first.reply; o.Refusal != nil || o.Repeat {
					t.Fatalf("%+v", o.Decision)
				}
			} else if o := <-first.reply; o.Refusal == nil || o.Refusal.Code != wire.LedgerUnavailable {
				t.Fatalf("%+v", o.Decision)
			}
			if o := <-second.reply; o.Refusal != nil || o.Repeat != (conflict) {
				t.Fatalf("%+v", o.Decision)
			}
		})
	}
}

// The writer sends a reply only after the entry that the reply depends on has been acknowledged
// (invariant W1). It never writes a command whose caller has abandoned it (invariant W4).
func TestReplyWaitsForAckAndAbandonedCommandIsDropped(t *testing.T) {
	w := newWriteLoop(t, "o")
	release := w.blockAppend()
	w.enqueueTask(t, "o", "same")
	w.mustStartAppend(t)
	repeat, leaver := w.enqueueTask(t, "o", "same"), w.enqueueTask(t, "o", "other")
	w.step(t.Context())
	if len(w.open.commands) != 2 || len(repeat.reply) != 0 {
		t.Fatalf("%d commands decided, %d replies sent", len(w.open.commands), len(repeat.reply))
	}
	if !w.queue.abandon(leaver) {
		t.Fatal("cannot abandon a command that was decided but not appended")
	}
	release(nil)
	w.awaitAppend(t)
	if len(repeat.reply) != 0 {
		t.Fatal("the reply went out before its own batch was stored")
	}
	for len(repeat.reply) == 0 {
		w.step(t.Context())
	}
	if len(leaver.reply) != 0 || w.State().Task("main", "other") != nil {
		t.Fatal("a command was decided whose caller had left")
	}
}

// If the wall clock jumps after a batch has been decided, the writer does not append that batch
// (invariant W5).
func TestBatchIsNotAppendedAfterClockStep(t *testing.T) {
	w := newWriteLoop(t, "o")
	release := w.blockAppend()
	w.enqueueTask(t, "o", "first")
	w.mustStartAppend(t)
	second := w.enqueueTask(t, "o", "second")
	w.step(t.Context())
	if w.open == nil || len(w.open.commands) != 1 {
		t.Fatal("the second command was not decided during the append")
	}
	w.clock.read = func() Reading { return Reading{Wall: startTime.Add(-2 * MaxClockStep)} }
	release(nil)
	w.awaitAppend(t)
	w.step(t.Context())
	if w.inFlight != nil {
		t.Fatal("the batch was appended")
	}
	w.fill(w.cfg.MaxEvents)
	if o := <-second.reply; o.Refusal == nil || o.Refusal.Code != wire.ClockUntrusted || w.State().Task("main", "second") != nil {
		t.Fatalf("%+v", o.Decision)
	}
}

// The writer drops a claim that has waited too long for the log, because there would not be enough
// time left to send the effect (invariant W8). Other commands are still appended.
func TestStaleClaimIsNotAppended(t *testing.T) {
	w := newWriteLoop(t, "o")
	release := w.blockAppend()
	w.enqueueTask(t, "o", "first")
	w.mustStartAppend(t)
	claimed := make(chan error, 1)
	go func() {
		_, err := w.Do(t.Context(), events.SystemActor, aggregate.ClaimEffect{EffectID: "e", DeadlineMS: 20})
		claimed <- err
	}()
	var refusal *wire.Error
	if err := <-claimed; !errors.As(err, &refusal) || refusal.Code != wire.LedgerUnavailable {
		t.Fatalf("the claim returned %v", err)
	}
	second := w.enqueueTask(t, "o", "second")
	release(nil)
	w.awaitAppend(t)
	w.mustStartAppend(t)
	if len(w.inFlight.commands) != 1 || w.inFlight.commands[0] != second {
		t.Fatalf("%d commands were appended, want only the second task", len(w.inFlight.commands))
	}
}

// After another writer has taken over, the previous writer refuses all commands until it reopens
// the ledger (invariant W9).
func TestSupersededWriterRefusesCommands(t *testing.T) {
	w := newWriteLoop(t, "o")
	head := w.State().Head()
	opens := func(writer events.Incarnation) aggregate.OpenLedger {
		return aggregate.OpenLedger{LedgerID: head.LedgerID, Writer: writer, Node: "n" + string(writer), Program: "p", Fingerprint: head.Fingerprint}
	}
	other := New(Config{Writer: "X", Read: w.cfg.Read, Entropy: rand.Reader}, w.log, w.State().Branch())
	runWriter(t, other)
	if o, err := other.Do(t.Context(), events.SystemActor, opens("X")); err != nil || o.Refusal != nil {
		t.Fatal(err, o.Refusal)
	}
	late := w.enqueueTask(t, "o", "late")
	w.mustStartAppend(t)
	w.awaitAppend(t) // this append conflicts, so the writer reads the other writer's entry
	w.fill(w.cfg.MaxEvents)
	if o := <-late.reply; o.State != nil || o.Refusal == nil || o.Refusal.Code != wire.LedgerUnavailable {
		t.Fatalf("%+v", o.Decision)
	}
	w.clock.read = func() Reading { return Reading{Wall: startTime + 1, Mono: 1} }
	again := w.enqueueCommand(t, events.SystemActor, opens("W"))
	w.mustStartAppend(t)
	w.awaitAppend(t)
	if o := <-again.reply; o.Refusal != nil {
		t.Fatal(o.Refusal)
	}
}

// endHookLog wraps a log. When Read reaches the end of the log, it calls a hook before returning.
type endHookLog struct {
	appendLog
	hook func()
}

func (s endHookLog) Read(ctx context.Context, from uint64, most int) ([]events.Stored, error) {
	entries, err := s.appendLog.Read(ctx, from, most)
	if len(entries) == 0 {
		s.hook()
	}
	return entries, err
}

// If an entry is acknowledged while [Ledger.CatchUp] is running, the published state still includes
// that entry (invariant W3).
func TestCatchUpPreservesConcurrentAppend(t *testing.T) {
	w := newWriteLoop(t, "o")
	w.log = endHookLog{w.log, func() {
		w.enqueueTask(t, "o", "meanwhile")
		w.mustStartAppend(t)
		w.awaitAppend(t)
	}}
	if err := w.CatchUp(t.Context()); err != nil {
		t.Fatal(err)
	}
	if w.State().Task("main", "meanwhile") == nil {
		t.Errorf("the state has gone back to entry %d", w.State().Seq())
	}
}
