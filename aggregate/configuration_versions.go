package aggregate

import (
	"fmt"
	"slices"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file decides what a new version of an operation means for the earlier ones and their effects
// (invariants A39 and A40).

// TakesNewSteps reports whether the version is neither retired nor closed.
func (o *Operation) TakesNewSteps() bool { return !o.Retired && o.ClosedAt == 0 }

// withClosings returns the rules after a registration or a retirement. The newest unretired version that can close
// others decides which are closed, so the order of the registrations does not matter.
func (r *rules) withClosings(name events.OperationName, at events.Instant) *rules {
	var closer *operation.Contract
	for _, o := range r.versions[name] {
		if !o.Retired && o.Contract.CanClose() {
			closer = o.Contract
		}
	}
	for _, o := range r.versions[name] {
		switch isClosed := closer != nil && closer.Closes(o.Contract.Version); {
		case isClosed && o.ClosedAt == 0:
			r = r.withVersion(name, o.Contract.Version, func(o *Operation) { o.ClosedAt = at })
		case !isClosed && o.ClosedAt != 0:
			r = r.withVersion(name, o.Contract.Version, func(o *Operation) { o.ClosedAt = 0 })
		}
	}
	return r
}

// checkOpen refuses a new step or a changed payload for a closed version, unless it was queued before the closing.
func (c Prepare) checkOpen(s *State, o *Operation) *wire.Error {
	if !c.isClosedOut(o) || c.Queued != 0 && c.Queued < o.ClosedAt {
		return nil
	}
	newest := s.Operation(o.Contract.Name, 0).Contract.Version
	return wire.FieldError(wire.OperationRetired, "version", fmt.Sprintf("a later version has closed version %d of this operation to new steps and "+
		"changed payloads; name version %d or no version, or have the owner list version %[1]d in \"also_accept\" of a new version", o.Contract.Version, newest))
}

// isClosedOut reports whether o is closed, and c neither retries nor replaces an attempt with the same payload and version.
func (c Prepare) isClosedOut(o *Operation) bool {
	if o.ClosedAt == 0 || c.previous != nil {
		return false
	}
	if c.replaced == nil {
		return true
	}
	b := &c.replaced.Prepared.Binding
	return b.OperationDigest != o.Contract.Digest || !slices.Contains(c.payloadDigests(), b.PayloadSHA256)
}

// MissingSafeguards names the safeguards of the newest version that a new step avoids by naming o.
func (s *State) MissingSafeguards(o *Operation) []string {
	if !o.TakesNewSteps() {
		return nil
	}
	return s.Operation(o.Contract.Name, 0).Contract.SafeguardsMissingFrom(o.Contract)
}

// NeedsUniqueSince reports whether the unregistered version c adds or changes the business key, and does not accept that
// earlier effects lack it. The key is compared with that of the version in force, and of the retired ones above it.
func (s *State) NeedsUniqueSince(c *operation.Contract) bool {
	if c.Unique == nil || c.Unique.Since == c.Version || s.Operation(c.Name, c.Version) != nil {
		return false
	}
	for _, o := range slices.Backward(s.rules.versions[c.Name]) {
		if u := o.Contract.Unique; u == nil || u.Key != c.Unique.Key {
			return true
		}
		if !o.Retired {
			break
		}
	}
	return false
}

// CheckNewKey refuses a version for which [State.NeedsUniqueSince] is true, if earlier effects may have happened. Only
// then does it scan all records, so call it outside the writer first.
func (s *State) CheckNewKey(c *operation.Contract) *wire.Error {
	if !s.NeedsUniqueSince(c) {
		return nil
	}
	n := s.countPossibleActions(c.Name)
	earlier := fmt.Sprintf("%d earlier effects of %s", n, c.Name)
	if n == 1 {
		earlier = "1 earlier effect of " + string(c.Name)
	}
	switch {
	case s.head.Gap != nil:
		earlier += ", and any in the part of the history that is missing,"
	case n == 0:
		return nil
	}
	next := "write"
	if s.Format() < formatWithClosedVersions {
		next = "run effectd ledger upgrade, and write"
	}
	return wire.FieldError(wire.InvalidRequest, "unique.key", fmt.Sprintf("version %d adds or changes the business key, but %s may have happened "+
		"without it, so a new step could repeat such an action; once no producer can request them again, %s \"since: %[1]d\" under \"unique\" (unique.since)",
		c.Version, earlier, next))
}

// wasRevokedWithoutKey reports whether a collected attempt was revoked, but could reserve no key.
func (s *State) wasRevokedWithoutKey(c *Causal) bool {
	n := findRecord(s, s.notDone, KindNotDone, string(c.EffectID))
	return c.RevokedWithoutKey || n != nil && n.Revoked && (s.Format() < formatWithReservedKeys || len(s.RevocationKeys(c)) == 0)
}

// countPossibleActions counts the live and collected effects of an operation whose action may stand. A revocation
// stands for work that was done by hand if it has reserved a key, or could not reserve one.
func (s *State) countPossibleActions(name events.OperationName) (n int) {
	s.EachEffect(func(e *Effect) bool {
		cameToNothing := e.Settled != nil && (e.isUndone() || e.provablyDidNothing())
		mayStand := e.MayHaveBeenSent() && !cameToNothing ||
			e.isRevoked() && (s.Format() < formatWithReservedKeys || len(s.revocationKeysOf(e)) == 0)
		if e.Operation() == name && (len(e.ReservedKeys) > 0 || mayStand && !s.isReadOnly(e)) {
			n++
		}
		return true
	})
	// An effect that was collected in an early format has lost the name of its operation.
	mayBeNameless := slices.ContainsFunc(s.rules.versions[name], func(o *Operation) bool { return o.Contract.Format < formatWithRetainedDisputes })
	for _, c := range scanMergedRecords(s, s.causal, KindCausal, "") {
		isOwn := c.Operation == name || c.Operation == "" && mayBeNameless
		isReserved := func(key string) bool {
			return findRecord(s, s.keys, KindBusinessKey, keyRecordID(c.Tenant, name, key)).reservationOf(c.EffectID) != nil
		}
		if c.Collected && isOwn && (!s.hasCollectedComeToNothing(step{c}) || s.wasRevokedWithoutKey(c) || slices.ContainsFunc(s.RevocationKeys(c), isReserved)) {
			n++
		}
	}
	return n
}
