package worldsim

import (
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file holds the producer of the runs with restores. Its table survives every loss of the ledger.

// A row is an invoice that the producer wants paid.
type row struct {
	step      *step
	amount    int64
	replaces  events.EffectID // as in its latest request
	status    rowStatus
	reference string // of the payment, if the ledger has given one
	changedAt time.Time

	mustRepeat bool // its request has not been decided since the latest restore
}

type rowStatus string

const (
	rowOpen      rowStatus = "open"
	rowPaid      rowStatus = "paid"
	rowDenied    rowStatus = "denied"
	rowEscalated rowStatus = "left to an operator"
)

func (w *world) addRows() {
	for range pick(w, 1, 2, 3) {
		inv := w.newInvoice()
		r := &row{amount: inv.amount}
		w.history.rows = append(w.history.rows, r)
		w.startRow(r, inv)
	}
}

// startRow requests the payment of a row under a new step.
func (w *world) startRow(r *row, inv *invoice) {
	r.step, r.replaces = w.newStep(w.staff(events.RoleProducer)[0], w.tasks[len(w.tasks)-1], inv), ""
	w.mark(r, rowOpen)
	w.requestRow(r, "", false)
}

func (w *world) mark(r *row, status rowStatus) {
	if r.status != status {
		w.tell("the table has %v for %s as %s", r.step, r.step.invoice.id, status)
		r.status, r.changedAt = status, w.now()
	}
}

// requestRow sends the request of a row, and does what a refusal suggests.
func (w *world) requestRow(r *row, replaces events.EffectID, retry bool) {
	s := r.step
	request := s.correction(&effect{id: replaces}, r.amount)
	request.Wait, request.Retry = wire.WaitNone, retry
	w.tell("the producer requests %v for %d, replaces %q, retry %v", s, r.amount, replaces, retry)
	_, refusal := w.request(s.producer, wire.EffectSubmit, request)
	r.changedAt = w.now()
	switch {
	case refusal == nil:
		if !retry {
			r.replaces = replaces
		}
		r.mustRepeat = false
	case refusal.Code == wire.UnknownTask: // it is repeated once an operator has opened the task
		w.count(repeatedWithoutTask)
	case replaces == "" && refusal.Mismatch != nil: // the ledger has an earlier request, as for `submit --replace`
		r.mustRepeat = false
		w.requestRow(r, refusal.Mismatch.LatestAttempt, false)
	case replaces != "" && w.view(&effect{id: replaces}) == nil:
		w.count(lostEffectNamed)
		w.requestRow(r, "", false)
	default:
		r.mustRepeat = false
	}
}

// lookUpStep returns the reply to effect.get for a step, or nil if the ledger has no such step.
func (w *world) lookUpStep(s *step) *wire.Effect {
	if !s.isAccepted() {
		return nil
	}
	return w.view(s.latest())
}

func (w *world) readChanges() { w.followTable(func(*row) bool { return w.chance(0.6) }) }

// followTable brings some rows up to date, and follows their advice.
func (w *world) followTable(isRead func(*row) bool) {
	for _, r := range filter(w.history.rows, isRead) {
		switch {
		case r.status == rowDenied:
			continue
		case r.mustRepeat && w.traits.restore.repeatsVerbatim:
			w.requestRow(r, r.replaces, false)
		case r.mustRepeat, r.status != rowPaid && !r.step.isAccepted():
			w.requestRow(r, "", false)
		}
		if v := w.lookUpStep(r.step); v != nil {
			w.followRow(r, v)
		}
	}
}

func (w *world) followRow(r *row, v *wire.Effect) {
	switch v.Advice {
	case wire.AdviceDone:
		w.mark(r, rowPaid)
		r.reference = v.ProviderRef
		if e := r.step.latest(); e.restoresBefore == w.history.restores { // a correction may have come too late
			r.amount = e.amount
		}
	case wire.AdviceWait, wire.AdviceAccepted:
		w.mark(r, rowOpen)
	case wire.AdviceRepeat, wire.AdviceRetry:
		w.mark(r, rowOpen)
		w.requestRow(r, "", v.Advice == wire.AdviceRetry)
	case wire.AdviceNewStep:
		w.mark(r, rowOpen)
		if !v.Replaceable {
			w.startRow(r, r.step.invoice)
			return
		}
		r.amount = w.correctedAmount(r.step)
		w.requestRow(r, v.EffectID, false)
	case wire.AdviceStop, wire.AdviceAskOperator, wire.AdviceCheckFirst:
		if v.Reason == events.ReasonApprovalDenied {
			w.mark(r, rowDenied)
		} else {
			w.mark(r, rowEscalated)
		}
	}
}

// correctRow changes the amount of a row that the table has as open, which may be too late.
func (w *world) correctRow() {
	if r := pickRecent(w, w.history.rows, func(r *row) bool { return r.status == rowOpen && r.step.isAccepted() }); r != nil {
		r.amount -= 100
		w.requestRow(r, r.step.latest().id, false)
	}
}
