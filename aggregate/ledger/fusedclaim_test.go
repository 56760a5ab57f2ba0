package ledger

import (
	"crypto/rand"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
)

// A callWriter is a writer that the test steps, with an operation whose calls time out after 400 ms.
type callWriter struct {
	*writeLoop
	t       *testing.T
	elapsed time.Duration
	self    events.Dispatcher
}

func newCallWriter(t *testing.T) *callWriter {
	world := rehearsal.New()
	world.Do(aggregate.RegisterOperation{Contract: rehearsal.Contract("{name: bill, version: 1, timeout: 400ms, adapter: {kind: caller}}")})
	world.Do(aggregate.ChangePolicy{Text: "permit(principal, action, resource);"})
	w := &callWriter{t: t, self: world.Dispatcher()}
	read := func() Reading { return Reading{Wall: world.At.Add(w.elapsed), Mono: w.elapsed} }
	w.writeLoop = &writeLoop{Ledger: New(Config{Writer: world.Life, Read: read, Entropy: rand.Reader}, newMemoryLog(t, world), world.State.Branch())}
	return w
}

func (w *callWriter) newCall(key events.CausalID, secret string) fusedCall {
	begin := rehearsal.Submit(rehearsal.Producer, "bill", "{}", wire.CallerRun("bill"), key)
	begin.NonceSHA256 = aggregate.DigestNonce(secret)
	return fusedCall{begin, aggregate.ClaimEffect{Dispatcher: w.self, NonceSHA256: begin.NonceSHA256}, func(uint64) bool { return true }}
}

func (w *callWriter) enqueue(c fusedCall) *pendingCommand { return w.enqueueCommand(w.t, c.Actor(), c) }

// await steps the writer until it has answered p, and returns the effect.
func (w *callWriter) await(p *pendingCommand) *aggregate.Effect {
	w.t.Helper()
	for len(p.reply) == 0 {
		w.step(w.t.Context())
	}
	o := <-p.reply
	if o.Refusal != nil || o.Claimed {
		w.t.Fatalf("the refusal is %v and Claimed is %t, want neither", o.Refusal, o.Claimed)
	}
	return o.State.Effect(o.EffectID)
}

// startOtherAppend starts an append that lasts until `release` is called.
func (w *callWriter) startOtherAppend() (release func(error)) {
	release = w.blockAppend()
	w.enqueue(w.newCall("other", "other"))
	w.mustStartAppend(w.t)
	return release
}

// Invariants W8 and W15.
func TestClaimIsFusedOnlyIfNothingIsInItsWay(t *testing.T) {
	decideAndWait := func(wait time.Duration) func(*callWriter, fusedCall) *pendingCommand {
		return func(w *callWriter, c fusedCall) *pendingCommand {
			p := w.enqueue(c)
			w.fill(w.cfg.MaxEvents)
			w.elapsed += wait
			return p
		}
	}
	followAppend := func(took time.Duration, err error) func(*callWriter, fusedCall) *pendingCommand {
		return func(w *callWriter, c fusedCall) *pendingCommand {
			release := w.startOtherAppend()
			w.elapsed += took
			release(err)
			w.awaitAppend(w.t)
			return w.enqueue(c)
		}
	}
	for _, c := range []struct {
		name   string
		submit func(*callWriter, fusedCall) *pendingCommand
		want   bool
	}{
		{"an idle writer", (*callWriter).enqueue, true},
		{"half of the timeout remains", decideAndWait(200 * time.Millisecond), true},
		{"less remains", decideAndWait(201 * time.Millisecond), false},
		{"after a prompt append", followAppend(maxBatchAge, nil), true},
		{"after a stalled append", followAppend(maxBatchAge+1, nil), false},
		{"after a failed append", followAppend(0, eventlog.ErrUnavailable), false},
		{"the dispatcher lacks the previous entry", func(w *callWriter, c fusedCall) *pendingCommand {
			delivered := w.State().Seq() - 1
			c.canGrantAfter = func(seq uint64) bool { return seq <= delivered }
			return w.enqueue(c)
		}, false},
		{"behind an append", func(w *callWriter, c fusedCall) *pendingCommand {
			defer w.startOtherAppend()(nil)
			return decideAndWait(0)(w, c)
		}, false},
		{"in a repeated batch", func(w *callWriter, c fusedCall) *pendingCommand {
			impatient := w.enqueue(w.newCall("other", "other"))
			defer w.queue.abandon(impatient)
			return decideAndWait(0)(w, c)
		}, false},
		{"in a full entry", func(w *callWriter, c fusedCall) *pendingCommand {
			w.cfg.MaxEvents = 3
			return w.enqueue(c)
		}, false},
		{"a later attempt", func(w *callWriter, c fusedCall) *pendingCommand {
			first := w.await(w.enqueue(w.newCall("key", "first")))
			w.await(w.enqueueCommand(w.t, c.Actor(), aggregate.FinishCall{Caller: c.Caller, EffectID: first.ID, Nonce: "first",
				Result: aggregate.Result{Outcome: events.OutcomeNoEffect}}))
			c.Replaces = first.ID
			return w.enqueue(c)
		}, false},
		{"a repeat of an admitted call", func(w *callWriter, c fusedCall) *pendingCommand {
			w.await(w.enqueueCommand(w.t, c.Actor(), c.Prepare))
			return w.enqueue(c)
		}, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newCallWriter(t)
			e := w.await(c.submit(w, w.newCall("key", "secret")))
			switch {
			case !c.want && e.State != wire.StateAdmitted:
				t.Errorf("state = %s, want admitted", e.State)
			case c.want && (!w.State().IsGranted(e, "secret", e.UpdatedAt) || e.Claim.Position.Seq != e.Admission.Position.Seq):
				t.Errorf("claim = %+v, want one for the secret in entry %d", e.Claim, e.Admission.Position.Seq)
			}
			if e := w.await(w.enqueue(w.newCall("next", "next"))); e.Claim == nil && w.cfg.MaxEvents > 3 {
				t.Errorf("the next call is %s, want it claimed", e.State)
			}
		})
	}
}

func TestTwoCallsInOneEntryGetOneClaim(t *testing.T) {
	w := newCallWriter(t)
	first, second := w.enqueue(w.newCall("key", "a")), w.enqueue(w.newCall("key", "b"))
	w.await(first)
	if e := w.await(second); e.Claim.NonceSHA256 != aggregate.DigestNonce("a") {
		t.Errorf("the claim has the nonce %s, want that of the first call", e.Claim.NonceSHA256)
	}
}
