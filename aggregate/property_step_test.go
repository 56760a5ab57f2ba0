package aggregate_test

import (
	"maps"
	"testing"

	"pgregory.net/rapid"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// Corrected, revoked and withdrawn requests stay unsent, and a reissue changes no request (invariants A32 to A34).
func TestEndedStepsStayEnded(t *testing.T) {
	seen := map[string]int{}
	rapid.Check(t, func(t *rapid.T) {
		w := rehearsal.Walker{World: rehearsal.New(), Calm: true, Pick: newUniformPicker(t)}
		for range 600 {
			if w.Pick(2) == 0 {
				w.Do(w.Retrying())
			} else {
				w.Step()
			}
			if w.Pick(60) == 0 {
				reissueAll(&w)
			}
		}
		c := stepChecker{seen: seen, prepared: map[events.EffectID]events.Prepared{}, ended: map[events.EffectID]events.Reason{}, removed: map[string]bool{}}
		for _, entry := range w.Entries {
			for i := range entry.Events {
				c.checkEvent(t, &entry.Events[i])
			}
		}
		checkAuditAndDigest(t, w.World)
	})
	for _, name := range []string{"superseded", "revoked", "withdrawn", "replacement after a stop", "reissue", "new task", "new version", "retry by the ledger"} {
		if seen[name] == 0 {
			t.Errorf("no walk had any %s, want some: %v", name, seen)
		}
	}
}

// reissueAll reissues every step that allows it, half of them into another task.
func reissueAll(w *rehearsal.Walker) {
	var all []events.EffectID
	w.State.EachEffect(func(e *aggregate.Effect) bool {
		if w.State.View(e, w.At).Verdict.Remedy(wire.EffectRetry, true) != nil {
			all = append(all, e.ID)
		}
		return true
	})
	for _, id := range all {
		c := reissue(id)
		c.TaskID = []events.TaskID{"", "child"}[w.Pick(2)]
		w.Do(c)
	}
}

// stepChecker checks what follows the end of a step, using only the log.
type stepChecker struct {
	seen     map[string]int
	prepared map[events.EffectID]events.Prepared
	ended    map[events.EffectID]events.Reason // a person's last word about an attempt
	removed  map[string]bool                   // by token ID
}

func (c *stepChecker) checkEvent(t rapid.TB, ev *events.Event) {
	switch d := ev.Data.(type) {
	case events.TokenRemoved:
		c.removed[d.ID] = true
	case events.TokenAdded:
		delete(c.removed, d.Token.ID)
	case events.Refused:
		c.noteEnd(ev.EffectID, d.Reason)
	case events.Settled:
		c.noteEnd(ev.EffectID, d.Reason)
	case events.StepEnded:
		c.seen[string(d.Reason)]++
		c.noteEnd(ev.EffectID, d.Reason)
	case events.Prepared:
		if c.prepared[ev.EffectID] = d; d.Binding.Retry != nil {
			c.checkNextAttempt(t, &d)
		}
	case events.Dispatched:
		c.checkSend(t, ev.EffectID)
	case events.ReconcileStarted:
		if d.Method == events.MethodResubmitSameKey && c.ended[ev.EffectID] != "" {
			t.Fatalf("%s is resubmitted, want no request after it was %s", ev.EffectID, c.ended[ev.EffectID])
		}
	default:
	}
}

func (c *stepChecker) noteEnd(id events.EffectID, reason events.Reason) {
	isPersons := reason == events.ReasonRevoked || reason == events.ReasonWithdrawn || reason == events.ReasonSuperseded
	staysStopped := c.ended[id] == events.ReasonSuperseded && reason == events.ReasonWithdrawn
	if isPersons && c.ended[id] != events.ReasonRevoked && !staysStopped {
		c.ended[id] = reason
	}
}

func (c *stepChecker) checkSend(t rapid.TB, id events.EffectID) {
	p := c.prepared[id]
	if c.ended[id] != "" {
		t.Fatalf("%s is claimed, want no request after it was %s", id, c.ended[id])
	}
	if r := p.Binding.Retry; r != nil && r.By == events.SystemActor && c.removed[p.Context.Auth.TokenID] {
		t.Fatalf("the ledger's attempt %s is claimed, want none after its token was removed", id)
	}
}

func (c *stepChecker) checkNextAttempt(t rapid.TB, p *events.Prepared) {
	b, link := &p.Binding, p.Binding.Retry
	before, ended := c.prepared[link.Previous].Binding, c.ended[link.Previous]
	isSamePayload := b.PayloadSHA256 == before.PayloadSHA256
	switch {
	case ended == events.ReasonRevoked, ended != "" && !link.Replaces:
		t.Fatalf("%s continues its step with %+v, want no such attempt after %s was %s", b.EffectID, *link, link.Previous, ended)
	case ended == events.ReasonSuperseded:
		c.seen["replacement after a stop"]++
	case link.By == events.SystemActor:
		c.seen["retry by the ledger"]++
	case link.Reissues:
		if !isSamePayload || b.Resource != before.Resource || !maps.Equal(b.MaxCost, before.MaxCost) {
			t.Fatalf("%s has the binding %+v, want the request of %+v", b.EffectID, *b, before)
		}
		c.seen["reissue"]++
		if b.TaskID != before.TaskID {
			c.seen["new task"]++
		}
		if b.OperationVersion != before.OperationVersion {
			c.seen["new version"]++
		}
	}
}
