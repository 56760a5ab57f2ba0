package audit

import (
	"bytes"
	"slices"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
)

// This file checks the rules between the versions of an operation, which begin with log format 9.

// noteClosings records which versions are closed after a registration or a retirement.
func (r *rules) noteClosings(name events.OperationName, at events.Instant) {
	var closer *contract
	for _, v := range r.versions[name] {
		c := r.contracts[contractVersion{name, v.Version}]
		if c != nil && !c.retired && c.Format >= 9 && (closer == nil || c.Version > closer.Version) {
			closer = c
		}
	}
	for _, v := range r.versions[name] {
		switch c := r.contracts[contractVersion{name, v.Version}]; {
		case c == nil:
		case closer == nil || !closer.Closes(c.Version):
			c.closedAt = 0
		case c.closedAt == 0:
			c.closedAt = at
		}
	}
}

// checkOpenVersion checks that a closed version gets only the payload that its step already had under it, or a request
// that was queued before the closing. `previous` is nil for a new step.
func (a *Audit) checkOpenVersion(e, previous *effectRecord) {
	p := &e.Prepared
	if p.QueuedAt != 0 {
		isSubmitted := p.OnPermit == events.OnPermitAdmit && p.Context.Auth.Source != events.AuthToken
		a.check(ruleLedger, a.head.Format >= 9, UnknownVersion, `"queued_at" is not allowed before log format 9`)
		a.check(ruleAuthority, isSubmitted, Unauthorized, `the effect has "queued_at", but its request cannot have come from the queue`)
	}
	c := a.rules.lookupContract(&p.Binding)
	if c == nil || c.closedAt == 0 {
		return
	}
	isUnchanged := false
	if previous != nil {
		before := &previous.Prepared
		// The digest of a protected payload changes with the ledger's key.
		mayBeRekeyed := p.PayloadRef != "" && a.rules.hasRotatedPayloadKey && bytes.Equal(p.Exposed, before.Exposed)
		isUnchanged = before.Binding.OperationDigest == c.Digest && (before.Binding.PayloadSHA256 == p.Binding.PayloadSHA256 || mayBeRekeyed)
	}
	a.check(ruleAuthority, isUnchanged || p.QueuedAt != 0 && p.QueuedAt < c.closedAt, Unauthorized,
		"a new step or a changed payload uses a version of the operation that a later one has closed")
}

// checkNewKey checks that a version accepts the earlier effects that lack its business key. It precedes the registration.
func (a *Audit) checkNewKey(c *operation.Contract) {
	if a.head.Format < 9 || c.Unique == nil || c.Unique.Since == c.Version {
		return
	}
	inForce := a.rules.newestContract(c.Name)
	isNew := slices.ContainsFunc(a.rules.versions[c.Name], func(v *operation.Contract) bool {
		hasOtherKey := v.Unique == nil || v.Unique.Key != c.Unique.Key
		return hasOtherKey && (inForce == nil || v.Version >= inForce.Version)
	})
	a.check(ruleChanges, !isNew || a.head.Actions[c.Name] <= 0 && a.head.Gaps == 0, RulesInvalid,
		`the version adds or changes the business key without "unique.since", although earlier effects may have happened`)
}

// isAction reports whether e is being sent, is unknown, or has a success that nothing has revised. The ledger also
// counts more doubtful effects.
func (a *Audit) isAction(e *effectRecord) bool {
	outcome, _ := e.finalOutcome()
	mayStand := outcome == events.OutcomeUnknown || outcome == events.OutcomeSucceeded
	return e.Claim != nil && mayStand && e.Corrections == 0 && e.ReturnedRef == "" && !a.isReadOnly(e)
}

// countAction updates [head.Actions] after an event about an effect or a reservation.
func (a *Audit) countAction(o events.OperationName, was, is bool) {
	if a.head.Actions == nil {
		a.head.Actions = map[events.OperationName]int64{}
	}
	switch {
	case is && !was:
		a.head.Actions[o]++
	case was && !is:
		a.head.Actions[o]--
	}
}
