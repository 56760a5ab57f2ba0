package aggregate

import (
	"cmp"
	"slices"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file lets a revocation hold its step's business key, because an operator revokes a step after doing its
// work by hand (invariant A41). Such a reservation is separate from the effect's own hold, so no outcome,
// correction or collection ends it. Only a release does, or `within`, which counts from the revocation.

// RevocationKeys returns the business keys that revoking a live or collected attempt reserves. The first is the
// one that a new request would get.
func (s *State) RevocationKeys(c *Causal) []string {
	if e := s.Effect(c.EffectID); e != nil {
		return s.revocationKeysOf(e)
	}
	if len(c.Keys) > 0 {
		return c.Keys
	}
	// An earlier log format has kept a key only in these cases.
	n := cmp.Or(findRecord(s, s.notDone, KindNotDone, string(c.EffectID)), &NotDone{})
	return distinctKeys(n.NewestKey, n.BusinessKey, c.ReleasedKey)
}

func (s *State) revocationKeysOf(e *Effect) []string {
	return distinctKeys(append([]string{s.newestKey(e), e.BusinessKey()}, e.ReservedKeys...)...)
}

func distinctKeys(all ...string) (keys []string) {
	for _, key := range all {
		if key != "" && !slices.Contains(keys, key) {
			keys = append(keys, key)
		}
	}
	return keys
}

// asRequestFor returns a new request for the work of a live or collected attempt. It has the attempt's ID, and
// the given business key.
func (s *State) asRequestFor(c *Causal, key string) *Effect {
	e := s.Effect(c.EffectID)
	if e == nil {
		n := cmp.Or(findRecord(s, s.notDone, KindNotDone, string(c.EffectID)), &NotDone{Operation: c.Operation})
		e = n.identity()
	}
	p := *e.Prepared
	p.Binding.BusinessKey = key
	return &Effect{ID: c.EffectID, Tenant: c.Tenant, Principal: c.Principal, Prepared: &p}
}

// decideKey reserves or releases the business key of the step that c has closed. A repeated revocation reserves
// a key that has become free since, and `isNew` is then false.
func (c Revoke) decideKey(tx *draft, attempts step, isNew bool) {
	latest := attempts.latest()
	keys := tx.s.RevocationKeys(latest)
	if tx.s.Format() < formatWithReservedKeys || len(keys) == 0 {
		return
	}
	request := tx.s.asRequestFor(latest, keys[0])
	about := eventEnvelope{actor: c.Actor(), effect: tx.s.Effect(latest.EffectID)}
	if about.effect == nil {
		about.collected, about.operation = latest, request.Operation()
	}
	own := func(key string) *keyHolder { return tx.s.keyRecord(request, key).reservationOf(latest.EffectID) }
	isReserved := own(keys[0]) != nil && own(keys[0]).isActive(tx.s.head.Clock, tx.in.At)
	isOfOtherStep := func(r rival) bool { return !attempts.has(r.EffectID) }
	switch {
	case c.ReleaseKey && (isNew || slices.ContainsFunc(keys, func(key string) bool { return own(key) != nil })):
		tx.emit(about, events.KeyReleased{By: c.Actor(), Detail: c.Reason, Keys: keys})
	case c.ReleaseKey, isReserved, slices.ContainsFunc(tx.s.rivals(request, forRevocation, tx.in.At), isOfOtherStep):
		return
	default:
		tx.emit(about, events.KeyReserved{By: c.Actor(), Keys: keys})
	}
	tx.d.Repeat = false
}

// reservationOf returns the reservation of a revoked effect, even if it has lapsed, or nil. k may be nil.
func (k *businessKey) reservationOf(id events.EffectID) *keyHolder {
	if k == nil {
		return nil
	}
	for i := range k.Reservations {
		if k.Reservations[i].EffectID == id {
			return &k.Reservations[i]
		}
	}
	return nil
}

// reserveKeys folds a [events.KeyReserved] event into the records of its keys.
func (s *State) reserveKeys(ev *events.Event, keys []string) {
	c := s.Causal(ev.Tenant, ev.RunID, ev.CausalID)
	if c == nil {
		return
	}
	request := s.asRequestFor(c, "")
	h, within := request.newHolder(), s.keyRetention(request)
	if newest := s.Operation(ev.Operation, 0); c.Collected && newest != nil && newest.Contract.Unique != nil {
		within = newest.Contract.Unique.Within
	}
	if within > 0 {
		h.Since, h.Until = ev.Time, ev.Time.Add(within)
	}
	s.releaseKeys(ev, keys)
	for _, key := range keys {
		s.updateKeyRecord(request.keyRecordID(key), func(k *businessKey) { k.Reservations = append(k.Reservations, h) })
	}
}

// releaseKeys removes the reservations of the event's effect.
func (s *State) releaseKeys(ev *events.Event, keys []string) {
	for _, key := range keys {
		s.updateKeyRecord(keyRecordID(ev.Tenant, ev.Operation, key), func(k *businessKey) {
			k.Reservations = slices.DeleteFunc(k.Reservations, func(h keyHolder) bool { return h.EffectID == ev.EffectID })
		})
	}
}

// isReserved reports whether r holds the key by its revocation, or will if its open send comes to nothing.
func (r rival) isReserved() bool {
	return r.isReservation || r.kind == rivalOpen && r.record.reservationOf(r.EffectID) != nil
}

// reservingRival returns another step whose revocation keeps e's work from being requested again, or nil.
func (s *State) reservingRival(e *Effect, at events.Instant) *rival {
	if s.Format() < formatWithReservedKeys {
		return nil
	}
	// Releasing the key would not help against a rival that has done the work, and those come first.
	if rivals := s.rivals(e, forAdvice, at); len(rivals) > 0 && rivals[0].isReserved() {
		return &rivals[0]
	}
	return nil
}

// shownID returns the ID of r if the producer of the other effect may know it, and otherwise "".
func (r rival) shownID() events.EffectID {
	if r.hasSameProducer() {
		return r.EffectID
	}
	return ""
}

// reservationObstacle explains that only another step's revocation keeps e's step from continuing, or returns "".
func (s *State) reservationObstacle(e *Effect, at events.Instant) string {
	if r := s.reservingRival(e, at); r != nil && !s.isClosed(e) && s.hasComeToNothing(e, s.step(e.causalRecord())) {
		return wire.DescribeReservedKey(r.shownID())
	}
	return ""
}

// addReservation shows the revocation that holds the key of a live or collected attempt.
func (s *State) addReservation(c *Causal, v *wire.Effect, at events.Instant) {
	keys := s.RevocationKeys(c)
	if len(keys) == 0 {
		return
	}
	request := s.asRequestFor(c, keys[0])
	if own := s.keyRecord(request, keys[0]).reservationOf(c.EffectID); own != nil && own.isActive(s.head.Clock, at) {
		v.KeyReserved, v.ReservedBy = true, c.EffectID
	} else if r := s.reservingRival(request, at); r != nil {
		v.KeyReserved, v.ReservedBy = true, r.shownID()
	}
}
