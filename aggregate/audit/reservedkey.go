package audit

import (
	"cmp"
	"slices"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
)

// This file checks the business keys that revocations reserve ("Revoking a step" in section 5 of the specification).

func isAboutReservation(t events.Type) bool {
	return t == events.TypeKeyReserved || t == events.TypeKeyReleased
}

// stepKeys are the business keys that the revocation of a step reserves.
type stepKeys struct {
	Keys []string `json:"keys"`
	// IsPartial is set if the ledger may have dropped some of them when it collected the effect.
	IsPartial bool `json:"is_partial,omitzero"`
}

// keepStepKeys remembers the keys of an effect that is being collected.
func (a *Audit) keepStepKeys(e *effectRecord) {
	outcome, _ := e.finalOutcome()
	mayBeDone := e.Stage != stageRefused && outcome != events.OutcomeNoEffect && outcome != events.OutcomeFailed
	kept := &stepKeys{Keys: a.revocationKeys(e), IsPartial: a.head.Format < 9 || mayBeDone && !e.hasEndedAs(events.ReasonRevoked)}
	if len(kept.Keys) > 0 {
		a.stepKeys.set(string(e.ID), kept)
		a.stepKeys.markChanged(string(e.ID), kept)
	}
}

// keysOfStep returns the keys of the event's effect. e is nil if that has been collected.
func (a *Audit) keysOfStep(ev *events.Event, e *effectRecord) *stepKeys {
	if e != nil {
		return &stepKeys{Keys: a.revocationKeys(e)}
	}
	return cmp.Or(a.stepKeys.get(string(ev.EffectID)), &stepKeys{})
}

// checkKeyReserved checks that a revoked step takes only its own keys, and none from another step.
func (a *Audit) checkKeyReserved(ev *events.Event, d events.KeyReserved) {
	e := a.effects.get(string(ev.EffectID))
	if !a.checkReservationEvent(ev, e, d.By, d.Keys) {
		return
	}
	a.check(ruleUnique, !a.isKeyWanted(ev, e, d.Keys[0]), DuplicateBusinessKey, "the revocation reserves a business key that "+
		"another step holds or awaits")
	var h keyHold
	governing := a.rules.newestContract(ev.Operation)
	if e != nil {
		e.ReservedKeys = d.Keys
		if own := a.rules.lookupContract(&e.Prepared.Binding); own != nil {
			governing = a.rules.keyContract(own)
		}
	}
	if governing != nil && governing.Unique != nil && governing.Unique.Within > 0 {
		h.Since, h.Until = a.now, a.now.Add(governing.Unique.Within)
	}
	for _, key := range d.Keys {
		k := a.changeKey(ev, key)
		if k.Reserved == nil {
			k.Reserved = map[events.EffectID]keyHold{}
		}
		_, was := k.Reserved[ev.EffectID]
		k.Reserved[ev.EffectID] = h
		a.countAction(ev.Operation, was, true)
	}
}

func (a *Audit) checkKeyReleased(ev *events.Event, d events.KeyReleased) {
	e := a.effects.get(string(ev.EffectID))
	if !a.checkReservationEvent(ev, e, d.By, d.Keys) {
		return
	}
	if e != nil {
		e.ReservedKeys = nil
	}
	for _, key := range d.Keys {
		k := a.changeKey(ev, key)
		_, was := k.Reserved[ev.EffectID]
		delete(k.Reserved, ev.EffectID)
		a.countAction(ev.Operation, was, false)
	}
}

func (a *Audit) changeKey(ev *events.Event, key string) *keyRecord {
	name := qualifyKey(ev.Tenant, ev.Operation, key)
	k := a.loadKey(name)
	a.keys.markChanged(name, k)
	return k
}

// checkReservationEvent checks that an operator names the keys of a revoked step. e is nil if it has been collected.
func (a *Audit) checkReservationEvent(ev *events.Event, e *effectRecord, by events.Actor, keys []string) bool {
	if !a.check(ruleLedger, a.head.Format >= 9, UnknownVersion, "a reserved business key is not allowed before log format 9") || !a.checkStep(ev, e) {
		return false
	}
	a.checkRole(ev.Actor, ev.Tenant, events.RoleOperator)
	a.check(ruleAuthority, by == ev.Actor, Unauthorized, `"by" does not match the actor that revoked the step`)
	if e != nil {
		a.checkCommonFields(ev, e)
		a.check(ruleTransitions, e.hasEndedAs(events.ReasonRevoked), IllegalTransition, "only a revoked step can reserve or release a business key")
		a.effects.markChanged(string(e.ID), e)
	}
	want := a.keysOfStep(ev, e)
	isPart := !slices.ContainsFunc(keys, func(key string) bool { return !slices.Contains(want.Keys, key) })
	return a.check(ruleUnique, len(keys) > 0 && (slices.Equal(keys, want.Keys) || want.IsPartial && isPart), DuplicateBusinessKey,
		"the event does not name the business keys of its step")
}

// revocationKeys returns the key that a new request for e's work would get, and then the others that e has had.
func (a *Audit) revocationKeys(e *effectRecord) (keys []string) {
	for _, key := range append([]string{a.newestKey(e), e.Prepared.Binding.BusinessKey}, e.ReservedKeys...) {
		if key != "" && !slices.Contains(keys, key) {
			keys = append(keys, key)
		}
	}
	return keys
}

// isKeyWanted reports whether another step than that of the event holds a key, or waits for approval with it.
func (a *Audit) isKeyWanted(ev *events.Event, e *effectRecord, key string) bool {
	k := a.keys.get(qualifyKey(ev.Tenant, ev.Operation, key))
	if k == nil {
		return false
	}
	own := a.attemptIDs(ev, e)
	for _, holds := range []map[events.EffectID]keyHold{k.Holds, k.Reserved} {
		for id, h := range holds {
			if !own[id] && a.now < a.holdEnd(h) {
				return true
			}
		}
	}
	return slices.ContainsFunc(k.Waiting, func(id events.EffectID) bool {
		other := a.effects.get(string(id))
		return !own[id] && other != nil && a.lapseReason(other) == ""
	})
}

// attemptIDs returns the attempts of the step whose latest one the event names.
func (a *Audit) attemptIDs(ev *events.Event, e *effectRecord) map[events.EffectID]bool {
	ids, link := map[events.EffectID]bool{ev.EffectID: true}, events.Retry{}
	for attempt := range a.attemptsUpTo(e) {
		ids[attempt.ID] = true
	}
	if e != nil {
		link = e.link()
	} else if r := a.before.state.Causal(ev.Tenant, ev.RunID, ev.CausalID).Retry; r != nil {
		link = *r
	}
	ids[link.FirstEffectID] = true
	for n := 2; n < min(link.Number, events.MaxAttemptNumber); n++ {
		if c := a.before.state.Causal(ev.Tenant, ev.RunID, aggregate.AttemptName(link.FirstCausalID, n)); c != nil {
			ids[c.EffectID] = true
		}
	}
	return ids
}

// checkRevokedKey checks that, if the event at index i revokes a step, the entry reserves or releases its
// business key, unless another effect may hold or await it.
func (a *Audit) checkRevokedKey(entry *events.Stored, i int) {
	ev := &entry.Events[i]
	if a.head.Format < 9 || reasonOf(ev.Data) != events.ReasonRevoked {
		return
	}
	e := a.effects.get(string(ev.EffectID))
	isDecision := func(next events.Event) bool { return isAboutReservation(next.Type) && next.EffectID == ev.EffectID }
	own := a.keysOfStep(ev, e)
	if len(own.Keys) == 0 || own.IsPartial || slices.ContainsFunc(entry.Events[i:], isDecision) {
		return
	}
	keys := own.Keys
	if e != nil {
		keys = append(keys, a.searchedKeys(e)...)
	}
	mayBeWanted := func(key string) bool {
		name := qualifyKey(ev.Tenant, ev.Operation, key)
		k := cmp.Or(a.keys.get(name), &keyRecord{})
		_, isReserved := k.Reserved[ev.EffectID]
		mayBeUnlisted := k.LastLapsed != nil && a.now < a.holdEnd(*k.LastLapsed)
		return isReserved || mayBeUnlisted || a.isKeyWanted(ev, e, key) || a.hasPermittedEffect(name)
	}
	a.check(ruleUnique, slices.ContainsFunc(keys, mayBeWanted), DuplicateBusinessKey, "the revocation neither reserves nor releases its business key")
}

// hasPermittedEffect reports whether an effect awaits its admission with a qualified key.
func (a *Audit) hasPermittedEffect(name string) bool {
	for _, other := range a.effects.inMemory { // permitted effects are never evicted
		if other.Stage == stagePermitted && other.qualifiedBusinessKey() == name {
			return true
		}
	}
	return false
}
