package explorer

import (
	"slices"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// maxAttempts leaves room for the attempts that an operator makes beyond the largest bound.
const maxAttempts = 5

// A model records what the bank has done, and what people have asked for, signed and reported. It uses
// none of the ledger's rules. A step or an idempotency key has the number of its first attempt.
type model struct {
	attempts   [maxAttempts]attempt
	transfers  [maxAttempts]transfer // by idempotency key, which the bank never forgets
	used       bounds
	period     int // grows whenever more than `within` passes
	hasNewKey  bool
	hasDayGone bool
	wasDenied  bool // by an approver, or revoked
	hand       handPayment

	// These are used only for the returns that the bank reports.
	comebacks       [maxAttempts]comeback // by idempotency key
	mayNeedOperator bool

	// These are used only for calls.
	functions   [maxAttempts]function
	secrets     int // the number of secrets that have won an attempt
	hasLostCall bool

	office    // used only for the search of one step
	statement // used only for the search of gaps
}

type attempt struct {
	step, key    int
	period       int // in which it was requested, if that was after a payment by hand
	amount       int64
	hasUnique    bool // its version declares a business key
	isSent       bool
	isSuperseded bool
	isReplaced   bool // the producer has replaced it, or a later attempt
	isApproved   bool // set only for a call
	isRefused    bool // by an approver or an operator
	// These are the transfers beside which it may be paid.
	approved [maxAttempts]bool // its approver signed for both
	lapsed   [maxAttempts]bool // `within` had passed when it was requested
	hidden   [maxAttempts]bool // the ledger could not know of them when it was sent
}

type transfer struct {
	outcome    events.Outcome // empty until the bank processes the key
	amount     int64
	isReturned bool
	isReported bool // the ledger was told the truth, first in the period reportedIn
	reportedIn int
	isDenied   bool // an operator told the ledger something else, and nobody has corrected that
	isKeyless  bool // no business key was declared when it was requested, or when its denial was refuted
}

func (t transfer) stands() bool { return t.outcome == events.OutcomeSucceeded && !t.isReturned }

func (m *model) hasReturn() bool {
	return slices.ContainsFunc(m.transfers[:], func(t transfer) bool { return t.isReturned })
}

// lastSent returns the latest attempt that was sent with a key.
func (m *model) lastSent(key int) (last int) {
	for i, a := range m.attempts {
		if a.key == key && a.isSent {
			last = i
		}
	}
	return last
}

// noteSend judges the ledger's decision to send attempt i, by what the ledger has been told so far.
func (w *world) noteSend(i int) {
	a := &w.attempts[i]
	if a.isSuperseded {
		w.fail("a superseded request is sent")
	}
	known := w.transfers[a.key]
	isSpent := known.isReturned || known.isReported && !known.stands()
	if isSpent && !a.isSent {
		w.fail("the bank will swallow the payment, because it remembers a decline or a return for the key")
	}
	a.isSent = true
	if t := &w.transfers[a.key]; t.outcome == "" {
		t.isKeyless = !a.hasUnique
	}
	for key, t := range w.transfers {
		a.hidden[key] = t.isDenied && t.stands()
		if a.hasUnique && t.isKeyless && w.attempts[key].step != a.step {
			a.hidden[key] = true
		}
	}
}

// process returns the bank's answer to attempt i. A new key gets the given outcome.
func (w *world) process(i int, outcome events.Outcome, isResubmission bool) events.Outcome {
	a := w.attempts[i]
	switch t := w.transfers[a.key]; {
	case t.outcome != "" && t.amount != a.amount:
		w.count("the bank rejects a known key with another amount")
		return events.OutcomeUnknown
	case t.outcome != "":
		w.count("the bank replays its answer")
		return t.outcome
	}
	for key, t := range w.transfers {
		if outcome == events.OutcomeSucceeded && t.stands() {
			w.judgeSecondPayment(a, key, isResubmission)
		}
		if outcome == events.OutcomeSucceeded && t.isReturned && w.attempts[key].step == a.step {
			w.count("a returned payment is made again in its step")
		}
	}
	w.transfers[a.key] = transfer{outcome: outcome, amount: a.amount, isKeyless: !a.hasUnique}
	return outcome
}

// judgeSecondPayment lists every reason for which a may be paid while the transfer with the key stands.
func (w *world) judgeSecondPayment(a attempt, key int, isResubmission bool) {
	other := w.attempts[w.lastSent(key)]
	switch {
	// An operator has denied the payment ("Operator settlement" in specification section 9), or it
	// is older than its key ("Rivals" in specification section 7).
	case a.hidden[key]:
		w.count("paid twice, without evidence of the first payment")
	case a.step == other.step:
		w.fail("one step is paid twice")
	// Only a key relates two steps, and only for `within` ("Business keys" in specification section
	// 7).
	case !a.hasUnique:
		w.count("paid twice, without a business key")
	case a.lapsed[key]:
		w.count("paid twice, on a request after `within`")
	// Whoever approves the duplicate of an unknown payment does not agree to sending that one again
	// ("Rivals" in specification section 7).
	case a.approved[key], other.approved[a.key] && !isResubmission:
		w.count("paid twice, with an approval")
	default:
		w.fail("the invoice is paid twice")
	}
}

// noteReport records that the ledger is about to be told an outcome for the key of attempt i.
func (w *world) noteReport(i int, outcome events.Outcome) {
	switch t := &w.transfers[w.attempts[i].key]; {
	case t.outcome == "", outcome == events.OutcomeUnknown:
	case outcome != t.outcome:
		t.isReported, t.isDenied = false, true
	case !t.isReported:
		// A payment from before `unique` gets a key only if evidence refutes its settlement.
		if t.isDenied && w.hasNewKey && is(wire.StateSettled)(w, i) {
			w.count("a settlement is refuted after a change of key")
			t.isKeyless = false
		}
		t.isReported, t.isDenied, t.reportedIn = true, false, w.period
	}
}

// isReturnHidden reports whether the ledger may have been unable to record a return, because the
// step had no business key ("Differences in formats 1 to 6" in the specification).
func (w *world) isReturnHidden() bool { return w.unique == "" && w.State.Format() < 7 || w.wasDeadEnd }

// judgeAdvice checks that only a paid step is done.
func (w *world) judgeAdvice() {
	var isPaid [maxAttempts]bool
	for key, t := range w.transfers {
		if t.stands() || t.isReturned && w.isReturnHidden() {
			isPaid[w.attempts[key].step] = true
		}
	}
	for i, a := range w.attempts {
		if e := w.effect(i); e != nil && !isPaid[a.step] && w.State.View(e, w.At).Advice == wire.AdviceDone {
			w.fail("the advice is `done`, but the step is not paid")
		}
	}
}

// judgeAttention checks that an unpaid invoice is underway, was denied, or soon needs attention.
func (w *world) judgeAttention() {
	if w.wasDenied || slices.ContainsFunc(w.transfers[:], transfer.stands) {
		return
	}
	isUnderway := is(wire.StatePrepared, wire.StateAdmitted, wire.StateDispatched)
	for i, id := range w.ids[:w.used.attempts] {
		isJob := w.effect(i) != nil && w.effect(i).Accepted()
		if isUnderway(w, i) || isJob || w.State.ConcernAt(id, aggregate.Wait{}, w.At.Add(2*aggregate.AttentionGrace)) != nil {
			return
		}
	}
	w.fail("the invoice is unpaid, and nobody is told")
}
