package rehearsal

import (
	"fmt"
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file has the walker's moves that need log format 7.

// steering returns a random command that corrects, reissues or closes a step, whatever its state.
func (w *Walker) steering() aggregate.Command {
	switch w.Pick(16) {
	case 0, 1, 2, 3:
		return w.correcting()
	case 4, 5, 6, 7, 8:
		return w.reissuing()
	case 9:
		return w.revoking()
	case 10:
		id := w.pickEffect(wire.StateSettled, wire.StateRefused)
		return aggregate.Withdraw{Caller: w.pickOwner(id), EffectID: id, Reason: "paid in another way"}
	case 11:
		id := w.pickEffect(wire.StateUnknown)
		if e := w.State.Effect(id); e != nil && e.Acknowledged == nil {
			return aggregate.Acknowledge{Caller: w.pickOperator(), EffectID: id, Reason: "accepted"}
		}
		return aggregate.Dismiss{Caller: w.pickOperator(), EffectID: id, Reason: "the difference is small"}
	case 12:
		return w.Correct(Operator, w.pickEnded(func(v *wire.Effect) bool { return v.Fate == wire.FateDone }), events.Amounts{"usd_cents": 0}, true)
	case 13:
		return aggregate.RegisterOperation{Contract: persistentCharge(4 + w.Pick(2))}
	}
	return w.toggleToken()
}

// persistentCharge is like [RetryingCharge], but the ledger makes the retries.
func persistentCharge(version int) *operation.Contract {
	return Contract(strings.Replace(retryingChargeText(version), "timeout: 2s\n", "timeout: 2s\nkeep_trying: true\n", 1))
}

// correcting returns a direct or queued correction, which often names the step's first attempt.
func (w *Walker) correcting() aggregate.Command {
	e := w.State.Effect(w.pickEffect([]wire.State{wire.StateAdmitted, wire.StateDispatched, wire.StateUnknown, wire.StateSettled}[w.Pick(4)]))
	if e == nil {
		return w.randomPrepare()
	}
	cmd := w.withOtherAmount(e)
	if w.Pick(2) == 0 {
		cmd.Replaces = e.FirstID()
	}
	since := w.At.Add(-time.Duration(w.Pick(20)) * time.Millisecond)
	switch w.Pick(5) {
	case 0:
		cmd.ReceivedAt = since
	case 1, 2:
		cmd.Queued = w.State.Head().Clock.WallTime(since)
	}
	w.requests = append(w.requests, cmd) // a queued one is then decided in its turn
	if cmd.Queued != 0 && w.Pick(2) == 0 {
		return aggregate.Supersede{Prepare: cmd}
	}
	return cmd
}

// reissuing returns an operator's reissue, sometimes into another task or from an outdated list.
func (w *Walker) reissuing() aggregate.Command {
	id := w.pickEnded(func(v *wire.Effect) bool { return v.Verdict.Remedy(wire.EffectRetry, true) != nil })
	if w.Pick(3) == 0 {
		id = w.pickEffect(wire.StatePrepared, wire.StatePermitted, wire.StateAdmitted)
	}
	cmd := aggregate.RetryByOperator{Caller: w.pickOperator(), EffectID: id, Replace: true}
	if w.Pick(3) == 0 {
		cmd.TaskID = w.pickTaskID()
	}
	if w.Pick(6) == 0 {
		cmd.UnchangedSince = events.Position{Seq: uint64(1 + w.Pick(len(w.Entries)))}
	}
	return cmd
}

// revoking returns the revocation of any attempt, which may have been collected.
func (w *Walker) revoking() aggregate.Command {
	cmd := aggregate.Revoke{Caller: w.pickOperator(), EffectID: w.pickEffect(), Reason: "paid by hand"}
	cmd.ReleaseKey = w.State.Format() >= 9 && w.Pick(3) == 0
	if len(w.requests) == 0 || w.Pick(2) == 0 {
		return cmd
	}
	r := w.requests[w.Pick(len(w.requests))]
	if first := w.State.Causal(r.Tenant, *r.Request.RunID, *r.Request.CausalID); first != nil {
		cmd.EffectID, cmd.RunID, cmd.CausalID = first.EffectID, first.RunID, first.CausalID
	}
	return cmd
}

// toggleToken gives the producer a new bearer token, or removes the one that it has.
func (w *Walker) toggleToken() aggregate.Command {
	if _, exists := w.State.Token(w.token); exists {
		return aggregate.RemoveToken{User: Producer.Actor(), ID: w.token}
	}
	cmd := w.AddToken(Producer, fmt.Sprint("secret-", len(w.Entries)))
	if w.State.Format() >= 9 && w.Pick(2) == 0 {
		cmd.Token.ExpiresAt = w.State.Head().Clock.WallTime(w.At).Add(time.Duration(1+w.Pick(180)) * time.Second)
	}
	w.token = cmd.Token.ID
	return cmd
}
