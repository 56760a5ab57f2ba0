package worldsim

import (
	"slices"
	"time"

	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file holds the actions of the approvers.

// A signature is an approval that the ledger accepted.
type signature struct {
	by      *person
	passkey *rehearsal.Device // nil if the person's key was used
	lifts   events.Lifts      // as the statement showed them
	groups  []string          // the signer's groups when the request left
}

func (s signature) isValid() bool {
	return !s.by.isGone && (s.passkey == nil || s.passkey == s.by.passkey)
}

func (s signature) names(e *effect) bool {
	return slices.Contains(s.lifts.Holders, e.id) || s.lifts.DuplicateOf == e.id
}

// review reads the statements of all pending effects first and signs them afterward, so a statement
// can be outdated by the time that it arrives.
func (w *world) review() {
	p, state := w.anyone(events.RoleApprover), w.node.ledger.State()
	var delay time.Duration
	if w.chance(0.3) {
		delay = w.upTo(4 * time.Second)
	} else if w.traits.hasLongWaits && w.chance(0.3) {
		delay = w.upTo(longWait)
	}
	for _, e := range filter(w.effects, w.isIn(wire.StatePrepared)) {
		pending := state.Pending(p.caller(), state.Effect(e.id), events.InstantOf(w.now()))
		switch {
		case pending == nil || pending.Signed || w.chance(0.15):
		case w.chance(0.08):
			w.after(delay, func() { w.decide(p, e, wire.PermitDeny, pending.DenyStatement) })
		default:
			w.after(delay, func() { w.decide(p, e, wire.PermitApprove, pending.Statement) })
		}
	}
}

// reviewCarefully lets every approver sign everything that is pending, and deny the duplicates.
func (w *world) reviewCarefully() {
	for _, e := range filter(w.effects, w.isIn(wire.StatePrepared)) {
		for _, p := range w.staff(events.RoleApprover) {
			state := w.node.ledger.State()
			switch pending := state.Pending(p.caller(), state.Effect(e.id), events.InstantOf(w.now())); {
			case pending == nil || pending.Signed:
			case pending.Duplicate != nil:
				w.decide(p, e, wire.PermitDeny, pending.DenyStatement)
			default:
				w.decide(p, e, wire.PermitApprove, pending.Statement)
			}
		}
	}
}

func (w *world) decide(p *person, e *effect, verb wire.Verb, text string) {
	if p.isGone {
		return
	}
	statement := must(policy.ParseStatement(text))
	r := wire.ApprovalRequest{EffectID: e.id, Statement: text}
	if p.passkey != nil {
		statement.Nonce = rehearsal.StatementNonce(text)
		r.Statement = statement.Text()
		r.WebAuthn = p.passkey.Sign(r.Statement)
	} else {
		r.Signature, r.PublicKey = p.sign(text), p.key.public
	}
	w.tell("%s sends %s for %v, lifting %s", p.name, verb, e, events.CanonicalOf(statement.Lifts.OrZero()))
	reply, refusal := w.request(p, verb, r)
	switch {
	case refusal != nil || reply.(*wire.Effect).Repeat:
	case verb == wire.PermitDeny:
		e.step.isStopped = true
	default:
		e.signatures = append(slices.DeleteFunc(e.signatures, func(s signature) bool { return s.by == p }),
			signature{by: p, passkey: p.passkey, lifts: statement.Lifts.OrZero()})
	}
}

func (w *world) isPending(e *effect) bool {
	v := w.view(e)
	return v != nil && v.State == wire.StatePrepared
}

// waitingTwins returns the other effects with e's business key and amount that wait for approval.
func (w *world) waitingTwins(e *effect) []*effect {
	return filter(w.effects, func(other *effect) bool {
		return other != e && other.step.invoice == e.step.invoice && other.amount == e.amount && other.hasKey && w.isPending(other)
	})
}

// checkTwins checks that a new effect does not wait for approval beside an equal one (invariant
// X14).
func (w *world) checkTwins(e *effect) {
	if u := w.termsOf(e).unique; !u.isDeclared || u.isApprovable {
		return
	}
	if twins := w.waitingTwins(e); len(twins) > 0 && w.isPending(e) {
		w.violate("X14", "%v waits for approval beside %v, want it refused as a duplicate", e, twins)
	}
}
