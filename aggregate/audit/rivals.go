package audit

import (
	"slices"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
)

// This file finds the other effects that hold a key for an effect's work ("Rivals" in section 7 of the
// specification).

// A rival is another effect's hold on a business key.
type rival struct {
	keyHold
	id  events.EffectID
	key string
}

// rivals returns the holds for e's work that had not lapsed when e was prepared. Before log format 6,
// only the current holds on e's own key count.
func (a *Audit) rivals(e *effectRecord) (found []rival) {
	asOf := a.now
	if a.head.Format >= 6 {
		asOf = e.Since
	}
	for _, key := range a.searchedKeys(e) {
		k := a.readKey(e, key)
		for _, holds := range [...]map[events.EffectID]keyHold{k.Holds, k.Reserved} {
			for id, h := range holds {
				r := rival{h, id, key}
				if id != e.ID && asOf < a.holdEnd(h) && a.isSameWork(e, r) {
					found = append(found, r)
				}
			}
		}
	}
	return found
}

// readKey returns the record of a business key of e's tenant and operation, which may be empty.
func (a *Audit) readKey(e *effectRecord, key string) keyRecord {
	if k := a.keys.get(e.qualify(key)); k != nil {
		return *k
	}
	return keyRecord{}
}

// searchedKeys returns e's business key and, since log format 6, those of the other versions.
func (a *Audit) searchedKeys(e *effectRecord) (keys []string) {
	b := &e.Prepared.Binding
	if b.BusinessKey != "" {
		keys = append(keys, b.BusinessKey)
	}
	if a.head.Format < 6 {
		return keys
	}
	for _, v := range a.rules.versions[b.Operation] {
		if key := a.keyUnder(v, e); key != "" && !slices.Contains(keys, key) {
			keys = append(keys, key)
		}
	}
	return keys
}

// keyUnder returns the business key that the version v gives to e's payload, or "".
func (a *Audit) keyUnder(v *operation.Contract, e *effectRecord) string {
	own := a.rules.lookupContract(&e.Prepared.Binding)
	switch {
	case own == nil || v.Unique == nil:
		return ""
	case v.Version == e.KeyVersion:
		return e.Prepared.Binding.BusinessKey
	}
	return v.BusinessKeyOfRepeat(own.Contract, &e.Prepared)
}

// newestKey returns the key that the governing `unique` section gives to e's payload, or "".
func (a *Audit) newestKey(e *effectRecord) string {
	own := a.rules.lookupContract(&e.Prepared.Binding)
	if own == nil {
		return ""
	}
	return a.keyUnder(a.rules.keyContract(own).Contract, e)
}

// isSameWork reports whether the key under which r was found makes it a rival of e.
func (a *Audit) isSameWork(e *effectRecord, r rival) bool {
	if r.key == e.Prepared.Binding.BusinessKey {
		return true
	}
	newest, other, k := a.newestKey(e), a.effects.get(string(r.id)), a.readKey(e, r.key)
	versions := a.rules.versions[e.Prepared.Binding.Operation]
	givesBothOneKey := func(v *operation.Contract) bool {
		key := a.keyUnder(v, e)
		return key != "" && key == a.keyUnder(v, other)
	}
	switch {
	case r.key == newest:
		return true
	case other != nil && !slices.ContainsFunc(versions, givesBothOneKey):
		return false
	case e.At.Less(k.Taken), e.At.Less(r.Contradicted):
		return true
	case a.businessKeySpec(e).Key == "":
		return false
	case other != nil && newest != "" && a.newestKey(other) != "":
		return newest == a.newestKey(other)
	}
	return slices.ContainsFunc(versions, func(v *operation.Contract) bool {
		return !a.rules.contracts[contractVersion{v.Name, v.Version}].retired && a.keyUnder(v, e) == r.key
	})
}

// mayHaveRemovedRival reports whether a hold that is no longer listed can make e a duplicate in log format
// 6. The audit accepts a refusal for such a hold, but does not require it.
func (a *Audit) mayHaveRemovedRival(e *effectRecord) bool {
	return a.head.Format >= 6 && slices.ContainsFunc(a.searchedKeys(e), func(key string) bool {
		h := a.readKey(e, key).LastLapsed
		return h != nil && e.Since < a.holdEnd(*h)
	})
}

// moveAdoptedKeys gives a settled effect the newest keys of the payloads that were sent with its idempotency
// key, if the current event has put it in doubt. It takes them away if a correction or a return releases the key.
func (a *Audit) moveAdoptedKeys(e *effectRecord, cause keyCause, isNewDoubt bool) {
	if a.head.Format < 6 || e.Stage != stageSettled {
		return
	}
	if cause == causeRelease {
		a.dropAdoptedKeys(e)
	}
	if cause != causeDoubt && !isNewDoubt {
		return
	}
	var keys []string
	for attempt := range a.attemptsUpTo(e) {
		wasSent := attempt.Claim != nil || attempt.Lost
		key := a.newestKey(attempt)
		if wasSent && attempt.link().KeyChanges == e.link().KeyChanges && key != "" && key != e.Prepared.Binding.BusinessKey {
			keys = append(keys, key)
		}
	}
	if len(keys) == 0 {
		return
	}
	a.dropAdoptedKeys(e)
	e.AdoptedKeys = keys
	for _, key := range keys {
		k, h := a.loadKey(e.qualify(key)), a.newHold(e)
		h.Contradicted = a.at
		k.Holds[e.ID] = h
		a.keys.markChanged(e.qualify(key), k)
	}
}

func (a *Audit) dropAdoptedKeys(e *effectRecord) {
	for _, key := range e.AdoptedKeys {
		delete(a.loadKey(e.qualify(key)).Holds, e.ID)
	}
	e.AdoptedKeys = nil
}
