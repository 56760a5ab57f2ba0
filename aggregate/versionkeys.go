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

// foldAdoptedKey makes e hold the newest key too, if evidence disputes its outcome after that key was
// declared or changed. A new request may have no other key in common with e. The hold lasts until
// `within` has passed after a success, or until a correction releases the key.
func (s *State) foldAdoptedKey(old, e *Effect, ev *events.Event, pos events.Position) {
	if s.Format() < 6 || old.Settled == nil {
		return
	}
	if d, isCorrection := ev.Data.(events.Corrected); isCorrection && d.ReleaseKey {
		s.dropAdoptedKey(e)
		return
	}
	becameDisputed := e.isDisputed() && !old.isDisputed()
	if !becameDisputed && s.keyNewsOf(old, e, ev.Data) != newsDoubt {
		return
	}
	key := s.newestKey(e)
	if key == "" || key == e.BusinessKey() {
		return
	}
	h := e.newHolder()
	h.Contradicted = pos
	if within := s.keyRetention(e); within > 0 && e.hasSucceeded() {
		h.Since, h.Until = ev.Time, ev.Time.Add(within)
	}
	s.dropAdoptedKey(e)
	e.AdoptedKey = key
	s.updateKeyRecord(e.keyRecordID(key), func(k *businessKey) { k.Holders = append(k.Holders, h) })
	s.head.Retractions++
}

func (s *State) dropAdoptedKey(e *Effect) {
	if e.AdoptedKey == "" {
		return
	}
	s.updateKeyRecord(e.keyRecordID(e.AdoptedKey), func(k *businessKey) {
		k.Holders = slices.DeleteFunc(k.Holders, func(h keyHolder) bool { return h.EffectID == e.ID })
	})
	e.AdoptedKey = ""
}
