package aggregate

import (
	"slices"

	"github.com/effectd/effectd/events"
)

// This file computes the business keys that the other versions of an operation give to an effect.

// possibleKeys returns e's business key, and every other key that a version of its operation gives to the
// same request.
func (s *State) possibleKeys(e *Effect) (keys []string) {
	if e.BusinessKey() != "" {
		keys = append(keys, e.BusinessKey())
	}
	op, versions := s.contract(&e.Prepared.Binding), s.rules.versions[e.Operation()]
	if op == nil || len(versions) == 1 {
		return keys
	}
	var templates []string
	if u := op.Contract.Unique; u != nil && op == versions[len(versions)-1] {
		templates = append(templates, u.Key) // it has given e its own key
	}
	for _, v := range versions {
		u := v.Contract.Unique
		if u == nil || slices.Contains(templates, u.Key) {
			continue
		}
		templates = append(templates, u.Key)
		if key := s.keyUnder(v, e); key != "" && !slices.Contains(keys, key) {
			keys = append(keys, key)
		}
	}
	return keys
}

// keyUnder returns the key that the version v gives to e's request, or "".
func (s *State) keyUnder(v *Operation, e *Effect) string {
	return v.Contract.BusinessKeyOfRepeat(s.contract(&e.Prepared.Binding).Contract, e.Prepared)
}

// haveCommonKey reports whether some version gives the same key to both effects.
func (s *State) haveCommonKey(a, b *Effect) bool {
	return slices.ContainsFunc(s.rules.versions[a.Operation()], func(v *Operation) bool {
		key := s.keyUnder(v, a)
		return key != "" && key == s.keyUnder(v, b)
	})
}

// newestKey returns the business key for e's payload under the governing `unique` section, or "" if
// none can be computed. Unlike [State.currentKey], it also reads fields that e's version does not expose.
func (s *State) newestKey(e *Effect) string {
	if key, isComputed := s.currentKey(e); isComputed {
		return key
	}
	own := s.contract(&e.Prepared.Binding).Contract
	return s.keyContract(own).BusinessKeyOfRepeat(own, e.Prepared)
}

// isKeyRetired reports whether one of e's possible keys is not its own, and comes only from retired versions.
func (s *State) isKeyRetired(e *Effect, key string) bool {
	return key != e.BusinessKey() && !slices.ContainsFunc(s.rules.versions[e.Operation()], func(v *Operation) bool {
		return !v.Retired && s.keyUnder(v, e) == key
	})
}

// foldAdoptedKeys makes e hold its [State.adoptableKeys] too, if evidence disputes its outcome. A new
// request for that work may have no other key in common with e. The holds last until `within` has passed
// after a success, or until a correction releases the key.
func (s *State) foldAdoptedKeys(old, e *Effect, ev *events.Event, pos events.Position) {
	if s.Format() < formatWithRivalsOfAllVersions || old.Settled == nil {
		return
	}
	if s.keyNewsOf(old, e, ev.Data) == newsUndoing {
		s.dropAdoptedKeys(e)
		return
	}
	becameDisputed := e.isDisputed() && !old.isDisputed()
	if !becameDisputed && s.keyNewsOf(old, e, ev.Data) != newsDoubt {
		return
	}
	keys := s.adoptableKeys(e)
	if len(keys) == 0 {
		return
	}
	h := e.newHolder()
	h.Contradicted = pos
	if within := s.keyRetention(e); within > 0 && e.hasSucceeded() {
		h.Since, h.Until = ev.Time, ev.Time.Add(within)
	}
	s.dropAdoptedKeys(e)
	e.AdoptedKeys = keys
	for _, key := range keys {
		s.updateKeyRecord(e.keyRecordID(key), func(k *businessKey) { k.Holders = append(k.Holders, h) })
	}
	s.head.Retractions++
}

// adoptableKeys returns the newest keys of the payloads that evidence about e can describe, apart from
// e's own key. Those are the payloads that were sent with e's idempotency key, up to e.
func (s *State) adoptableKeys(e *Effect) (keys []string) {
	for attempt := e; attempt != nil && attempt.SentID() == e.SentID(); attempt = s.previousAttempt(attempt) {
		key := s.newestKey(attempt)
		if attempt.MayHaveBeenSent() && key != "" && key != e.BusinessKey() && !slices.Contains(keys, key) {
			keys = append(keys, key)
		}
	}
	return keys
}

func (s *State) dropAdoptedKeys(e *Effect) {
	for _, key := range e.AdoptedKeys {
		s.updateKeyRecord(e.keyRecordID(key), func(k *businessKey) {
			k.Holders = slices.DeleteFunc(k.Holders, func(h keyHolder) bool { return h.EffectID == e.ID })
		})
	}
	e.AdoptedKeys = nil
}
