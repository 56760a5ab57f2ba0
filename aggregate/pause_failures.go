package aggregate

import (
	"cmp"
	"maps"
	"strconv"
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file tracks each operation's consecutive failed sends and the progress of its backlog, for
// reports. pause_hold.go has its own count of the failures that begin a hold.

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

const (
	// A longer silence than this, beyond what the rate explains, is an outage and says nothing about the pace.
	maxPaceGap = 4 * time.Second
	// Older sends lose half their weight after paceWindow sends, plus four for each slot.
	paceWindow = 64
)

// Progress is what the log shows of an operation's sends while effects are waiting. It is used for
// reports, and decides nothing.
type Progress struct {
	// At is the time of the latest result that was not a failure. ByRoute has it for each "tenant/version".
	At      events.Instant            `json:"at"`
	ByRoute map[string]events.Instant `json:"by_route"`
	// SendMS is a moving average of the time from a claim to its result.
	SendMS int64 `json:"send_ms,omitzero"`
	// Sends is the number of effects that left a backlog in BusyMS, while Version was the newest.
	Sends   int64 `json:"sends,omitzero"`
	BusyMS  int64 `json:"busy_ms,omitzero"`
	Version int64 `json:"version,omitzero"`
}

func (e *Effect) routeKey() string {
	return string(e.Tenant) + "/" + strconv.FormatInt(e.Prepared.Binding.OperationVersion, 10)
}

// ProgressOf returns an operation's progress. The caller must not modify it.
func (s *State) ProgressOf(name events.OperationName) Progress {
	return s.head.Progress[string(name)]
}

// RouteMovedAt returns the time of the latest progress of e's tenant and operation version, or zero.
func (s *State) RouteMovedAt(e *Effect) events.Instant {
	return s.ProgressOf(e.Operation()).ByRoute[e.routeKey()]
}

// SendableFrom returns the time from which neither its own delay nor an earlier pause has held the
// admitted effect e.
func (s *State) SendableFrom(e *Effect) events.Instant {
	return max(e.Admission.Receipt.CommittedAt, s.NotBefore(e), s.head.Unpaused[string(e.Operation())])
}

// trackUnpaused records the operations whose effects a pause holds that is about to be lifted.
func (s *State) trackUnpaused(p *wire.Pause, at events.Instant) {
	if s.Format() < formatWithProgress || p == nil {
		return
	}
	s.eachCohort(func(c cohort) bool {
		t := c.traits()
		if name := string(t.Operation); s.head.Unpaused[name] != at && s.pauseOfGroup(t) == p {
			s.head.Unpaused = withEntry(s.head.Unpaused, name, at)
		}
		return true
	})
}

// trackProgress updates [Head.Progress] with a settlement. `was` and `e` are as in [State.trackHold].
func (s *State) trackProgress(was, e *Effect, at events.Instant) {
	op := s.contract(&e.Prepared.Binding)
	isDamaged := op == nil || e.Admission == nil // `verify` folds such a log too
	if s.Format() < formatWithProgress || isDamaged || was.State != wire.StateDispatched || e.isSettledAsRetryable() {
		return
	}
	if s.admitted == 0 {
		s.head.Progress, s.head.Unpaused = nil, nil
		return
	}
	p, took := s.ProgressOf(e.Operation()), at.Sub(e.Claim.At)
	newest := cmp.Or(s.Operation(e.Operation(), 0), op).Contract.Version
	switch {
	case p.Version != newest, e.Claim.At.Sub(p.At) > maxPaceGap+3*s.PacingOf(op.Contract).Rate.Interval():
		p = Progress{ByRoute: p.ByRoute, SendMS: took.Milliseconds(), Version: newest}
	case e.Claim.At.Sub(s.SendableFrom(e)) > took/2 && s.SendableFrom(e) < p.At: // it waited behind others
		p.Sends, p.BusyMS = p.Sends+1, p.BusyMS+at.Sub(p.At).Milliseconds()
	}
	if p.Sends >= paceWindow+4*int64(op.Contract.Concurrency) {
		p.Sends, p.BusyMS = p.Sends/2, p.BusyMS/2
	}
	p.SendMS = (15*p.SendMS + took.Milliseconds()) / 16
	p.At, p.ByRoute = at, withEntry(p.ByRoute, e.routeKey(), at)
	s.head.Progress = withEntry(s.head.Progress, string(e.Operation()), p)
}
