package wire

// Advice tells the caller what to do next about an effect (specification section 6). The ledger
// computes it, and interfaces only put it into words.
type Advice string

// Values of [Advice].
const (
	// AdviceCheckFirst means that the caller should look at what happened. A corrected call needs a
	// new step and a new approval.
	AdviceCheckFirst Advice = "check_first"
	// AdviceAskOperator means that the action may have happened, or partly happened. The caller must
	// do nothing more about it.
	AdviceAskOperator Advice = "ask_operator"
	// AdviceAccepted means that the service accepted a job, which can still fail. The caller must not
	// repeat it.
	AdviceAccepted Advice = "accepted"
	// AdviceDone means that the action happened.
	AdviceDone Advice = "done"
	// AdviceWait means that the effect is in progress, and the caller should ask again.
	AdviceWait Advice = "wait"
	// AdviceRepeat means that the effect is permitted but not admitted. The caller should send the
	// same request again later.
	AdviceRepeat Advice = "repeat"
	// AdviceRetry means that the caller can send the same request with `retry`.
	AdviceRetry Advice = "retry"
	// AdviceStop means that the caller must not try another way.
	AdviceStop Advice = "stop"
	// AdviceNewStep means that the action provably did not happen, or failed at no cost. A corrected
	// request names the effect in `replaces` if it is replaceable, and otherwise needs a new step.
	AdviceNewStep Advice = "new_step"
)

// AllAdvice returns every value of [Advice], in order of precedence.
func AllAdvice() []Advice {
	return []Advice{AdviceCheckFirst, AdviceAskOperator, AdviceAccepted, AdviceDone, AdviceWait, AdviceRepeat, AdviceRetry, AdviceStop, AdviceNewStep}
}
