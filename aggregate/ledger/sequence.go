package ledger

import "github.com/effectd/effectd/aggregate"

// A sequence is a command that continues with further requests of the same principal, for as long as
// each one is accepted and the entry has room (invariant W13). It is queued, decided again and failed
// as a whole, so none of its requests can overtake another.
//
// Its outcome is that of the last request that was decided. [Outcome.preceding] has the others.
type sequence struct {
	aggregate.Prepare
	rest []aggregate.Prepare
}

// splitSequence returns the first command that c stands for, and the requests that follow it.
func splitSequence(c aggregate.Command) (first aggregate.Command, rest []aggregate.Prepare) {
	switch c := c.(type) {
	case sequence:
		return c.Prepare, c.rest
	case fusedCall:
		return c.Prepare, nil
	default:
		return c, nil
	}
}

// EachDecision calls f with the command c, whose outcome is o. If c stands for several queued requests,
// it calls f for each one that was decided instead, in order.
func (o Outcome) EachDecision(c aggregate.Command, f func(aggregate.Command, Outcome)) {
	command, rest := splitSequence(c)
	for i, earlier := range o.preceding {
		earlier.State = o.State
		f(command, earlier)
		command = rest[i]
	}
	o.preceding = nil
	f(command, o)
}

// isPlainlyAccepted reports whether the request needs nothing further, not even a denial.
func (o *Outcome) isPlainlyAccepted() bool {
	return o.Refusal == nil && !o.asksForInput() && !o.Frozen
}
