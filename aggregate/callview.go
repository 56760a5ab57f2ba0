package aggregate

import (
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file has what a view adds about a call after a restore. No decision depends on it.

// isListedCall reports whether the owner has listed the key of a call that the log does not show as done or
// underway. Its next attempt would be refused as already sent.
func (s *State) isListedCall(e *Effect, v *wire.Effect) bool {
	if !e.IsCall() || v.LatestAttempt != "" {
		return false
	}
	switch v.Advice {
	case wire.AdviceDone, wire.AdviceAccepted, wire.AdviceWait, wire.AdviceRepeat:
		return false
	}
	return s.isAlreadySent(e)
}

// withGapRemedy adds the remedy to the obstacle of a call that only a gap stops. A program sees no verdict,
// and has only this text for its error. e may be nil.
func (s *State) withGapRemedy(obstacle string, e *Effect, at events.Instant) string {
	if obstacle != olderThanGap || e == nil || !e.IsCall() || s.reissueObstacle(e, at) != "" {
		return obstacle
	}
	condition := "if it was not"
	if s.awaitsAllow(e, at) {
		condition += ", and once the owner has allowed the operation"
	}
	return obstacle + "; " + condition + ", an operator can free the key (effectd retry " + string(e.ID) + " --replace)"
}
