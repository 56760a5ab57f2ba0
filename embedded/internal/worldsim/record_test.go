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
	isReported bool    // the owner has recorded its business key as already sent

	handPayments []handPayment
}

// A step is a producer's request to pay an invoice.
type step struct {
	invoice  *invoice
	producer *person
	task     *task
	request  wire.PrepareRequest
	attempts []*effect
	charges  []*charge
	// origin is the step itself or, if the step was started on the advice new_step, the origin of
	// the step that got the advice.
	origin *step
	// lostTask is the last moment at which the task or an ancestor was taken from the producer.
	lostTask int
	// lastCorrected is the last moment at which the ledger was given a correction.
	lastCorrected int

	isReplaced      bool // the producer has followed the advice new_step
	isFinished      bool // the producer has stopped following the step
	isStopped       bool // a person has revoked, withdrawn or denied the step
	isPromiseBroken bool // the service has broken a promise about the step
	hasNewEvidence  bool // evidence has arrived since the books were last compared
	isReviewed      bool // an operator has closed an alarm, and so knows that an outcome is wrong
	isTolerated     bool // an operator has left a wrong amount in the books
	isUnderstated   bool // an operator has stated a success at a low cost, which no evidence states
	isDefaulted     bool // an operator has let the cost default to the maximum
	isMisstated     bool // an operator has made a statement without reading the dashboard
	isShredded      bool
	isCutOff        bool // its requests are lost until the faults stop
	isReported      bool // the owner has recorded its idempotency key as already sent
}

func (s *step) String() string { return string(*s.request.CausalID) }

// hasHolder reports whether the step's producer still holds its task.
func (s *step) hasHolder() bool { return !s.producer.isGone && s.task.isHeldBy(s.producer) }

// taken returns the amount that the service has really taken for the step.
func (s *step) taken() (sum int64) {
	for _, c := range s.charges {
		sum += c.taken()
	}
	return sum
}

// cost returns what the step has really cost, including the fees for its returns.
func (s *step) cost() (sum int64) {
	for _, e := range s.attempts {
		sum += e.cost()
	}
	return sum
}

// isBookedAsPaid reports whether the ledger has charged more for the step than the fees for its returns.
func (s *step) isBookedAsPaid() bool {
	return slices.ContainsFunc(s.attempts, (*effect).isBookedAsPaid)
}

func (e *effect) isBookedAsPaid() bool { return e.booked > 0 && e.released == 0 }

// booked returns the amount that the ledger has charged for the step.
func (s *step) booked() (sum int64) {
	for _, e := range s.attempts {
		sum += e.booked
	}
	return sum
}

// corrected returns the net amount of the step's corrections in the books.
func (s *step) corrected() (sum int64) {
	for _, e := range s.attempts {
		sum += e.corrected
	}
	return sum
}

// withoutInventions returns the step without the attempts that an operator has settled although the service
// has no record of them. No evidence can dispute such a settlement.
func (s *step) withoutInventions() *step {
	rest := *s
	rest.attempts = filter(s.attempts, func(e *effect) bool {
		return e.reason != events.ReasonOperatorEstablished || slices.ContainsFunc(s.charges, func(c *charge) bool { return c.effect == e })
	})
	return &rest
}

// differsInOutcome reports whether the ledger records another number of payments for the step than
// the service has made.
func (s *step) differsInOutcome() bool {
	return len(filter(s.charges, (*charge).isLive)) != len(filter(s.attempts, func(e *effect) bool {
		return e.outcome == events.OutcomeSucceeded && (!e.isReturned || e.released == 0)
	}))
}

// An effect is one attempt of a step.
type effect struct {
	id         events.EffectID
	name       events.CausalID
	step       *step
	version    int64
	key        events.IdempotencyKey
	amount     int64
	signatures []signature
	booked     int64          // kept here because the ledger's record can be collected
	corrected  int64          // the part of booked that comes from corrections
	outcome    events.Outcome // of the settlement, or of the completion if there is one
	wasSent    bool
	receipt    *events.Receipt
	call       callRecord
	lossRecord
	returnRecord

	hasKey  bool
	terms   terms         // at the admission
	expires time.Time     // the end of the shortest lifetime that the owner or an operator chose
	reason  events.Reason // why the attempt ended; empty until then

	// These moments are zero until they occur. A job ends again when it is completed.
	prepared, admitted, keyTaken, ended int
	admittedAt, endedAt                 time.Time
	released                            int // the moment at which a return or a correction released the key, unless the effect took it back

	authorizedAt time.Time    // of its claim or its latest resubmission
	changedAt    time.Time    // of its latest event
	retriedBy    events.Actor // empty if the producer requested it
	token        string       // the ID of its request's bearer token, if any
	tokenEnds    time.Time    // the expiry of that token, unless an operator has continued the step since

	wasTaskOpenAtClaim  bool
	wasTaskHeldAtClaim  bool
	wasPausedAtClaim    bool
	policyAtClaim       policyTerms
	isDismissed         bool
	isStandInDismissed  bool // an earlier attempt was listed in its place
	isAcknowledged      bool // an operator has accepted its alarm, and has not corrected it since
	isStoppedInFlight   bool
	isSuperseded        bool // the next attempt has replaced it
	isCorrected         bool // a correction has stopped its request
	wasCorrected        bool // even if that correction has been withdrawn
	isReissue           bool
	wasReissued         bool
	mayHaveAdoptedKey   bool // it has no business key, and was revised after one had been declared
	wasPermitted        bool
	hadWrongClock       bool // it was claimed before the clock was corrected
	wasClaimed          bool
	hasOutwaitedService bool // it was admitted and unsent when a long outage ended
	isInFlight          bool // claimed, and without a result
	isInterrupted       bool // it expired or can be retried, so the request itself is still good
	wasResubmitted      bool // even if the resubmission never left
	isSettledInDoubt    bool // by a late result of the original send, which says nothing about a resubmission
	isUnfinishedJob     bool
	isJobDeclaredOver   bool // a correction has stated that its late job is over
	isRevised           bool // contradicted, corrected or returned
	isKeyReleased       bool // by a return or a correction, with no new evidence since
	needsRelease        bool // it was contradicted or its cost was changed, and no correction has released its key since
	hasUnapplied        bool // evidence has arrived that the ledger could not read
	isProvenUnsent      bool // the ledger itself has concluded that the attempt had no effect
	wasCollectedInDoubt bool // while an earlier attempt was charged, or any needed a release

	// The ledger cannot protect money that an operator has declared unspent.
	lowestStated *int64 // the lowest cost that an operator has stated, if any
	isWrittenOff bool   // an operator has declared that the invoice is unpaid

	// These are set only in the runs with restores.
	restoresBefore int  // the number of restores before it was requested
	isFromGap      bool // it is or was unknown because history is missing
	isAdopted      bool // it is the repeat of a request whose key is listed

	stops          int  // the number of corrections that have been recorded as stopping it
	isResourceTest bool // its claim was the test of a vendor whose sends had failed
}

func (e *effect) String() string { return string(e.name) }

// isUndone reports whether a return or a correction has released the key of a recorded payment.
func (e *effect) isUndone() bool {
	return e.released != 0 && e.outcome == events.OutcomeSucceeded
}

// staysInDoubt reports whether nothing can end the doubt about a resubmission, because the attempt
// holds no business key that an operator could release ("Retries" in specification section 5).
func (e *effect) staysInDoubt() bool {
	return e.isSettledInDoubt && e.outcome != events.OutcomeSucceeded && !e.hasKey
}

// taken returns the amount that the service has really taken for this attempt.
func (e *effect) taken() (sum int64) {
	for _, c := range e.step.charges {
		if c.effect == e {
			sum += c.taken()
		}
	}
	return sum
}

// cost is [effect.taken] with the fees for returns.
func (e *effect) cost() (sum int64) {
	for _, c := range e.step.charges {
		if c.effect == e {
			sum += c.taken() + c.fee
		}
	}
	return sum
}

func (e *effect) hasLostTask() bool { return e.step.lostTask >= e.prepared }

func (e *effect) expireBy(at time.Time) {
	if at.Before(e.expires) {
		e.expires = at
	}
}

// noteTaskExpiry shortens e's lifetime to that of its tasks. Extending a task does not extend it.
func (e *effect) noteTaskExpiry() {
	for _, t := range e.step.task.chain() {
		e.expireBy(t.expires)
	}
}

// terms are the controls that the owner and the operators had set at some moment.
type terms struct {
	limits []limit // of the effect's task and its ancestors
	unique uniqueness
}

func (w *world) termsOf(e *effect) terms {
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
	countedAt      time.Time // a limit counts it from its authorization, however long it then waits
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
	d := &departure{effect: e, at: w.now(), countedAt: e.authorizedAt, moment: w.nextMoment(), isResubmission: isResubmission, terms: w.termsOf(e)}
	for _, s := range e.signatures {
		if s.isValid() {
			s.groups = slices.Clone(s.by.groups)
			d.signatures = append(d.signatures, s)
		}
	}
	w.tell("%v leaves", d)
	if w.history != nil {
		w.checkUnlisted(d)
		return d
	}
	if key != e.key {
		w.violate("X1", "%v has the key %s, want the attempt's key %s", d, key, e.key)
	}
	if e.step.wasSentElsewhere() {
		w.violate("X16", "%v leaves, want it stopped because the owner has reported it as sent", d)
	}
	if isResubmission && e.hadWrongClock {
		w.violate("X17", "%v leaves, want it stopped because the age of its key is not known", d)
	}
	w.checkAuthority(d)
	w.noteWait(d)
	w.checkRate(d)
	if e.step.invoice.isRefund() {
		w.checkLeavingRefund(d)
	}
	return d
}
