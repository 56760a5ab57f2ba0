package audit_test

import (
	"slices"

	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
)

// editAdmission returns a function that modifies an admission with f and then recomputes the intent
// digest in the event's envelope.
func editAdmission(f func(*events.Admitted)) func(*tamperedLog) events.Position {
	return func(d *tamperedLog) events.Position {
		return editEvent(d, d.sent, func(ev *event, a *events.Admitted) {
			a.Reservation = slices.Clone(a.Reservation)
			f(a)
			a.Intent.Reservation.Lines = slices.Clone(a.Reservation)
			ev.IntentSHA256 = events.DigestOf(a.Intent)
		})
	}
}

// admissionTamperCases lists the test cases that tamper with admissions, claims and budgets.
var admissionTamperCases = []tamperCase{
	{"an intent's digest", audit.IntentMismatch, func(d *tamperedLog) events.Position {
		return editEvent(d, d.sent, func(ev *event, _ *events.Admitted) { ev.IntentSHA256 = events.ZeroDigest })
	}},
	{"an intent for another permit, rehashed", audit.DigestMismatch, editAdmission(func(a *events.Admitted) { a.Intent.PermitSHA256 = events.ZeroDigest })},
	{"an intent for another authorization, rehashed", audit.DigestMismatch, editAdmission(func(a *events.Admitted) { a.Intent.AuthorizationSHA256 = events.ZeroDigest })},
	{"an intent for another binding, rehashed", audit.DigestMismatch, editAdmission(func(a *events.Admitted) { a.Intent.BindingDigest = events.ZeroDigest })},
	{"a missing reservation line, rehashed", audit.ReservationWrong, editAdmission(func(a *events.Admitted) { a.Reservation = a.Reservation[1:] })},
	{"a smaller reservation, rehashed", audit.ReservationWrong, editAdmission(func(a *events.Admitted) { a.Reservation[1].Amount-- })},
	{"a reservation in another task, rehashed", audit.ReservationWrong, editAdmission(func(a *events.Admitted) { a.Reservation[0].TaskID = "brief" })},
	{"a reservation that differs from the intent", audit.ReservationWrong, func(d *tamperedLog) events.Position {
		return editEvent(d, d.sent, func(_ *event, a *events.Admitted) {
			a.Reservation = slices.Clone(a.Reservation)
			a.Reservation[1].Amount--
		})
	}},
	{"an admission by another actor", audit.Unauthorized, func(d *tamperedLog) events.Position {
		return editEvent(d, d.sent, func(ev *event, _ *events.Admitted) { ev.Actor = rehearsal.Other.Actor() })
	}},
	{"a lowered budget", audit.BudgetOverdrawn, func(d *tamperedLog) events.Position {
		editNthEvent(d, "", 1, func(_ *event, o *events.TaskOpened) {
			o.Budgets = events.Amounts{"usd_cents": 99, "effects": 9, "wires": 5}
		})
		i, j := findEvent[events.Admitted](d, d.sent, 0)
		return position(i, j)
	}},
	{"a lowered exposure cap", audit.ExposureOverdrawn, func(d *tamperedLog) events.Position {
		editNthEvent(d, "", 1, func(_ *event, o *events.TaskOpened) { o.Exposure = events.Amounts{"usd_cents": 99} })
		i, j := findEvent[events.Admitted](d, d.sent, 0)
		return position(i, j)
	}},
	{"a child with a larger budget than its parent", audit.BudgetOverdrawn, func(d *tamperedLog) events.Position {
		return editNthEvent(d, "", 1, func(_ *event, o *events.TaskOpened) { o.Budgets = events.Amounts{"usd_cents": 1e6} })
	}},
	{"a child that outlives its parent", audit.BudgetOverdrawn, func(d *tamperedLog) events.Position {
		return editNthEvent(d, "", 1, func(_ *event, o *events.TaskOpened) { o.ExpiresAt = o.ExpiresAt.Add(1) })
	}},
	{"a child without a parent", audit.IllegalTransition, func(d *tamperedLog) events.Position {
		return editNthEvent(d, "", 1, func(_ *event, o *events.TaskOpened) { o.Parent = "none" })
	}},
	{"a root task opened by a producer", audit.Unauthorized, func(d *tamperedLog) events.Position {
		return editNthEvent(d, "", 2, func(ev *event, _ *events.TaskOpened) { ev.Actor = rehearsal.Producer.Actor() })
	}},
	{"a task is opened twice", audit.DuplicateTask, func(d *tamperedLog) events.Position { return duplicateEvent[events.TaskOpened](d, "") }},
	{"a receipt for another position", audit.ReceiptMismatch, func(d *tamperedLog) events.Position {
		return editEvent(d, d.sent, func(_ *event, c *events.Dispatched) {
			reissueReceipt(&c.Receipt, func(r *events.Receipt) { r.DurablePosition.Seq++ })
		})
	}},
	{"two receipts are swapped", audit.ReceiptMismatch, func(d *tamperedLog) events.Position {
		i, j := findEvent[events.Dispatched](d, d.lost, 0)
		theirs := d.log[i].Events[j].Data.(events.Dispatched).Receipt
		var own events.Receipt
		first := editEvent(d, d.sent, func(_ *event, c *events.Dispatched) { own, c.Receipt = c.Receipt, theirs })
		editEvent(d, d.lost, func(_ *event, c *events.Dispatched) { c.Receipt = own })
		return first
	}},
	{"a receipt of another store", audit.ReceiptMismatch, func(d *tamperedLog) events.Position {
		return editEvent(d, d.sent, func(_ *event, c *events.Dispatched) {
			reissueReceipt(&c.Receipt, func(r *events.Receipt) { r.StoreFingerprint = events.ZeroDigest })
		})
	}},
	{"a receipt's id", audit.ReceiptMismatch, func(d *tamperedLog) events.Position {
		return editEvent(d, d.sent, func(_ *event, c *events.Dispatched) {
			c.Receipt.ReceiptID = "rc_" + events.ReceiptID(events.ZeroDigest)
		})
	}},
	{"an invalid nonce digest", audit.ClaimMismatch, func(d *tamperedLog) events.Position {
		return editEvent(d, d.sent, func(_ *event, c *events.Dispatched) { c.NonceSHA256 = "secret" })
	}},
	{"a claim by an exited process", audit.ClaimMismatch, func(d *tamperedLog) events.Position {
		return editEvent(d, d.sent, func(_ *event, c *events.Dispatched) { c.Dispatcher.Incarnation = "01K00000000000000000EARLIER" })
	}},
	{"a longer key retention", audit.ClaimMismatch, func(d *tamperedLog) events.Position {
		return editEvent(d, d.sent, func(_ *event, c *events.Dispatched) { c.IdempotencyUntil = c.IdempotencyUntil.Add(1) })
	}},
}

func reissueReceipt(r *events.Receipt, f func(*events.Receipt)) {
	f(r)
	r.ReceiptID = ""
	r.ReceiptID = events.ReceiptID("rc_" + events.DigestOf(*r))
}

func editSettlement(f func(*events.Settled)) func(*tamperedLog) events.Position {
	return func(d *tamperedLog) events.Position {
		return editEvent(d, d.sent, func(_ *event, s *events.Settled) { f(s) })
	}
}

// resultTamperCases lists the test cases that tamper with outcomes and costs.
var resultTamperCases = []tamperCase{
	{"a cost above the bound without overrun", audit.CostMismatch, editSettlement(func(s *events.Settled) { s.Overrun = nil })},
	{"a cost that is negative", audit.CostMismatch, editSettlement(func(s *events.Settled) { s.Cost, s.Overrun = events.Amounts{"usd_cents": -5}, nil })},
	{"a unit is not charged", audit.CostMismatch, editSettlement(func(s *events.Settled) { s.Cost, s.Overrun = events.Amounts{}, nil })},
	{"no_effect that is charged", audit.CostMismatch, editSettlement(func(s *events.Settled) { s.Outcome = events.OutcomeNoEffect })},
	{"no outcome", audit.IllegalTransition, editSettlement(func(s *events.Settled) { s.Outcome = "" })},
	{"wrongly marked late", audit.IllegalTransition, editSettlement(func(s *events.Settled) { s.Late = true })},
	{"a nonexistent attempt", audit.IllegalTransition, editSettlement(func(s *events.Settled) { s.AttemptID = "A" })},
	{"a contradiction that agrees", audit.IllegalTransition, func(d *tamperedLog) events.Position {
		return editEvent(d, d.sent, func(_ *event, c *events.Contradicted) { c.Outcome = events.OutcomeSucceeded })
	}},
	{"a contradiction that refunds", audit.CostMismatch, func(d *tamperedLog) events.Position {
		return editEvent(d, d.sent, func(_ *event, c *events.Contradicted) { c.Cost = events.Amounts{"usd_cents": -20} })
	}},
	{"an outcome without a claim", audit.IllegalTransition, func(d *tamperedLog) events.Position { return dropEvent[events.Dispatched](d, d.sent) }},
	{"a wrong reason for ending before the claim", audit.ReasonUnfounded, func(d *tamperedLog) events.Position {
		return editEvent(d, d.closed, func(_ *event, s *events.Settled) { s.Reason = events.ReasonRunCancelled })
	}},
	{"a denial relabeled as expired", audit.ReasonUnfounded, func(d *tamperedLog) events.Position {
		return editEvent(d, d.denied, func(ev *event, r *events.Refused) { r.Reason, ev.Actor = events.ReasonExpired, events.SystemActor })
	}},
	{"a denial relabeled as policy_denied", audit.ReasonUnfounded, func(d *tamperedLog) events.Position {
		return editEvent(d, d.denied, func(ev *event, r *events.Refused) { r.Reason, ev.Actor = events.ReasonPolicyDenied, events.SystemActor })
	}},
}

// orderTamperCases lists the test cases that remove, duplicate or insert events.
var orderTamperCases = []tamperCase{
	{"an admission is left out", audit.ResultNoIntent, func(d *tamperedLog) events.Position { return dropEvent[events.Admitted](d, d.lost) }},
	{"a permit is left out", audit.IllegalTransition, func(d *tamperedLog) events.Position { return dropEvent[events.Permitted](d, d.lost) }},
	{"a preparation is left out", audit.IllegalTransition, func(d *tamperedLog) events.Position { return dropEvent[events.Prepared](d, d.lost) }},
	{"the start of an attempt is left out", audit.IllegalTransition, func(d *tamperedLog) events.Position { return dropEvent[events.ReconcileStarted](d, d.lost) }},
	{"the end of an attempt is left out", audit.IllegalTransition, func(d *tamperedLog) events.Position { return dropEvent[events.ReconcileEnded](d, d.lost) }},
	{"a permit twice", audit.DuplicatePermit, func(d *tamperedLog) events.Position { return duplicateEvent[events.Permitted](d, d.wired) }},
	{"an admission twice", audit.DuplicateAdmission, func(d *tamperedLog) events.Position { return duplicateEvent[events.Admitted](d, d.sent) }},
	{"a claim twice", audit.DuplicateClaim, func(d *tamperedLog) events.Position { return duplicateEvent[events.Dispatched](d, d.sent) }},
	{"an outcome twice", audit.DuplicateSettle, func(d *tamperedLog) events.Position { return duplicateEvent[events.Settled](d, d.sent) }},
	{"a preparation twice", audit.DuplicateEffect, func(d *tamperedLog) events.Position { return duplicateEvent[events.Prepared](d, d.wired) }},
	{"a task is used after it was closed", audit.Unauthorized, func(d *tamperedLog) events.Position {
		i, _ := findEvent[events.Settled](d, d.early, 0)
		d.appendEvent(i, events.Event{Tenant: "main", Actor: rehearsal.Operator.Actor(), TaskID: "child", Data: events.TaskClosed{}})
		i, j := findEvent[events.Prepared](d, d.sent, 0)
		return position(i, j)
	}},
	{"a run is used after it was cancelled", audit.Unauthorized, func(d *tamperedLog) events.Position {
		i, _ := findEvent[events.Settled](d, d.sent, 0)
		d.appendEvent(i, events.Event{Tenant: "main", Actor: rehearsal.Producer.Actor(), RunID: "run", Data: events.RunCancelled{Principal: "producer"}})
		i, j := findEvent[events.Prepared](d, d.wired, 0)
		return position(i, j)
	}},
	{"a run is cancelled by another principal", audit.Unauthorized, func(d *tamperedLog) events.Position {
		return editEvent(d, "", func(ev *event, r *events.RunCancelled) { ev.Actor, r.Principal = "main/other", "other" })
	}},
	{"a run succeeds with an open effect", audit.IllegalTransition, func(d *tamperedLog) events.Position {
		i, _ := findEvent[events.Dispatched](d, d.lost, 0)
		return d.appendEvent(i, events.Event{Tenant: "main", Actor: rehearsal.Producer.Actor(), RunID: "run", Data: events.RunFinished{Outcome: events.RunSucceeded, Principal: "producer"}})
	}},
	{"an open effect is collected, and its run succeeds", audit.IntentNoResult, func(d *tamperedLog) events.Position {
		i, _ := findEvent[events.Prepared](d, d.open, 0)
		where := d.appendEvent(i, events.Event{Tenant: events.SystemTenant, Actor: events.SystemActor, Data: events.Collected{Effects: []events.EffectID{d.open}}})
		d.appendEvent(i, events.Event{Tenant: "main", Actor: rehearsal.Producer.Actor(), RunID: "last", Data: events.RunFinished{Outcome: events.RunSucceeded, Principal: "producer"}})
		return where
	}},
	{"a run has two outcomes", audit.IllegalTransition, func(d *tamperedLog) events.Position { return duplicateEvent[events.RunFinished](d, "") }},
	{"an open intent is collected", audit.IntentNoResult, func(d *tamperedLog) events.Position {
		i, _ := findEvent[events.Dispatched](d, d.open, 0)
		return d.appendEvent(i, events.Event{Tenant: events.SystemTenant, Actor: events.SystemActor, Data: events.Collected{Effects: []events.EffectID{d.open}, Horizon: d.log[i].Time}})
	}},
	{"an effect is collected early", audit.CollectedEarly, func(d *tamperedLog) events.Position {
		i, _ := findEvent[events.Settled](d, d.wired, 0)
		return d.appendEvent(i, events.Event{Tenant: events.SystemTenant, Actor: events.SystemActor, Data: events.Collected{Effects: []events.EffectID{d.wired}, Horizon: d.log[i].Time}})
	}},
	{"an event for a collected effect", audit.ResultNoIntent, func(d *tamperedLog) events.Position {
		i, j := findEvent[events.Settled](d, d.early, 0)
		ev := d.log[i].Events[j]
		last, _ := findEvent[events.Prepared](d, d.sent, 0)
		return d.appendEvent(last, ev)
	}},
}
