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

// An operation is considered to be failing after failureThreshold consecutive sends have failed. It
// stays in that state until a send succeeds, or until nothing has been sent for failureTTL.
const (
	failureThreshold = 3
	failureTTL       = time.Hour
	maxFailureDetail = 200 // bytes
)

// trackFailure updates [Head.Failing] with the result of a send.
func (h *Head) trackFailure(was *Effect, ev *events.Event, reason events.Reason, proof *events.Evidence) {
	proof = cmp.Or(proof, &events.Evidence{})
	switch {
	case was.State != wire.StateDispatched && reason != events.ReasonUnsendable:
		// The event is not the result of a send.
		return
	case reason == events.ReasonDispatcherLost, reason == events.ReasonShutdown, reason == events.ReasonHistoryMissing:
		// The failure was not caused by the service.
		return
	}
	before, known := h.Failing[ev.Operation]
	// A response that does not match any of the contract's rules, such as "no such file", still
	// counts as expected if it settled the effect. This can happen only for a read-only operation.
	isExpected := reason == events.ReasonClassified || reason == events.ReasonUnclassified && ev.Type == events.TypeSettled
	works := isExpected && !isServiceFailure(proof.Status)
	if works && !known {
		return
	}
	h.Failing = maps.Clone(h.Failing) // the map is shared with other branches
	if works {
		delete(h.Failing, ev.Operation)
		return
	}
	if !known || ev.Time.Sub(before.Last) > failureTTL {
		before = Failing{Since: ev.Time}
	}
	if h.Failing == nil {
		h.Failing = map[events.OperationName]Failing{}
	}
	detail := cmp.Or(proof.Detail, string(reason))
	// Truncate the detail, because the head is stored with every entry.
	detail = strings.ToValidUTF8(detail[:min(len(detail), maxFailureDetail)], "")
	h.Failing[ev.Operation] = Failing{Sends: before.Sends + 1, Since: before.Since, Last: ev.Time, Status: proof.Status, Detail: detail}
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
