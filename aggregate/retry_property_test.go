package aggregate_test

import (
	"maps"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// stepIdentity identifies a step in a way that is the same across all copies of a ledger.
type stepIdentity struct {
	tenant events.Tenant
	run    events.RunID
	first  events.CausalID
}

// sendChecker checks that at most one attempt of each step takes effect (invariants A10 and A25). It uses
// only the logged events, and takes the point of view of the service that receives the requests.
type sendChecker struct {
	prepared map[events.EffectID]events.Prepared
	// `possible` maps each step to its attempts that may have taken effect. The map is kept across
	// a restore, because restoring the ledger does not undo anything at the service.
	possible map[stepIdentity]map[events.EffectID]bool
	// `spent` is the set of attempts that failed or were undone, so that another key may follow.
	spent map[events.EffectID]bool
	// `known` is the set of effects that appear in the current log.
	known map[events.EffectID]bool
	// `doubtLost` has the attempts that were ever contradicted. It is true if a restore has lost the doubt.
	doubtLost map[events.EffectID]bool
	// `allowed` lists the operations that an operator has allowed since the last restore.
	allowed []events.OperationName
	// `reissued` lists the steps of those operations that an operator has reissued since then.
	reissued []stepIdentity

	// the number of claimed retries, and of claimed steps that had been lost in a restore
	retries, resent int
	// the number of claimed replacements that kept the key, and that changed it
	sameKey, newKey int
}

func newSendChecker() *sendChecker {
	return &sendChecker{prepared: map[events.EffectID]events.Prepared{}, possible: map[stepIdentity]map[events.EffectID]bool{}, known: map[events.EffectID]bool{},
		spent: map[events.EffectID]bool{}, doubtLost: map[events.EffectID]bool{}}
}

func (s *sendChecker) identifyStep(id events.EffectID) stepIdentity {
	p := s.prepared[id]
	name := stepIdentity{p.Context.Tenant, p.Context.RunID, p.Context.CausalID}
	if r := p.Binding.Retry; r != nil {
		name.first = r.FirstCausalID
	}
	return name
}

func (s *sendChecker) checkEntries(t *rapid.T, entries []events.Stored) {
	for _, entry := range entries {
		for _, ev := range entry.Events {
			switch d := ev.Data.(type) {
			case events.Prepared:
				s.prepared[ev.EffectID], s.known[ev.EffectID] = d, true
				if r := d.Binding.Retry; r != nil && r.Reissues && slices.Contains(s.allowed, d.Binding.Operation) {
					s.reissued = append(s.reissued, s.identifyStep(ev.EffectID))
				}
			case events.Dispatched:
				s.checkClaim(t, ev.EffectID)
			case events.Completed:
				s.spent[ev.EffectID] = d.Outcome == events.OutcomeFailed || d.Outcome == events.OutcomeNoEffect
			case events.Corrected:
				s.spent[ev.EffectID] = s.spent[ev.EffectID] || d.ReleaseKey
			case events.Settled:
				s.spent[ev.EffectID] = d.Outcome == events.OutcomeFailed
				if d.Outcome == events.OutcomeNoEffect {
					delete(s.possible[s.identifyStep(ev.EffectID)], ev.EffectID)
				}
			case events.LedgerRecovered:
				s.allowed = append(s.allowed, d.Confirmed.Allowed...)
			case events.Contradicted:
				s.spent[ev.EffectID] = s.spent[ev.EffectID] && !d.PutsInDoubt()
				s.doubtLost[ev.EffectID] = s.doubtLost[ev.EffectID] && !d.PutsInDoubt()
				s.markPossiblyExecuted(ev.EffectID)
			default:
			}
		}
	}
}

func (s *sendChecker) markPossiblyExecuted(id events.EffectID) {
	name := s.identifyStep(id)
	if s.possible[name] == nil {
		s.possible[name] = map[events.EffectID]bool{}
	}
	s.possible[name][id] = true
}

// checkClaim checks that no other attempt of the step may have taken effect. The only exception is
// evidence that a restore has lost, if the whole step was lost or an operator has reissued it. The
// service deduplicates the step by its idempotency key, or else an operator has accepted the risk
// ("Missing history" in specification section 16, and "Replacements" in specification section 5).
func (s *sendChecker) checkClaim(t *rapid.T, id events.EffectID) {
	b := s.prepared[id].Binding
	for other := range s.possible[s.identifyStep(id)] {
		lost := s.prepared[other].Binding
		if s.spent[other] && lost.IdempotencyKey != b.IdempotencyKey {
			continue
		}
		first := other
		if lost.Retry != nil {
			first = lost.Retry.FirstEffectID
		}
		isEvidenceLost := !s.known[other] || s.doubtLost[other]
		isRiskAccepted := isEvidenceLost && slices.Contains(s.reissued, s.identifyStep(id))
		if s.known[first] && !isRiskAccepted {
			t.Fatalf("%s is claimed although attempt %s of its step may have happened", id, other)
		}
		if keyChanges(&b) != keyChanges(&lost) {
			continue // this walk's service does not repeat its earlier answers
		}
		reliesOnService := b.Operation == "charge" || b.Operation == "bill" && b.BusinessKey == ""
		if b.IdempotencyKey != lost.IdempotencyKey || !reliesOnService && !slices.Contains(s.allowed, b.Operation) {
			t.Fatalf("%s is claimed, and the service cannot recognize it as the lost attempt %s", id, other)
		}
		s.resent++
	}
	switch r := b.Retry; {
	case r == nil:
	case r.KeyEffectID == id:
		s.newKey++
	case r.Replaces, r.Reissues:
		s.sameKey++
	default:
		s.retries++
		previous := s.prepared[r.Previous].Binding
		if b.IdempotencyKey != previous.IdempotencyKey || b.PayloadSHA256 != previous.PayloadSHA256 || b.OperationDigest != previous.OperationDigest {
			t.Fatalf("%s sends a different request than the previous attempt", id)
		}
	}
	s.markPossiblyExecuted(id)
}

func keyChanges(b *events.Binding) int {
	if b.Retry == nil {
		return 0
	}
	return b.Retry.KeyChanges
}

// forgetLostEffects forgets the effects that are no longer in the log.
func (s *sendChecker) forgetLostEffects(log []events.Stored) {
	clear(s.known)
	s.allowed, s.reissued = nil, nil
	for id := range s.doubtLost {
		s.doubtLost[id] = true
	}
	for _, entry := range log {
		for _, ev := range entry.Events {
			s.known[ev.EffectID] = true
			if d, ok := ev.Data.(events.Contradicted); ok && d.PutsInDoubt() {
				s.doubtLost[ev.EffectID] = false
			}
		}
	}
}

// TestAtMostOneAttemptTakesEffect runs random commands that mostly involve retries, and
// occasionally restores the ledger to an earlier point in the log.
func TestAtMostOneAttemptTakesEffect(t *testing.T) {
	var retries, resent, sameKey, newKey int
	rapid.Check(t, func(t *rapid.T) {
		w := rehearsal.Walker{World: rehearsal.New(), Calm: true, Pick: newUniformPicker(t)}
		seen, oldest := newSendChecker(), len(w.Entries)
		for range 600 {
			known := len(w.Entries)
			switch n := w.Pick(100); {
			case n == 0:
				before := w.State
				w.Restore(max(oldest, known-w.Pick(30)))
				seen.forgetLostEffects(w.Entries)
				known, oldest = len(w.Entries), len(w.Entries)
				// After the restore, the producers repeat their requests.
				before.EachEffect(func(e *aggregate.Effect) bool {
					if e.Claim != nil {
						w.Do(w.Claim(w.Do(rehearsal.Retry(e, e.TaskID())).EffectID))
					}
					return true
				})
			case n < 3: // a send is declined, and its producer replaces it
				w.State.Longest(wire.StateDispatched, func(e *aggregate.Effect, _ events.Instant) bool {
					w.Do(w.Report(e.ID, events.OutcomeFailed, events.Amounts{"usd_cents": 0}))
					replacement := rehearsal.Retry(e, e.TaskID())
					replacement.Replaces = e.ID
					w.Do(w.Claim(w.Do(replacement).EffectID))
					return false
				})
			case n < 50:
				w.Do(w.Retrying())
			default:
				w.Step()
			}
			seen.checkEntries(t, w.Entries[known:])
		}
		retries, resent = retries+seen.retries, resent+seen.resent
		sameKey, newKey = sameKey+seen.sameKey, newKey+seen.newKey
		for _, fault := range w.State.Check() {
			t.Fatalf("the state violates an invariant: %v", fault)
		}
		checkAuditAndDigest(t, w.World)
	})
	if sameKey == 0 || newKey == 0 {
		t.Errorf("the runs claimed %d replacements with the same key and %d with a new one; want some of both", sameKey, newKey)
	}
	if retries == 0 || resent == 0 {
		t.Errorf("the runs claimed %d retries and %d lost steps; want some of both", retries, resent)
	}
}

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
		c.prepared[ev.EffectID] = d
		if d.Binding.Retry != nil {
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
