package aggregate

import "github.com/effectd/effectd/events"

// markUnknown records that a send has no proven outcome. The effect keeps its reservation (invariant
// A6). An automatic pause is in the same entry, so that no effect can be claimed between the two events.
func (t *draft) markUnknown(e *Effect, d events.Unknown) {
	t.emitEffectEvent(e, events.SystemActor, d)
	t.pauseAfterUnknown(e)
}

// markLost marks an effect as unknown because its dispatcher will not report a result in time.
func (t *draft) markLost(e *Effect) {
	if e.IsCall() {
		t.markUnreported(e)
		return
	}
	ended := t.s.hasIncarnationEnded(e.Claim.Dispatcher)
	detail := "the dispatcher did not report a result before the deadline"
	if ended {
		detail = "the process that claimed the effect has exited"
	}
	evidence := events.Evidence{Source: "ledger", At: t.in.At, Detail: detail}
	if t.s.isReadOnly(e) {
		t.settleReadOnly(e, events.ReasonDispatcherLost, evidence, false)
		return
	}
	t.markUnknown(e, events.Unknown{Reason: events.ReasonDispatcherLost, SendEnded: ended, Evidence: &evidence})
}
