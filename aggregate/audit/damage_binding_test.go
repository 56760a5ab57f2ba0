package audit_test

import (
	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
)

type event = events.Event

// entryTamperCases lists the test cases that tamper with log entries and event envelopes.
var entryTamperCases = []tamperCase{
	{"an entry of another ledger", audit.ForeignLedger, func(d *tamperedLog) events.Position {
		d.log[5].LedgerID = "01K0000000000000000000ELSE"
		return position(5, 0)
	}},
	{"the log has no beginning", audit.ForeignLedger, func(d *tamperedLog) events.Position {
		d.log = d.log[1:]
		return position(0, 0)
	}},
	{"another store takes over", audit.ForeignLedger, func(d *tamperedLog) events.Position {
		_, _ = findEvent[events.LedgerOpened](d, "", 0)
		opened := d.log[0].Events[0]
		data := opened.Data.(events.LedgerOpened)
		data.StoreFingerprint = events.ZeroDigest
		opened.Data = data
		return d.appendEvent(6, opened)
	}},
	{"time goes back", audit.TimeReversed, func(d *tamperedLog) events.Position {
		d.log[9].Time = d.log[8].Time - 1
		return position(9, 0)
	}},
	{"an event is older than its entry", audit.TimeReversed, func(d *tamperedLog) events.Position {
		i, j := findEvent[events.Permitted](d, d.sent, 0)
		d.log[i].Events[j].Time--
		return position(i, j)
	}},
	{"two events of an entry share an id", audit.DuplicateEventID, func(d *tamperedLog) events.Position {
		i, j := findEvent[events.Permitted](d, d.sent, 0)
		d.log[i].Events[j].ID = d.log[i].Events[j-1].ID
		return position(i, j)
	}},
	{"an event reuses an earlier id", audit.EventIDInvalid, func(d *tamperedLog) events.Position {
		return editEvent(d, d.lost, func(ev *event, _ *events.Dispatched) { ev.ID = d.log[4].Events[0].ID })
	}},
	{"an event has the wrong operation", audit.OperationMismatch, func(d *tamperedLog) events.Position {
		return editEvent(d, d.sent, func(ev *event, _ *events.Dispatched) { ev.Operation = "note" })
	}},
	{"an event has the wrong task", audit.EnvelopeMismatch, func(d *tamperedLog) events.Position {
		return editEvent(d, d.sent, func(ev *event, _ *events.Settled) { ev.TaskID = "t" })
	}},
	{"an event has the wrong tenant", audit.EnvelopeMismatch, func(d *tamperedLog) events.Position {
		return editEvent(d, d.lost, func(ev *event, _ *events.Unknown) { ev.Tenant = "side" })
	}},
	{"an event has the wrong intent", audit.IntentMismatch, func(d *tamperedLog) events.Position {
		return editEvent(d, d.lost, func(ev *event, _ *events.Unknown) { ev.IntentSHA256 = events.ZeroDigest })
	}},
}

// rehash recomputes all of the digests in a modified binding, as an attacker would do to hide the
// change.
func rehash(p *events.Prepared) {
	b := &p.Binding
	b.PayloadSHA256, b.ContextSHA256 = events.DigestBytes(p.Payload), events.DigestOf(p.Context)
	b.IdempotencyKey = events.IdempotencyKey("ek_" + events.DigestOf(map[string]any{"v": 2, "ledger_id": rehearsal.LedgerID,
		"tenant": p.Context.Tenant, "run_id": p.Context.RunID, "causal_id": p.Context.CausalID}))
	p.BindingDigest = events.DigestOf(*b)
}

func editPrepared(f func(*events.Prepared)) func(*tamperedLog) events.Position {
	return func(d *tamperedLog) events.Position {
		return editEvent(d, d.sent, func(_ *event, p *events.Prepared) { f(p) })
	}
}

// bindingTamperCases lists the test cases that tamper with requests and their bindings.
var bindingTamperCases = []tamperCase{
	{"the payload", audit.DigestMismatch, editPrepared(func(p *events.Prepared) { p.Payload = events.Raw(`{"account":"b","amount":100}`) })},
	{"the payload's digest", audit.DigestMismatch, editPrepared(func(p *events.Prepared) { p.Binding.PayloadSHA256 = events.ZeroDigest })},
	{"the context", audit.DigestMismatch, editPrepared(func(p *events.Prepared) { p.Context.Service = "another" })},
	{"the binding's digest", audit.DigestMismatch, editPrepared(func(p *events.Prepared) { p.BindingDigest = events.ZeroDigest })},
	{"the idempotency key", audit.DigestMismatch, editPrepared(func(p *events.Prepared) {
		p.Binding.IdempotencyKey = "ek_" + events.IdempotencyKey(events.ZeroDigest)
		p.BindingDigest = events.DigestOf(p.Binding)
	})},
	{"the request's digest", audit.DigestMismatch, editPrepared(func(p *events.Prepared) { p.RequestSHA256 = "none" })},
	{"another amount, rehashed", audit.ContractMismatch, editPrepared(func(p *events.Prepared) {
		p.Payload = events.Raw(`{"account":"a","amount":90}`)
		rehash(p)
	})},
	{"another account, rehashed", audit.ContractMismatch, editPrepared(func(p *events.Prepared) {
		p.Payload = events.Raw(`{"account":"b","amount":100}`)
		rehash(p)
	})},
	{"a payload that violates the schema, rehashed", audit.ContractMismatch, editPrepared(func(p *events.Prepared) {
		p.Payload = events.Raw(`{"account":"a"}`)
		rehash(p)
	})},
	{"resource, rehashed", audit.ContractMismatch, editPrepared(func(p *events.Prepared) {
		p.Binding.Resource = "account/b"
		rehash(p)
	})},
	{"cost bound, rehashed", audit.ContractMismatch, editPrepared(func(p *events.Prepared) {
		p.Binding.MaxCost = events.Amounts{"usd_cents": 1}
		rehash(p)
	})},
	{"expiry beyond the contract, rehashed", audit.ContractMismatch, editPrepared(func(p *events.Prepared) {
		p.Binding.ExpiresAt = p.Binding.ExpiresAt.Add(3600e9)
		rehash(p)
	})},
	{"another contract, rehashed", audit.OperationMismatch, editPrepared(func(p *events.Prepared) {
		p.Binding.OperationDigest = events.ZeroDigest
		rehash(p)
	})},
	{"another policy revision, rehashed", audit.Unauthorized, editPrepared(func(p *events.Prepared) {
		p.Binding.PolicyRevision++
		rehash(p)
	})},
	{"a task that the producer does not hold, rehashed", audit.Unauthorized, func(d *tamperedLog) events.Position {
		i, _ := findEvent[events.TaskOpened](d, "", 1)
		root := d.log[i].Events[0]
		data := root.Data.(events.TaskOpened)
		data.Holders, data.Parent = []events.Actor{"main/other"}, ""
		root.Data, root.TaskID, root.Actor = data, "private", rehearsal.Operator.Actor()
		d.appendEvent(i, root)
		return editEvent(d, d.sent, func(ev *event, p *events.Prepared) {
			p.Binding.TaskID, ev.TaskID = "private", "private"
			rehash(p)
		})
	}},
	{"another producer, rehashed", audit.Unauthorized, editPrepared(func(p *events.Prepared) {
		p.Context.Principal = "other"
		rehash(p)
	})},
	{"another user_id, rehashed", audit.Unauthorized, editPrepared(func(p *events.Prepared) {
		p.Context.Auth.UserID, _ = rehearsal.Key(rehearsal.Other).PublicKey()
		rehash(p)
	})},
	{"no user_id, rehashed", audit.Unauthorized, editPrepared(func(p *events.Prepared) {
		p.Context.Auth.UserID = ""
		rehash(p)
	})},
	{"the causal id of another effect, rehashed", audit.DuplicateCausalID, func(d *tamperedLog) events.Position {
		return editEvent(d, d.lost, func(ev *event, p *events.Prepared) {
			p.Context.CausalID, ev.CausalID = "sent", "sent"
			rehash(p)
		})
	}},
}
