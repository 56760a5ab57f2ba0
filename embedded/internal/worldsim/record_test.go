package worldsim

import (
	"fmt"
	"slices"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file holds the world's record of the payments that people requested.

type invoice struct {
	id, vendor string
	amount     int64
	payment    *effect // set if the invoice is the refund of this effect
}

// A step is a producer's request to pay an invoice. All of its attempts share one idempotency key.
type step struct {
	invoice  *invoice
	producer *person
	task     *task
	request  wire.PrepareRequest
	key      events.IdempotencyKey
	attempts []*effect
	charges  []*charge

	isFinished      bool // the producer has stopped following the step
	isStopped       bool // a person has revoked, withdrawn or denied the step
	isPromiseBroken bool // the service has broken a promise about the step
	hasNewEvidence  bool // evidence has arrived since the books were last compared
	isReviewed      bool // an operator has closed an alarm, and so knows that an outcome is wrong
	isTolerated     bool // an operator has left a wrong amount in the books
	isDefaulted     bool // an operator has let the cost default to the maximum
	isShredded      bool
	corrected       int64 // the net amount of the corrections in the books
	isOld           bool  // the step had evidence while the log was in the former format
}

func (s *step) String() string { return string(*s.request.CausalID) }

// taken returns the amount that the service has really taken for the step.
func (s *step) taken() (sum int64) {
	for _, c := range s.charges {
		sum += c.taken()
	}
	return sum
}

// booked returns the amount that the ledger has charged for the step.
func (s *step) booked() (sum int64) {
	for _, e := range s.attempts {
		sum += e.booked
	}
	return sum
}

// differsInOutcome reports whether the ledger records another number of payments for the step than
// the service has made.
func (s *step) differsInOutcome() bool {
	return len(filter(s.charges, (*charge).isLive)) != len(filter(s.attempts, func(e *effect) bool { return e.outcome == events.OutcomeSucceeded }))
}

// An effect is one attempt of a step.
type effect struct {
	id         events.EffectID
	name       events.CausalID
	step       *step
	version    int64
	signatures []signature
	booked     int64          // kept here because the ledger's record can be collected
	outcome    events.Outcome // of the settlement, or of the completion if there is one
	wasSent    bool
	receipt    *events.Receipt

	admitted int // the moment of the admission
	terms    terms

	isUnfinishedJob bool
	isRevised       bool // contradicted or corrected
	isKeyReleased   bool // by a correction, with no new evidence since
	isProvenUnsent  bool // the ledger itself has concluded that the attempt had no effect
	predatesUpgrade bool // admitted in the former log format

	// The ledger cannot protect money that an operator has declared unspent.
	lowestStated *int64 // the lowest cost that an operator has stated, if any
	isWrittenOff bool   // an operator has declared that the invoice is unpaid
}

func (e *effect) String() string { return string(e.name) }

// taken returns the amount that the service has really taken for this attempt.
func (e *effect) taken() (sum int64) {
	for _, c := range e.step.charges {
		if c.effect == e {
			sum += c.taken()
		}
	}
	return sum
}

// terms are the controls that the owner and the operators had set at some moment.
type terms struct {
	limits []limit // of the effect's task and its ancestors
	unique uniqueness
}

func (w *world) termsOf(e *effect) terms {
	if w.isInFormerFormat() { // that format makes none of the promises that depend on the terms
		return terms{}
	}
	t := terms{unique: w.rules.uniquenessOf(e.version)}
	if e.step.invoice.isRefund() {
		t.unique = refundUniqueness
	}
	for _, task := range e.step.task.chain() {
		t.limits = append(t.limits, task.limits...)
	}
	return t
}

// A departure is a request that left the node, with the circumstances in which it left.
type departure struct {
	effect         *effect
	at             time.Time
	moment         int
	isResubmission bool
	terms          terms
	signatures     []signature // those whose signers were still approvers
}

func (d *departure) String() string {
	if d.isResubmission {
		return fmt.Sprintf("the resubmission of %v", d.effect)
	}
	return d.effect.String()
}

func (w *world) depart(e *effect, key events.IdempotencyKey, isResubmission bool) *departure {
	d := &departure{effect: e, at: w.now(), moment: w.nextMoment(), isResubmission: isResubmission, terms: w.termsOf(e)}
	for _, s := range e.signatures {
		if s.isValid() {
			s.groups = slices.Clone(s.by.groups)
			d.signatures = append(d.signatures, s)
		}
	}
	w.tell("%v leaves", d)
	if key != e.step.key {
		w.violate("X1", "%v has the key %s, want the step's key %s", d, key, e.step.key)
	}
	w.checkAuthority(d)
	if e.step.invoice.isRefund() {
		w.checkLeavingRefund(d)
	}
	return d
}

// observe learns from the log what any user could: the IDs of effects, the order of admissions and
// the amounts in the books.
func (w *world) observe(ev *events.Event) {
	w.count(logged(ev.Type))
	switch d := ev.Data.(type) {
	case events.Prepared:
		w.addEffect(ev, &d.Binding)
	case events.Collected:
		for _, id := range d.Effects {
			w.checkCollection(w.byID[id])
		}
	}
	e := w.byID[ev.EffectID]
	if e == nil {
		w.tell("  log: %s %s", ev.Type, ev.TaskID)
		return
	}
	switch d := ev.Data.(type) {
	case events.Admitted:
		e.admitted, e.terms, e.predatesUpgrade = w.nextMoment(), w.termsOf(e), w.isInFormerFormat()
	case events.Refused:
		w.countIf(d.Reason == events.ReasonConditionUnmet, refundStopped)
	case events.Settled:
		w.countIf(d.Reason == events.ReasonConditionUnmet, refundStopped)
		e.outcome, e.isUnfinishedJob = d.Outcome, d.Means == events.MeansAccepted
		e.isProvenUnsent = d.Outcome == events.OutcomeNoEffect && d.Reason != events.ReasonOperatorEstablished
		w.checkOutcome(e)
	case events.Corrected:
		e.step.corrected += d.Charged[cents] - d.Released[cents]
		e.isKeyReleased, e.isRevised = d.ReleaseKey, true
	case events.Contradicted:
		e.isKeyReleased, e.isRevised = false, true
	case events.Corroborated:
		e.isKeyReleased = false
	case events.Completed:
		e.outcome, e.isUnfinishedJob = d.Outcome, false
	}
	if record := w.node.ledger.State().Effect(e.id); record != nil {
		if e.booked = 0; record.Admission != nil {
			e.receipt = &record.Admission.Receipt
		}
		for _, s := range record.Spending() {
			if s.Unit == cents {
				e.booked += s.Spent
			}
		}
	}
	w.tell("  log: %v %s%s, booked %d", e, ev.Type, summarize(ev.Data), e.booked)
}

func (w *world) addEffect(ev *events.Event, b *events.Binding) {
	name := ev.CausalID
	if b.Retry != nil {
		name = b.Retry.FirstCausalID
	}
	s := filter(w.steps, func(s *step) bool { return *s.request.CausalID == name })[0]
	e := &effect{id: ev.EffectID, name: ev.CausalID, step: s, version: b.OperationVersion}
	w.effects, w.byID[e.id], s.attempts = append(w.effects, e), e, append(s.attempts, e)
	if s.invoice.isRefund() {
		w.checkPreparedRefund(e)
	}
	if s.key == "" {
		s.key = b.IdempotencyKey
		w.site.firstEffects.Store(s.key, ev)
	}
}

func summarize(data events.Data) string {
	switch d := data.(type) {
	case events.Refused:
		return " " + string(d.Reason)
	case events.Settled:
		return fmt.Sprint(" ", d.Outcome, " ", d.Means, " ", d.Reason, " from ", d.Evidence.Source)
	case events.Completed:
		return fmt.Sprint(" ", d.Outcome, " from ", d.Evidence.Source)
	case events.Contradicted:
		return fmt.Sprint(" ", d.Outcome, " from ", d.Evidence.Source, " in ", d.Differs)
	case events.ReconcileStarted:
		return " " + string(d.Method)
	}
	return ""
}
