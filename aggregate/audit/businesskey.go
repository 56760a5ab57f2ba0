package audit

import (
	"reflect"
	"slices"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
)

// keyRecord is the audit's record of the effects that currently hold one business key.
type keyRecord struct {
	Holds map[events.EffectID]keyHold `json:"holds,omitempty"`
	// Reserved has the holds of revocations, which stay listed after they have expired.
	Reserved map[events.EffectID]keyHold `json:"reserved,omitempty"`
	// LastLapsed is the hold that expired last, of those that have been removed.
	LastLapsed *keyHold `json:"last_lapsed,omitzero"`
	// Taken is the latest position at which an effect took the key for the first time.
	Taken events.Position `json:"taken,omitzero"`
	// Waiting lists the effects with this key that have neither a permit nor a refusal.
	Waiting []events.EffectID `json:"waiting,omitempty"`
	// Sent is set while the owner states that the key was already sent.
	Sent *keyHold `json:"sent,omitzero"`
	// IsReported is set if a webhook has since been logged under that key.
	IsReported bool `json:"reported,omitzero"`
}

// A keyHold records that an effect holds a business key, and for how long.
type keyHold struct {
	Since events.Instant `json:"since,omitzero"` // when `within` began; zero before log format 5
	Until events.Instant `json:"until,omitzero"` // zero if the hold never expires
	// Admitted is the log position of the effect's admission. It is zero if the log contains none.
	Admitted events.Position `json:"admitted,omitzero"`
	// Contradicted is the log position of the most recent evidence that contradicted the effect's
	// outcome.
	Contradicted events.Position `json:"contradicted,omitzero"`
}

// holdEnd returns the time at which a hold expires, given the confirmations of the clock so far.
func (a *Audit) holdEnd(h keyHold) events.Instant {
	if h.Until == 0 {
		return aggregate.Never
	}
	return h.Until.Add(a.skippedSince(h.Since))
}

func (e *effectRecord) qualifiedBusinessKey() string {
	return e.qualify(e.Prepared.Binding.BusinessKey)
}

func (e *effectRecord) qualify(key string) string {
	return qualifyKey(e.Tenant, e.Prepared.Binding.Operation, key)
}

func qualifyKey(t events.Tenant, o events.OperationName, key string) string {
	return string(t) + "\x00" + string(o) + "\x00" + key
}

// keyContract returns the contract whose `unique` section applies to effects of the version `own`.
// Since log format 4, that is the operation's newest unretired version, if it has such a section.
func (r *rules) keyContract(own *contract) *contract {
	if r.format < 4 {
		return own
	}
	newest := r.newestContract(own.Name)
	if newest == nil || newest.Unique == nil {
		return own
	}
	return newest
}

// businessKeySpec returns the business key declaration that applies to an effect, or the zero value
// if there is none.
func (a *Audit) businessKeySpec(e *effectRecord) operation.Unique {
	if own := a.rules.lookupContract(&e.Prepared.Binding); own != nil {
		if u := a.rules.keyContract(own).Unique; u != nil {
			return *u
		}
	}
	return operation.Unique{}
}

// checkBusinessKey recomputes an effect's business key from the logged payload or, if the payload
// is protected, from its exposed fields.
func (a *Audit) checkBusinessKey(e *effectRecord, c *contract, payload operation.Payload) {
	governing := a.rules.keyContract(c)
	if governing.Unique == nil && e.Prepared.Binding.BusinessKey == "" {
		return
	}
	key, err := c.BusinessKey(payload)
	if governing != c {
		key, err = governing.BusinessKeyFor(c.Contract, e.exposedFields(c))
	}
	a.check(ruleContracts, err == nil && key == e.Prepared.Binding.BusinessKey, ContractMismatch, "the business key does not match "+
		"the key computed from the payload")
	e.KeyVersion = governing.Version
}

// isKeyOutdated reports whether the `unique` section that now applies to e gives it another business
// key than the one that it has, or none.
func (a *Audit) isKeyOutdated(e *effectRecord) bool {
	own := a.rules.lookupContract(&e.Prepared.Binding)
	if a.head.Format < 4 || own == nil {
		return false
	}
	governing := a.rules.keyContract(own)
	if governing.Unique == nil || governing.Version == e.KeyVersion {
		return false
	}
	key, err := governing.BusinessKeyFor(own.Contract, e.exposedFields(own))
	return err != nil || key != e.Prepared.Binding.BusinessKey
}

// businessKeyStatus describes e's rivals:
//   - `unapproved` is true if e has a business key, and its permit does not name every one of
//     them. Before log format 4, naming one is enough.
//   - `retaken` is true if the outcome of any of them was contradicted after e was prepared, or if
//     a wrong clock made its hold seem expired when e was admitted.
func (a *Audit) businessKeyStatus(e *effectRecord) (unapproved, retaken bool) {
	var lifts events.Lifts
	if e.Permit != nil && e.Permit.Authorization.Kind == events.AuthorizationApproval && a.businessKeySpec(e).Approval {
		lifts = e.Permit.Authorization.Lifts.OrZero()
	}
	namesOne := false
	for _, h := range a.rivals(e) {
		unapproved, namesOne = unapproved || !lifts.Names(h.id), namesOne || lifts.Names(h.id)
		seemedExpired := h.Until != 0 && h.Until <= e.Receipt.CommittedAt && a.now < a.holdEnd(h.keyHold)
		wasOverlooked := seemedExpired && e.Permit != nil && !e.Permit.Authorization.Lifts.OrZero().Names(h.id)
		retaken = retaken || wasOverlooked || e.At.Less(h.Contradicted)
	}
	if e.Prepared.Binding.BusinessKey == "" {
		return false, retaken
	}
	return unapproved && (a.head.Format >= 4 || !namesOne), retaken
}

func liftsKey(l events.Lifts) bool { return l.DuplicateOf != "" || len(l.Holders) > 0 }

// isDuplicate reports whether e can be terminated as a duplicate because another effect holds its
// business key, or was waiting for approval with the same request.
func (a *Audit) isDuplicate(e *effectRecord) bool {
	unapproved, retaken := a.businessKeyStatus(e)
	isBlocked := unapproved && !e.Admitted
	return retaken || isBlocked || e.HasTwin || a.isOvertaken(e) || a.mayHaveRemovedRival(e) || a.isAlreadySent(e)
}

// checkCurrentKey checks that e's business key is the one that its operation now gives it.
func (a *Audit) checkCurrentKey(e *effectRecord) {
	if a.head.Format >= 4 {
		a.check(ruleUnique, !a.isKeyOutdated(e), DuplicateBusinessKey, "the effect lacks the business key that the newest "+
			"version of its operation gives it")
	}
}

// checkResubmittedKey checks that a resubmission cannot repeat an action for which another effect
// has been admitted or approved since.
func (a *Audit) checkResubmittedKey(e *effectRecord) {
	_, retaken := a.businessKeyStatus(e)
	a.check(ruleUnique, !retaken, DuplicateBusinessKey, "the effect was resubmitted even though another effect had regained "+
		"the business key as a result of new evidence")
	a.checkCurrentKey(e)
	a.checkNotAlreadySent(e)
	keys := a.searchedKeys(e)
	if a.head.Format < 4 || len(keys) == 0 {
		return
	}
	replaced := slices.ContainsFunc(a.rivals(e), func(r rival) bool {
		if a.head.Format < 6 {
			return e.Receipt.DurablePosition.Less(r.Admitted)
		}
		return e.Permit == nil || !e.Permit.Authorization.Lifts.OrZero().Names(r.id)
	})
	for _, other := range a.effects.inMemory { // permitted effects are never evicted
		key := other.Prepared.Binding.BusinessKey
		isApproved := other.Stage == stagePermitted && other.Permit != nil && liftsKey(other.Permit.Authorization.Lifts.OrZero())
		if isApproved && slices.Contains(keys, key) && other.qualify(key) == e.qualify(key) && a.lapseReason(other) == "" {
			replaced = replaced || a.isSameWork(e, rival{id: other.ID, key: key})
		}
	}
	a.check(ruleUnique, !replaced, DuplicateBusinessKey, "the effect was resubmitted even though a later effect with the same "+
		"business key had been admitted or approved")
}

// auditBusinessKey checks that an event is consistent with the current holders of the effect's
// business key, and then updates the set of holders. The event must already have been applied to
// the effect's record.
func (a *Audit) auditBusinessKey(ev *events.Event, e *effectRecord) {
	isNewDoubt := a.doubtOutcome(e)
	advances := ev.Type == events.TypePermitted || ev.Type == events.TypeAdmitted || ev.Type == events.TypeDispatched
	if advances {
		a.checkCurrentKey(e)
		a.checkNotAlreadySent(e)
	}
	if advances && len(a.searchedKeys(e)) > 0 {
		unapproved, retaken := a.businessKeyStatus(e)
		a.check(ruleUnique, !unapproved || ev.Type == events.TypeDispatched, DuplicateBusinessKey,
			"the effect has the same business key as another effect, and was not approved as a duplicate of that effect")
		a.check(ruleUnique, !retaken, DuplicateBusinessKey, "the business key belongs to another effect again, because new "+
			"evidence contradicted that effect's recorded outcome")
	}
	cause := a.classifyForKey(ev, e, isNewDoubt)
	if e.Prepared.Binding.BusinessKey != "" {
		a.auditTwin(ev, e)
		a.moveKey(e, cause)
	} else if e.Reopened {
		a.movePhase(e, cause)
	}
	a.moveAdoptedKeys(e, cause, isNewDoubt)
}

// loadKey returns the record of a business key, and creates it if needed. Before log format 5, it
// removes the expired holds.
func (a *Audit) loadKey(name string) *keyRecord {
	k := a.keys.get(name)
	if k == nil {
		k = &keyRecord{}
		a.keys.set(name, k)
	}
	if k.Holds == nil {
		k.Holds = map[events.EffectID]keyHold{}
	}
	if a.head.Format < 5 {
		a.dropHolds(k, a.now)
	}
	return k
}

// dropHolds removes the holds that had expired by the given time.
func (a *Audit) dropHolds(k *keyRecord, by events.Instant) {
	for id, h := range k.Holds {
		if a.holdEnd(h) <= by {
			a.dropExpired(k, id)
		}
	}
}

func (a *Audit) dropExpired(k *keyRecord, id events.EffectID) {
	if h := k.Holds[id]; k.LastLapsed == nil || a.holdEnd(*k.LastLapsed) < a.holdEnd(h) {
		k.LastLapsed = &h
	}
	delete(k.Holds, id)
}

// pruneHolds removes expired holds before e's hold is updated. Those of other effects go only when e
// first takes the key. The last to expire stays even then, because the clock may be wrong.
func (a *Audit) pruneHolds(k *keyRecord, e *effectRecord) {
	own, isHolder := k.Holds[e.ID]
	if a.holdEnd(own) <= a.now {
		a.dropExpired(k, e.ID)
	}
	if isHolder || e.Settled != nil {
		return
	}
	var last events.Instant
	for _, h := range k.Holds {
		if end := a.holdEnd(h); end <= a.now {
			last = max(last, end)
		}
	}
	a.dropHolds(k, last-1)
}

// isOvertaken reports whether another effect's hold on e's business key has expired while e waited.
// Since log format 5, that can make e a duplicate.
func (a *Audit) isOvertaken(e *effectRecord) bool {
	if a.head.Format < 5 || e.Admitted || e.Prepared.Binding.BusinessKey == "" {
		return false
	}
	k := a.loadKey(e.qualifiedBusinessKey())
	a.keys.markChanged(e.qualifiedBusinessKey(), k)
	for _, h := range k.Holds {
		if a.holdEnd(h) <= a.now && e.Since < a.holdEnd(h) {
			return true
		}
	}
	return k.LastLapsed != nil && e.Since < a.holdEnd(*k.LastLapsed)
}

// updateBusinessKeyHold acquires or releases the effect's business key, following the rules in
// section 7 of the specification. If `retakes` is set, the current event takes the key back from the
// effects that were prepared before it.
func (a *Audit) updateBusinessKeyHold(e *effectRecord, retakes bool) {
	name := e.qualifiedBusinessKey()
	k := a.loadKey(name)
	a.pruneHolds(k, e)
	if e.Stage < stageAdmitted {
		k.Taken = a.at
	}
	h := a.newHold(e)
	h.Contradicted = k.Holds[e.ID].Contradicted
	if retakes {
		h.Contradicted = a.at
	}
	k.Holds[e.ID] = h
	if e.Key == keyReleased {
		delete(k.Holds, e.ID)
	}
	a.keys.markChanged(name, k)
}

// newHold returns a hold of e that begins now. It lapses only after a final success.
func (a *Audit) newHold(e *effectRecord) keyHold {
	h := keyHold{Admitted: e.Receipt.DurablePosition}
	outcome, _ := e.finalOutcome()
	hasSucceeded := outcome == events.OutcomeSucceeded || e.LateSuccess
	if within := a.businessKeySpec(e).Within; within > 0 && outcome != events.OutcomeUnknown && !e.hasRunningJob() && hasSucceeded {
		h.Until = a.now.Add(within)
		if a.head.Format >= 5 {
			h.Since = a.now
		}
	}
	return h
}

// finalOutcome returns the effect's final outcome and reports whether its cost was zero. For an
// accepted job, the final outcome is the outcome of the job. The outcome is unknown until the
// effect has been settled and any such job has completed.
func (e *effectRecord) finalOutcome() (outcome events.Outcome, free bool) {
	switch {
	case e.Completed != nil:
		return e.Completed.Outcome, e.Completed.ZeroCost
	case e.Settled == nil || e.isAccepted():
		return events.OutcomeUnknown, false
	}
	free = !e.Settled.CostInvalid
	for _, amount := range e.Settled.Cost {
		free = free && amount == 0
	}
	return e.Settled.Outcome, free
}

// checkPermitOverrides checks that a permit overrides exactly the limits and business keys that are
// listed in the approver's signed statement.
func (a *Audit) checkPermitOverrides(p *events.Permit) {
	var signed policy.Statement
	if p.Statement != "" {
		// Ignore the error, because an invalid statement is reported by the signature check.
		signed, _ = policy.ParseStatement(p.Statement)
	}
	if p.Authorization.Lifts != nil || signed.Lifts != nil {
		a.check(ruleDigests, p.Authorization.Kind == events.AuthorizationApproval && reflect.DeepEqual(p.Authorization.Lifts.OrZero(), signed.Lifts.OrZero()),
			SignatureInvalid, "the permit and the approver's signed statement override different limits or duplicate checks")
	}
}
