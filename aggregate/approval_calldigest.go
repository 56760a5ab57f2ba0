package aggregate

import (
	"bytes"
	"encoding/json/v2"
	"slices"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file chooses the `arguments_sha256` that the log records for a guarded call. A guard sends a
// plain SHA-256, with which a reader of the log could test guesses of a password. A protected call is
// therefore logged with a digest under the payload key.
//
// The same calls must have equal digests in the log, because the fold and the views have no key. So a
// call that repeats an open or lost one takes that call's digest, which may be plain or under a former
// key. The log learns nothing new from it.
//
// Replay: Apply reaches none of this file. aggregate/audit cannot recompute a keyed digest.

// CallDigestIn returns the digest of the arguments in the canonical payload or exposed fields of a
// guarded call, or "".
func CallDigestIn(fields events.Raw) events.Digest {
	_, rest, _ := bytes.Cut(fields, []byte(argumentsMember))
	digest, _, _ := bytes.Cut(rest, []byte(`"`))
	return events.Digest(digest)
}

// WithCallDigest returns the payload of a guarded call with another digest, unless that is empty.
func WithCallDigest(payload operation.Payload, digest events.Digest) operation.Payload {
	own := CallDigestIn(payload.Raw())
	changed, err := operation.ParsePayload(bytes.Replace(payload.Raw(), []byte(argumentsMember+own), []byte(argumentsMember+digest), 1))
	if digest == "" || digest == own || err != nil {
		return payload
	}
	return changed
}

// withLoggedCallDigest returns c with the digest that the log records for its arguments. It may set
// [Decision.Seal] instead. Other requests than guarded calls stay as they are.
func (c Prepare) withLoggedCallDigest(tx *draft) Prepare {
	s := tx.s
	op := s.Operation(c.Request.Operation, c.Request.Version)
	if op == nil || !op.Contract.Guarded || s.Format() < formatWithKeyedCalls || !slices.ContainsFunc(s.Operations(), protectsCalls) {
		return c
	}
	tx.d.Seal = c.Sealing.PayloadSHA256 == ""
	if len(c.Sealing.Calls) == 0 {
		return c
	}
	digest := c.findRepeatedDigest(s, op.Contract, tx.in.At)
	if digest == "" && protectsCalls(op) {
		digest = c.Sealing.Calls[0]
	}
	// The request's own digests stay, so that its repeat matches. So does the sealed payload.
	c.Payload = WithCallDigest(c.Payload, digest)
	c.Request.Payload, c.evaluation = c.Payload.Raw(), nil
	return c
}

func protectsCalls(o *Operation) bool {
	return o.Contract.Guarded && o.Contract.Payload == operation.PayloadProtected
}

// findRepeatedDigest returns the logged digest of an open or lost call that c repeats, or "".
func (c Prepare) findRepeatedDigest(s *State, contract *operation.Contract, at events.Instant) events.Digest {
	resource, _ := contract.ResourceOfStep(c.Payload, *c.Request.CausalID) // an error refuses the request later
	e := &Effect{Tenant: c.Tenant, Principal: c.Principal, Prepared: &events.Prepared{Payload: c.Request.Payload, Binding: events.Binding{Resource: resource}}}
	isSame := func(x *Effect) bool {
		logged := CallDigestIn(loggedFields(x))
		return logged == CallDigestIn(c.Request.Payload) || slices.Contains(c.Sealing.Calls, logged)
	}
	if open := s.openCalls(e, at, isSame); len(open) > 0 {
		return CallDigestIn(loggedFields(s.Effect(open[0])))
	}
	if x := s.markedCall(e); x != nil && isSame(x) {
		return CallDigestIn(loggedFields(x))
	}
	return ""
}

// checkRepeatedCall refuses the call of another session that repeats the latest attempt of its step, if that has a keyed
// digest. After a mismatch, a guard of 0.10.0 would compare the digests, and tell the agent of other arguments.
func (c Prepare) checkRepeatedCall(s *State, attempts step) *wire.Error {
	e := s.Effect(attempts.latest().EffectID)
	if e == nil || len(c.Sealing.Calls) == 0 || !s.isGuarded(e) {
		return nil
	}
	var call wire.GuardedCall
	_ = json.Unmarshal(c.Request.Payload, &call) // another payload leaves the members empty
	earlier := guardedCallOf(e)
	isSameTool := call.Server == earlier.Server && call.Tool == earlier.Tool
	isSamePlace := call.Directory == earlier.Directory && call.URL == earlier.URL && slices.Equal(call.Roots, earlier.Roots)
	if !isSameTool || !isSamePlace || !slices.Contains(c.Sealing.Calls, earlier.ArgumentsSHA256) {
		return nil
	}
	return wire.FieldError(wire.DuplicateEffect, "causal_id", "this step belongs to an earlier call with the same tool and arguments, the effect "+
		string(e.ID)+", and a new step could repeat its action; to learn its outcome, restart the MCP client with the current effectd")
}
