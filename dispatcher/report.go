package dispatcher

import (
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/dispatcher/spool"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/wire"
)

// report stores a result durably in the log. If the ledger does not accept the result, report
// writes it to the spool instead, using the slot that was reserved before the effect was claimed
// (invariant D5). Reporting cannot be canceled.
func (d *Dispatcher) report(e *aggregate.Effect, nonce string, r aggregate.Result, slot recordWriter) {
	r = r.Embeddable()
	report := aggregate.Report{EffectID: e.ID, IntentSHA256: e.IntentSHA256(), Nonce: nonce, Result: r}
	var record spool.Record
	// stale is true if the spool may contain a full or partial copy of the result
	var spooled, stale bool
	copied := make(chan struct{})
	// Spool the result if the append is slow. The ledger may retry an append for many seconds, and
	// a crash during that time would lose the result.
	slow := time.AfterFunc(d.cfg.SpoolAfter, func() {
		defer close(copied)
		var err error
		record, err = d.spoolResult(slot, e, nonce, r)
		spooled, stale = err == nil, !errors.Is(err, spool.ErrExists)
	})
	err := d.appendReport(context.Background(), report)
	if !slow.Stop() {
		<-copied
	}
	if err == nil {
		if stale {
			d.removeFromSpool(e.ID)
		}
		return
	}
	d.cfg.Logger.Warn("cannot record the result in the ledger; writing it to the spool", "effect_id", e.ID, "error", err)
	report.AuditIncomplete = true // record that the result is being appended to the log late
	refused := errors.Is(err, errUnknownClaim)
	for !spooled {
		record, err = d.spoolResult(slot, e, nonce, r)
		if err == nil {
			break
		}
		// The result exists only in memory, and is lost if the process exits.
		d.cfg.Logger.Error("cannot write the result to the log or the spool; will retry", "effect_id", e.ID, "error", err)
		never := refused && (errors.Is(err, spool.ErrExists) || errors.Is(err, spool.ErrTooLarge))
		if never || !wait.For(d.sendCtx, d.cfg.Retry) {
			return // the result is never reported, so the effect will become unknown
		}
		if !refused && d.appendReport(context.Background(), report) == nil {
			if !errors.Is(err, spool.ErrExists) {
				d.removeFromSpool(e.ID)
			}
			return
		}
	}
	if refused {
		// a retry would also be refused, so leave the record in the spool for an operator to review
		return
	}
	d.followUps.Go(func() {
		for wait.For(d.sendCtx, d.cfg.Retry) {
			if err := d.replay(d.sendCtx, record); err == nil || errors.Is(err, errUnknownClaim) {
				return
			}
		}
	})
}

// spoolResult writes a result to the spool and returns the record. If the record is too large, it
// drops the `result` value and keeps the outcome.
func (d *Dispatcher) spoolResult(slot recordWriter, e *aggregate.Effect, nonce string, r aggregate.Result) (spool.Record, error) {
	record := spool.Record{EffectID: e.ID, IntentSHA256: e.IntentSHA256(), Nonce: nonce, Result: events.CanonicalOf(r)}
	if current := d.ledger.State().Effect(e.ID); current != nil && current.Claim != nil {
		record.Claim = current.Claim.Position
	}
	err := slot.Put(record)
	if errors.Is(err, spool.ErrTooLarge) {
		r.Evidence.Result, r.Evidence.ResultSealed = nil, ""
		record.Result = events.CanonicalOf(r)
		err = slot.Put(record)
	}
	return record, err
}

// removeFromSpool removes a result from the spool after it has been recorded in the log. If the
// removal fails, the leftover copy is harmless, because the ledger records each result only once.
func (d *Dispatcher) removeFromSpool(id events.EffectID) {
	if err := d.spool.Remove(id); err != nil {
		d.cfg.Logger.Warn("cannot remove a recorded result from the spool", "effect_id", id, "error", err)
	}
}

// A recordWriter stores a result. It is either a reserved spool slot or the spool itself.
type recordWriter interface{ Put(spool.Record) error }

// errUnknownClaim is returned when the ledger has no record of the claim that a result belongs to,
// which means that the claim was lost from the log. The result is kept in the spool, because it is
// still evidence of what happened.
var errUnknownClaim = errors.New("the ledger does not contain the claim that this result belongs to")

// appendReport appends a result report to the log.
func (d *Dispatcher) appendReport(ctx context.Context, r aggregate.Report) error {
	o, err := d.ledger.Do(ctx, events.SystemActor, r)
	if err != nil {
		return err
	}
	if o.Refusal == nil {
		return nil
	}
	d.cfg.Logger.Error("the ledger refused to record an effect's result", "effect_id", r.EffectID, "code", o.Refusal.Code, "message", o.Refusal.Message)
	switch o.Refusal.Code {
	case wire.UnknownEffect, wire.Forbidden:
		return errUnknownClaim
	}
	return o.Refusal // a temporary refusal, such as an untrusted clock; a retry may succeed
}

// Replay reports the results that a previous run of this node left in the spool. It returns an
// error if the ledger does not accept one of them. In that case, the caller must not treat any open
// claim as lost, because its result may still be in the spool.
//
// If a record is unreadable or its claim is not in the log, Replay skips the record and leaves it
// in the spool.
func (d *Dispatcher) Replay(ctx context.Context) error {
	records, damaged, err := d.spool.All()
	if err != nil {
		return fmt.Errorf("spool: %w", err)
	}
	for _, record := range damaged {
		// a newer version wrote this record, and skipping it would make its result appear lost
		if record.Newer {
			return fmt.Errorf("spool: %s: %w", record.Name, events.ErrNewer)
		}
		d.cfg.Logger.Error("skipping a damaged record and leaving it in the spool", "file", record.Name, "reason", record.Reason)
	}
	for _, r := range records {
		if err := d.replay(ctx, r); err != nil && !errors.Is(err, errUnknownClaim) {
			return err
		}
	}
	return nil
}

// replay reports one spooled result, and removes it from the spool once it is recorded.
func (d *Dispatcher) replay(ctx context.Context, r spool.Record) error {
	var result aggregate.Result
	if err := json.Unmarshal(r.Result, &result, json.RejectUnknownMembers(true)); err != nil {
		d.cfg.Logger.Error("cannot decode a spooled result; leaving it in the spool", "effect_id", r.EffectID, "error", err)
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	if err := d.appendReport(ctx, aggregate.Report{EffectID: r.EffectID, IntentSHA256: r.IntentSHA256, Nonce: r.Nonce, Result: result, AuditIncomplete: true}); err != nil {
		return err
	}
	return d.spool.Remove(r.EffectID)
}
