package ledger

import (
	"slices"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
)

// This file fuses the claim of a call with its admission, which saves the call one entry (invariant W15).
//
// A call that is claimed and never granted becomes unknown, whereas one that is only admitted can be repeated
// at any time. So the writer fuses them only while nothing suggests that the grant will fail.

// A fusedCall is the request of `effect.begin`, with the claim that may follow its admission.
type fusedCall struct {
	aggregate.Prepare
	claim aggregate.ClaimEffect // without the effect and its deadline
	// canGrantAfter reports whether a claim in the entry after the given one could be granted. It must not block.
	canGrantAfter func(seq uint64) bool
}

// fuseClaim claims the first attempt that the decision o has admitted, if it may. Otherwise, and if the claim
// is refused, the dispatcher claims the call as usual.
//
// It leaves o.Claimed unset, because only the dispatcher grants a call.
func (l *Ledger) fuseClaim(b *batch, call fusedCall, o *Outcome) {
	isAdmission := func(ev events.Event) bool { return ev.Type == events.TypeAdmitted }
	if !b.isPrompt || !o.isPlainlyAccepted() || !slices.ContainsFunc(o.Events, isAdmission) {
		return
	}
	e := b.branch.Effect(o.EffectID)
	if e == nil || e.Prepared.Binding.Retry != nil {
		return
	}
	if !l.canFitInBatch(b, call.claim) || !call.canGrantAfter(b.base.Seq()) {
		return
	}
	timeout := b.branch.Operation(e.Operation(), e.Prepared.Binding.OperationVersion).Contract.Timeout
	call.claim.EffectID, call.claim.IntentSHA256, call.claim.DeadlineMS = e.ID, e.IntentSHA256(), timeout.Milliseconds()
	claimed := l.decideOne(b, call.claim)
	o.Events = slices.Concat(o.Events, claimed.Events)
	if claimed.Claimed {
		o.Repeat = false
		b.fusedTimeouts = append(b.fusedTimeouts, timeout)
	}
}

// isTooLateForClaims reports whether less than half of a fused claim's timeout remains (invariant W8).
func (b *batch) isTooLateForClaims(now events.Instant) bool {
	return slices.ContainsFunc(b.fusedTimeouts, func(timeout time.Duration) bool { return now.Sub(b.at) > timeout/2 })
}
