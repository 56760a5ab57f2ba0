package aggregate

import (
	"cmp"
	"strconv"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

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
	if s.Format() < 6 || p == nil {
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
	if s.Format() < 6 || isDamaged || was.State != wire.StateDispatched || e.isSettledAsRetryable() {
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
