package aggregate

import (
	"cmp"
	"maps"
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// Failing describes an operation's current run of consecutive failed sends. The run ends when the
// service returns an expected response.
type Failing struct {
	Sends  int64          `json:"sends"`
	Since  events.Instant `json:"since"`
	Last   events.Instant `json:"last"`
	Status int64          `json:"status,omitzero"` // status of the last response, if any
	Detail string         `json:"detail,omitzero"` // description of the last failure
}

// A FailingShare is one tenant's part of an operation's run of failed sends.
type FailingShare struct {
	Failing
	Latest              events.EffectID  `json:"latest"`   // the effect of the last failed send
	Producer            events.Principal `json:"producer"` // the producer of that effect
	HasSeveralProducers bool             `json:"several_producers,omitzero"`
}

// An operation is considered to be failing after failureThreshold consecutive sends have failed. It
// stays in that state until a send succeeds, or until nothing has been sent for failureTTL.
const (
	failureThreshold = 3
	failureTTL       = time.Hour
	maxFailureDetail = 200 // bytes
)

// trackFailure updates [Head.Failing] and [Head.FailingShares] with the result of a send.
func (h *Head) trackFailure(was *Effect, ev *events.Event, reason events.Reason, proof *events.Evidence) {
	proof = cmp.Or(proof, &events.Evidence{})
	switch {
	case was.State != wire.StateDispatched && reason != events.ReasonUnsendable:
		// The event is not the result of a send.
		return
	case isNodeFault(reason):
		return
	}
	before, known := h.Failing[ev.Operation]
	// A response that does not match any of the contract's rules, such as "no such file", still
	// counts as expected if it settled the effect. This can happen only for a read-only operation.
	isExpected := reason == events.ReasonClassified || reason == events.ReasonUnclassified && ev.Type == events.TypeSettled
	if reason == events.ReasonReported {
		isExpected = ev.Type == events.TypeSettled
	}
	works := isExpected && !isServiceFailure(proof.Status)
	if works && !known {
		return
	}
	if works || ev.Time.Sub(before.Last) > failureTTL {
		h.forgetFailures(ev.Operation)
	}
	if works {
		return
	}
	// The maps are shared with other branches.
	h.Failing, h.FailingShares = maps.Clone(h.Failing), maps.Clone(h.FailingShares)
	if h.Failing == nil {
		h.Failing = map[events.OperationName]Failing{}
	}
	if h.FailingShares == nil {
		h.FailingShares = map[string]FailingShare{}
	}
	detail := cmp.Or(proof.Detail, string(reason))
	// Truncate the detail, because the head is stored with every entry.
	detail = strings.ToValidUTF8(detail[:min(len(detail), maxFailureDetail)], "")
	extend := func(f Failing) Failing {
		return Failing{Sends: f.Sends + 1, Since: cmp.Or(f.Since, ev.Time), Last: ev.Time, Status: proof.Status, Detail: detail}
	}
	h.Failing[ev.Operation] = extend(h.Failing[ev.Operation])
	share, hasFailed := h.FailingIn(was.Tenant, ev.Operation)
	h.FailingShares[tenantOperationKey(was.Tenant, ev.Operation)] = FailingShare{Failing: extend(share.Failing), Latest: was.ID, Producer: was.Principal,
		HasSeveralProducers: share.HasSeveralProducers || hasFailed && share.Producer != was.Principal}
}

// trackResubmission ends an operation's run of failed sends if an attempt was a resubmission that
// the service answered normally. A query proves nothing about sends, because it uses another request.
func (h *Head) trackResubmission(was *Effect, ev *events.Event, d events.ReconcileEnded) {
	_, isKnown := h.Failing[ev.Operation]
	a := was.Running()
	if isKnown && a != nil && a.AttemptID == d.AttemptID && a.Method == events.MethodResubmitSameKey &&
		d.Result == events.AttemptConclusive && d.Evidence != nil && !isServiceFailure(d.Evidence.Status) {
		h.forgetFailures(ev.Operation)
	}
}

func (h *Head) forgetFailures(name events.OperationName) {
	// The maps are shared with other branches.
	h.Failing, h.FailingShares = maps.Clone(h.Failing), maps.Clone(h.FailingShares)
	delete(h.Failing, name)
	maps.DeleteFunc(h.FailingShares, func(key string, _ FailingShare) bool { return strings.HasSuffix(key, "/"+string(name)) })
}

// isNodeFault reports whether a send ended without a result because of the node, not the service.
func isNodeFault(reason events.Reason) bool {
	return reason == events.ReasonDispatcherLost || reason == events.ReasonShutdown || reason == events.ReasonHistoryMissing
}

// isServiceFailure reports whether an HTTP status indicates a problem with the credentials or the
// service itself, rather than with the individual request.
func isServiceFailure(status int64) bool {
	return status == 401 || status == 403 || status == 407 || status == 429 || 500 <= status && status < 600
}

// FailingAt returns the operations that count as failing at the given time.
func (h Head) FailingAt(at events.Instant) map[events.OperationName]Failing {
	all := map[events.OperationName]Failing{}
	for name, f := range h.Failing {
		isLasting := f.Sends >= failureThreshold || strings.HasPrefix(f.Detail, operation.ToolChanged)
		if isLasting && at.Sub(f.Last) <= failureTTL {
			all[name] = f
		}
	}
	return all
}

// FailingIn returns a tenant's share of an operation's current run of failed sends. It returns
// false if none of those sends belongs to the tenant.
func (h Head) FailingIn(t events.Tenant, o events.OperationName) (FailingShare, bool) {
	share, ok := h.FailingShares[tenantOperationKey(t, o)]
	return share, ok
}
