package client

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// Result is how a step stands, as the ledger says: [Settled], [Waiting], [Unknown],
// [Refused] or [Underway]. There are no others. String says it in words.
//
//sumtype:decl
type Result interface {
	fmt.Stringer
	// Snapshot is the effect as the ledger last answered; nil if none came to be.
	Snapshot() *wire.Effect

	isResult()
}

type (
	// Settled: the outcome is proven, and stays. Outcome is "succeeded", "failed" (the service
	// decided against it), "partial" or "no_effect" (nothing was done; if Retryable is set, submit
	// the same step with [Request.Retry] to try again). Cost is what was charged to the task, by unit; ProviderRef is what
	// the service calls it; Evidence says what proved it. A success whose Means is "accepted" is a
	// job that the service has taken, not yet done.
	Settled struct{ wire.Effect }

	// Waiting: a person has to approve it first. Nothing was sent. Once it is approved it goes on by
	// itself: [Client.Wait] waits for that, and so does the same [Client.Do]. To ask for it in
	// another way, under another step, would be a second effect beside it.
	Waiting struct {
		wire.Effect
		Who   string    // may approve it, in words
		Until time.Time // when it ends without an approval
	}

	// Unknown: it was possibly done, and nothing proves it. Its budget is held, and nothing is sent
	// again until an operator finds out. Never do it in another way, nor under another step: it
	// could happen twice. The field Unknown says why, and since when.
	Unknown struct{ wire.Effect }

	// Underway: the context ended while it was on its way. The same [Client.Do], or
	// [Client.Wait], goes on waiting; neither does it twice.
	Underway struct{ wire.Effect }

	// Refused: the ledger did not take what was asked for, and this call has done nothing. Where an
	// earlier request under the same names may have, Next says so.
	Refused struct {
		Code    wire.Code // such as "budget_exceeded"; empty if the ledger does not keep it any more
		Field   string    // of the request, as the wire names it: "payload.amount", "causal_id" for the step
		Message string
		Next    string // what to do now, in words
		// Again: the same run and step may be used again, for the same request later or for a
		// corrected one. Otherwise they are used up, and Next says what to look at first.
		Again  bool
		Effect *wire.Effect // nil if none came to be
	}
)

func (Settled) isResult()  {}
func (Waiting) isResult()  {}
func (Unknown) isResult()  {}
func (Underway) isResult() {}
func (Refused) isResult()  {}

// Snapshot implements [Result].
func (r Settled) Snapshot() *wire.Effect { return &r.Effect }

// Snapshot implements [Result].
func (r Waiting) Snapshot() *wire.Effect { return &r.Effect }

// Snapshot implements [Result].
func (r Unknown) Snapshot() *wire.Effect { return &r.Effect }

// Snapshot implements [Result].
func (r Underway) Snapshot() *wire.Effect { return &r.Effect }

// Snapshot implements [Result].
func (r Refused) Snapshot() *wire.Effect { return r.Effect }

func (r Settled) String() string {
	text := string(r.Outcome)
	if r.Means == events.MeansAccepted {
		text += " (accepted, not yet done)"
	}
	if r.ProviderRef != "" {
		text += ", reference " + r.ProviderRef
	}
	for i, unit := range slices.Sorted(maps.Keys(r.Cost)) {
		if i == 0 {
			text += ", cost"
		}
		text += fmt.Sprintf(" %s=%d", unit, r.Cost[unit])
	}
	return text
}

func (r Waiting) String() string {
	return fmt.Sprintf("waits for approval by %s, until %s", r.Who, r.Until.Format(time.RFC3339))
}

func (r Unknown) String() string {
	why := ""
	if r.Effect.Unknown != nil {
		why = " (" + string(r.Effect.Unknown.Reason) + ")"
	}
	return "unknown" + why + ": it was possibly done, and must not be done in another way"
}

func (r Underway) String() string { return "underway: " + string(r.State) }

func (r Refused) String() string {
	parts := []string{"refused"}
	for _, part := range []string{string(r.Code), r.Field, r.Message} {
		if part != "" {
			parts = append(parts, part)
		}
	}
	return strings.Join(parts, ": ")
}

// resultOf says how an effect stands.
func resultOf(e *wire.Effect) Result {
	switch e.State {
	case wire.StateSettled:
		return Settled{*e}
	case wire.StateUnknown:
		return Unknown{*e}
	case wire.StateRefused:
		return refused(refusalOf(e))
	case wire.StatePrepared:
		if e.Permit != nil && e.Permit.State == wire.PermitPendingState {
			return waiting(e)
		}
	case wire.StatePermitted:
		if e.AdmitError != nil {
			return refused(&wire.Error{Code: e.AdmitError.Code, Message: e.AdmitError.Message, Effect: e})
		}
	case wire.StateAdmitted, wire.StateDispatched:
	}
	return Underway{*e}
}

// refusalOf is why an effect was refused. Of one that was collected since, the ledger keeps no
// reason.
func refusalOf(e *wire.Effect) *wire.Error {
	refusal := &wire.Error{Message: "it was refused; the ledger does not keep the reason any more"}
	if e.Reason != "" {
		refusal = wire.RefusalError(e.Reason)
	}
	refusal.Effect = e
	return refusal
}

func waiting(e *wire.Effect) Waiting {
	return Waiting{Effect: *e, Who: approvers(e), Until: e.ExpiresAt.Time()}
}

// approvers says who may approve an effect. A ledger of an earlier version names nobody.
func approvers(e *wire.Effect) string {
	if e.Permit != nil && e.Permit.Approvers != nil {
		names := make([]string, len(*e.Permit.Approvers))
		for i, a := range *e.Permit.Approvers {
			names[i] = string(a)
		}
		return strings.Join(names, " or ")
	}
	who := "an approver"
	if e.Tenant != "" {
		who += " of the tenant " + string(e.Tenant)
	}
	return who + " who has not asked for it"
}
