package audit

import (
	"slices"
	"time"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
)

// These stand in for the tenant in the name of a key that the owner has recorded as already sent.
// The name of a real tenant has no spaces. If a business key is recorded for one tenant, its name follows.
const (
	sentBusinessKeys    events.Tenant = "sent business "
	sentIdempotencyKeys events.Tenant = "sent idempotency"
)

// checkAlreadySent checks the owner's list of keys, and records or removes them.
func (a *Audit) checkAlreadySent(ev *events.Event, d events.AlreadySent) {
	a.check(ruleLedger, a.head.Format >= 5, UnknownVersion, "keys cannot be recorded as already sent before log format 5")
	a.check(ruleAuthority, ev.Tenant == events.SystemTenant && ev.Actor == events.SystemActor, Unauthorized,
		"keys were recorded as already sent by an actor other than the ledger")
	if len(d.BusinessKeys) > 0 && !d.Removed {
		a.check(ruleContracts, d.Until == a.expectedLapse(ev.Operation), ContractMismatch, "the business keys do not lapse as \"within\" specifies")
	}
	record := func(name string, until events.Instant) {
		k := &keyRecord{}
		if old := a.keys.get(name); !d.Removed {
			k.Sent, k.IsReported = &keyHold{Since: a.now, Until: until}, old != nil && old.IsReported
		}
		a.keys.set(name, k)
		a.keys.markChanged(name, k)
	}
	for _, key := range d.IdempotencyKeys {
		fingerprint := operation.KeyFingerprint(key)
		a.check(ruleContracts, fingerprint != "", ContractMismatch, "an idempotency key is malformed")
		record(qualifyKey(sentIdempotencyKeys, ev.Operation, fingerprint), 0)
	}
	for _, key := range d.BusinessKeys {
		a.check(ruleContracts, operation.IsBusinessKey(key), ContractMismatch, "a business key is malformed or not normalized")
		record(qualifyKey(sentBusinessKeys+d.Tenant, ev.Operation, key), d.Until)
	}
	a.head.HasSentKeys = true
}

// expectedLapse returns the end of the longest `within` that governs a version of the operation, or
// zero if its keys never lapse.
func (a *Audit) expectedLapse(o events.OperationName) events.Instant {
	var periods []time.Duration
	for _, v := range a.rules.versions[o] {
		if u := a.rules.keyContract(&contract{Contract: v}).Unique; u != nil {
			periods = append(periods, u.Within)
		}
	}
	if len(periods) == 0 || slices.Contains(periods, 0) {
		return 0
	}
	return a.now.Add(slices.Max(periods))
}

// isAlreadySent reports whether the owner has recorded an idempotency key of e's step, or a business key
// that a version of its operation gives it, and that key had not lapsed when e was prepared.
func (a *Audit) isAlreadySent(e *effectRecord) bool {
	if !a.head.HasSentKeys {
		return false
	}
	b := &e.Prepared.Binding
	isRecorded := func(kind events.Tenant, key string) bool {
		k := a.keys.get(qualifyKey(kind, b.Operation, key))
		if k == nil || k.Sent == nil {
			return false
		}
		return e.Since < a.holdEnd(*k.Sent)
	}
	hasBusinessKey := func(key string) bool {
		return isRecorded(sentBusinessKeys, key) || isRecorded(sentBusinessKeys+e.Tenant, key)
	}
	if isRecorded(sentIdempotencyKeys, operation.KeyFingerprint(string(b.IdempotencyKey))) || hasBusinessKey(b.BusinessKey) {
		return true
	}
	for changes := 0; a.head.Format >= 6 && changes < events.MaxStepKeys; changes++ {
		key := a.stepKey(&e.Prepared.Context, e.link().FirstCausalID, changes)
		if isRecorded(sentIdempotencyKeys, operation.KeyFingerprint(string(key))) {
			return true
		}
	}
	own := a.rules.lookupContract(b)
	return own != nil && slices.ContainsFunc(a.rules.versions[b.Operation], func(v *operation.Contract) bool {
		return hasBusinessKey(v.BusinessKeyOfRepeat(own.Contract, &e.Prepared))
	})
}

// checkNotAlreadySent checks an effect that is permitted, admitted, claimed or resubmitted.
func (a *Audit) checkNotAlreadySent(e *effectRecord) {
	if a.head.HasSentKeys {
		a.check(ruleUnique, !a.isAlreadySent(e), DuplicateBusinessKey, "the owner had recorded one of the effect's keys as already sent")
	}
}
