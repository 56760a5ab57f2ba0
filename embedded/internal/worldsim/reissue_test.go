package worldsim

import (
	"slices"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file holds the operators who request a step again or close it, and checks invariant X24.

var (
	paidByReissue     = expect("a reissued payment was charged")
	waitingReissued   = expect("a waiting payment was moved to a newer version")
	reissuedAfterGap  = expect("a step from before a gap was reissued")
	reissuedAfterDeny = expect("a step that a later policy had ended was reissued")
	staleListRefused  = expect("a retry from an outdated list was refused")
	tokenStoppedRetry = expect("the ledger's own attempt ended because its token was removed")
)

// remedy returns the remedy of e's step with the given verb, if it can be followed at once.
func (w *world) remedy(e *effect, verb wire.Verb, replace bool) *wire.Remedy {
	v := w.view(e)
	if v == nil {
		return nil
	}
	if r := v.Verdict.Remedy(verb, replace); r != nil && len(r.After) == 0 {
		return r
	}
	return nil
}

// reissueSome reissues a recent step, sometimes without reading its verdict, or long after that.
func (w *world) reissueSome() {
	isBlind := w.chance(0.25)
	s := pickRecent(w, filter(w.steps, (*step).isAccepted), func(s *step) bool {
		return isBlind || w.remedy(s.latest(), wire.EffectRetry, true) != nil
	})
	switch {
	case s == nil:
	case w.chance(0.3):
		w.reissueFromOldList(s.latest())
	default:
		w.reissue(s.latest(), "")
	}
}

// reissue requests e's step again, unless its producer says that it has taken another step instead.
func (w *world) reissue(e *effect, unchangedSince string) (refusal *wire.Error, isReissued bool) {
	s, latest := e.step, e.step.latest()
	if s.isReplaced || s.invoice.isRefund() {
		return nil, false
	}
	w.tell("an operator reissues %v", e)
	_, refusal = w.request(w.operator(), wire.EffectRetry, wire.RetryRequest{EffectID: e.id, Replace: true, UnchangedSince: unchangedSince})
	if s.latest() == latest {
		if latest.reason == events.ReasonReissued {
			w.violate("X24", "%v was ended by a refused reissue, want it unchanged", latest)
		}
		return refusal, false
	}
	if s.isStopped || s.latest().amount != latest.amount {
		w.violate("X24", "the reissue of %v created %v for %d, want only the same request of a step that nobody has stopped", e, s.latest(), s.latest().amount)
	}
	w.checkUnpaid(s, "a reissue")
	w.countIf(latest.reason == events.ReasonReissued, waitingReissued)
	w.countIf(latest.reason == events.ReasonPolicyDenied, reissuedAfterDeny)
	w.countIf(latest.prepared < w.rules.gapDeclared, reissuedAfterGap)
	s.isFinished = false
	return refusal, true
}

// reissueFromOldList reissues e after a while, in which a colleague may give it up.
func (w *world) reissueFromOldList(e *effect) {
	since, wasDismissed := w.node.ledger.State().Head().Last.String(), e.isDismissed
	if w.remedy(e, wire.EffectDismiss, false) != nil && w.chance(0.5) {
		w.dismiss(e)
	}
	hasChanged := e.isDismissed && !wasDismissed
	w.after(w.upTo(20*time.Second), func() {
		refusal, isReissued := w.reissue(e, since)
		if hasChanged && isReissued {
			w.violate("X24", "%v was reissued from a list that is older than its dismissal, want a refusal", e)
		}
		w.countIf(refusal != nil && refusal.Code == wire.StaleReview().Code, staleListRefused)
	})
}

// reopenCall frees a key whose latest call is older than a gap.
func (w *world) reopenCall() {
	k := pickRecent(w, filter(w.keys, (*callKey).isAccepted), func(k *callKey) bool { return w.remedy(k.latest(), wire.EffectRetry, true) != nil })
	if k == nil {
		return
	}
	w.tell("an operator reopens %v", k.latest())
	if !w.succeeds(w.operator(), wire.EffectRetry, wire.RetryRequest{EffectID: k.latest().id, Replace: true}) {
		w.violate("X24", "%v could not be reopened, want its remedy accepted", k.latest())
	}
	w.call(k)
}

// hasLostToken reports whether the ledger made the attempt e, and the token of its request has been removed.
func (w *world) hasLostToken(e *effect) bool {
	return e.retriedBy == events.SystemActor && slices.Contains(w.rules.removedTokens, e.token)
}

// issueToken gives a producer a bearer token, unless it has one.
func (w *world) issueToken() {
	if p := w.anyone(events.RoleProducer); p.token == "" {
		w.toggleTokenOf(p)
	}
}

// leakToken sometimes has the owner remove the token of a request that the ledger has just retried.
func (w *world) leakToken(p *person, token string) {
	if token == "" || !w.strays(0.7) {
		return
	}
	w.after(w.upTo(2*time.Second), func() {
		if p.token == token && !p.isGone {
			w.toggleTokenOf(p)
		}
	})
}

// blockByMistake applies a policy that forbids a payment which has just been admitted, and soon takes it back.
func (w *world) blockByMistake() {
	before, s := w.rules.policy, w.startStep(w.newInvoice())
	mistake := before
	mistake.blockedVendor = s.invoice.vendor
	w.applyPolicy(mistake)
	w.pass(2 * sweepEvery)
	w.applyPolicy(before)
}
