package aggregate_test

import (
	"bytes"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A keyedWorld is a toolWorld whose node has payload keys, with the current one first.
type keyedWorld struct {
	toolWorld
	keys []string
}

func newKeyedWorld(t *testing.T, format int) *keyedWorld {
	return &keyedWorld{addTools(t, rehearsal.NewIn(format)), []string{"first"}}
}

const exposesAllButArguments = "payload: protected\nexposes: [tool, arguments_sha256, session]"

func (w *keyedWorld) register(name events.OperationName, storage string) {
	w.t.Helper()
	w.must(aggregate.RegisterOperation{Contract: rehearsal.Contract(fmt.Sprintf(`name: %s
version: %d
adapter: {kind: nats, guarded: true}
input: {type: object, additionalProperties: false, required: [tool], properties: {tool: {type: string}, arguments: {type: string},
  arguments_sha256: {type: string}, session: {type: string}}}
%s
resource: files/${payload.tool}
outcomes: [{when: response.status == 0, outcome: succeeded}]
`, name, w.State.Operation(name, 0).Contract.Version+1, storage))})
}

func (w *keyedWorld) protect() {
	w.register("asked", exposesAllButArguments)
	w.register("allowed", exposesAllButArguments)
}

func (w *keyedWorld) rotate() {
	next := fmt.Sprint("key", w.State.Seq())
	w.must(aggregate.ChangeKey{KeyChanged: events.KeyChanged{Key: events.KeyOfPayloads, PublicKey: next, Former: w.keys[0]}})
	w.keys = slices.Insert(w.keys, 0, next)
}

// call requests a write as a guard does, and seals it when the ledger asks for that.
func (w *keyedWorld) call(o events.OperationName, step events.CausalID, arguments, session string) aggregate.Decision {
	payload := fmt.Sprintf(`{"tool":"write","arguments":%q,"session":%q,%s}`, arguments, session, digestMember(arguments))
	c := w.State.Evaluate(rehearsal.Submit(rehearsal.Producer, o, payload, "run", step))
	d := w.Do(c)
	if !d.Seal {
		return d
	}
	c.Sealing = rehearsal.Sealing(&c.Request)
	c.Sealing.Keys, c.Sealing.Stored = w.keys, true
	for _, key := range w.keys {
		c.Sealing.Calls = append(c.Sealing.Calls, events.DigestBytes([]byte(key+arguments)))
	}
	return w.Do(c)
}

func (w *keyedWorld) mustCall(o events.OperationName, step events.CausalID, arguments, session string) events.EffectID {
	w.t.Helper()
	return mustSucceed(w.t, w.call(o, step, arguments, session)).EffectID
}

func TestProtectedCallLogsNoPlainDigest(t *testing.T) {
	for format, isKeyed := range map[int]bool{8: false, 9: true} { // a node of 0.10.0 would take a keyed digest for an altered payload
		w := newKeyedWorld(t, format)
		w.protect()
		first := w.mustCall("allowed", "one", "hunter2", "s")
		w.mustCall("asked", "two", "hunter2", "s")
		if again := w.mustCall("allowed", "one", "hunter2", "s"); again != first {
			t.Errorf("format %d: the repeated request got the effect %s, want %s", format, again, first)
		}
		for text, want := range map[string]bool{"hunter2": false, string(events.DigestBytes([]byte("hunter2"))): !isKeyed} {
			if got := slices.ContainsFunc(w.Entries, func(e events.Stored) bool { return bytes.Contains(e.Body, []byte(text)) }); got != want {
				t.Errorf("format %d: the log has %s = %t, want %t", format, text, got, want)
			}
		}
		checkAudit(t, w.World)
	}
}

func TestRepeatedCallIsRecognizedUnderAnyDigest(t *testing.T) {
	const plain = "payload: plain\nexposes: [tool]"
	nothing := func(*keyedWorld) {}
	for name, c := range map[string]struct {
		format         int
		before, change func(*keyedWorld)
	}{
		"no change":         {9, (*keyedWorld).protect, nothing},
		"replacement":       {9, nothing, (*keyedWorld).protect},
		"upgrade":           {8, nothing, func(w *keyedWorld) { w.Upgrade(); w.protect() }},
		"protected in 8":    {8, (*keyedWorld).protect, func(w *keyedWorld) { w.Upgrade() }},
		"one file replaced": {9, func(w *keyedWorld) { w.register("allowed", exposesAllButArguments) }, nothing},
		"two rotations":     {9, (*keyedWorld).protect, func(w *keyedWorld) { w.rotate(); w.rotate() }},
		"plain again":       {9, (*keyedWorld).protect, func(w *keyedWorld) { w.register("asked", plain); w.register("allowed", plain) }},
	} {
		t.Run(name, func(t *testing.T) {
			w := newKeyedWorld(t, c.format)
			c.before(w)
			w.answer(w.mustCall("allowed", "unknown", "a", "s"), 5)
			lost := w.mustCall("allowed", "lost", "b", "s")
			w.must(w.Claim(lost))
			w.must(w.Report(lost, events.OutcomeSucceeded, nil))
			w.mustCall("asked", "waiting", "c", "s")
			c.change(w)
			w.Tick(time.Second)

			wantRefusal(t, w.call("allowed", "unknown again", "a", "s"), wire.DuplicateEffect)
			wantRefusal(t, w.call("allowed", "waiting again", "c", "s"), wire.DuplicateEffect)
			w.wantEarlier("unknown", w.mustCall("asked", "unknown again", "a", "s"), "allowed unknown")
			w.wantEarlier("lost", w.mustCall("asked", "lost again", "b", "s repeats "+string(lost)), "allowed settled")
			w.wantEarlier("a false mark", w.mustCall("asked", "other", "d", "s repeats "+string(lost)), "")
			w.mustCall("allowed", "new", "e", "s")
			checkAudit(t, w.World)
		})
	}
}

func TestCallThatCannotBeComparedNeedsApproval(t *testing.T) {
	for name, change := range map[string]func(*keyedWorld){
		"a lost key":      func(w *keyedWorld) { w.rotate(); w.keys = w.keys[:1] },
		"a hidden digest": func(w *keyedWorld) { w.register("allowed", "payload: protected\nexposes: [tool]") },
	} {
		t.Run(name, func(t *testing.T) {
			w := newKeyedWorld(t, events.NewestLogFormat)
			w.protect()
			w.answer(w.mustCall("allowed", "one", "a", "s"), 5)
			change(w)
			wantRefusal(t, w.call("allowed", "two", "a", "s"), wire.DuplicateEffect)
			w.mustCall("asked", "two", "a", "s")
		})
	}
}

// A guard of 0.10.0 answers binding_mismatch by comparing its plain digest with the logged one.
func TestRepeatOfAnotherSessionsStepIsNoMismatch(t *testing.T) {
	w := newKeyedWorld(t, events.NewestLogFormat)
	w.mustCall("allowed", "plain", "a", "s")
	w.protect()
	w.answer(w.mustCall("allowed", "keyed", "b", "s"), 5)
	w.rotate()
	wantRefusal(t, w.call("allowed", "keyed", "b", "another"), wire.DuplicateEffect)
	wantRefusal(t, w.call("asked", "keyed", "b", "another"), wire.DuplicateEffect)
	wantRefusal(t, w.call("allowed", "keyed", "c", "another"), wire.BindingMismatch)
	wantRefusal(t, w.call("allowed", "plain", "a", "another"), wire.BindingMismatch)
}
