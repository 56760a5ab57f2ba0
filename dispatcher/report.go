package dispatcher

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/go-json-experiment/json"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/dispatcher/spool"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wait"
	"github.com/effectd/effectd/events/wire"
)

// report makes a result durable: in the log, or, while the ledger does not take
// it, in the spool, where room was taken before the claim (D5). Bookkeeping is never
// cancelled.
func (d *Dispatcher) report(e *aggregate.Effect, nonce string, r aggregate.Result, room place) {
	r = r.In(d.ledger.State().Format())
	report := aggregate.Report{EffectID: e.ID, IntentSHA256: e.IntentSHA256(), Nonce: nonce, Result: r}
	var record spool.Record
	var spooled, stale bool // stale: the spool may have a copy, complete or not
	copied := make(chan struct{})
	// The ledger retries an append for many seconds, and a crash in that time would lose the result.
	slow := time.AfterFunc(d.cfg.SpoolAfter, func() {
		defer close(copied)
		var err error
		record, err = d.putResult(room, e, nonce, r)
		spooled, stale = err == nil, !errors.Is(err, spool.ErrExists)
	})
	err := d.record(context.Background(), report)
	if !slow.Stop() {
		<-copied
	}
	if err == nil {
		if stale {
			d.unspool(e.ID)
		}
		return
	}
	d.cfg.Logger.Warn("the ledger does not take a result: it is spooled", "effect_id", e.ID, "error", err)
	report.AuditIncomplete = true // from here on it waits outside of the log
	refused := errors.Is(err, errRefused)
	for !spooled {
		if record, err = d.putResult(room, e, nonce, r); err == nil {
			break
		}
		// Neither log nor spool: it is in memory, and lost only with the process.
		d.cfg.Logger.Error("a result is in neither log nor spool: it is tried again", "effect_id", e.ID, "error", err)
		never := refused && (errors.Is(err, spool.ErrExists) || errors.Is(err, spool.ErrTooLarge))
		if never || !wait.For(d.life, d.cfg.Retry) {
			return // the claim stays without a report and becomes unknown
		}
		if !refused && d.record(context.Background(), report) == nil {
			if !errors.Is(err, spool.ErrExists) {
				d.unspool(e.ID)
			}
			return
		}
	}
	if refused {
		return // asking again would be refused again: it is kept for an operator
	}
	d.sends.Add(1)
	go func() {
		defer d.sends.Done()
		for d.active.Load() {
			if !wait.For(d.life, d.cfg.Retry) {
				return
			}
			if err := d.replay(d.life, record); err == nil || errors.Is(err, errRefused) {
				return
			}
		}
	}()
}

// putResult writes a result to the spool, and returns the record. If the record is too large, it
// leaves out the service's result, because the outcome matters more.
func (d *Dispatcher) putResult(room place, e *aggregate.Effect, nonce string, r aggregate.Result) (spool.Record, error) {
	record := spool.Record{EffectID: e.ID, IntentSHA256: e.IntentSHA256(), Nonce: nonce, Result: events.CanonicalOf(r)}
	if current := d.ledger.State().Effect(e.ID); current != nil && current.Claim != nil {
		record.Claim = current.Claim.Position
	}
	err := room.Put(record)
	if errors.Is(err, spool.ErrTooLarge) {
		r.Evidence.Result, r.Evidence.ResultSealed = nil, ""
		record.Result = events.CanonicalOf(r)
		err = room.Put(record)
	}
	return record, err
}

// unspool removes the copy of a result that is in the log. A copy that stays is harmless, because
// the ledger records a result only once.
func (d *Dispatcher) unspool(id events.EffectID) {
	if err := d.spool.Remove(id); err != nil {
		d.cfg.Logger.Warn("cannot remove a recorded result from the spool", "effect_id", id, "error", err)
	}
}

// place is where a result can be kept: a slot of the spool, or the spool.
type place interface{ Put(spool.Record) error }

// errRefused: the ledger does not know the claim of a result, so the log must have lost
// the claim. The result is evidence all the same, and its file is kept.
var errRefused = errors.New("the ledger knows no such claim")

// record appends a report.
func (d *Dispatcher) record(ctx context.Context, r aggregate.Report) error {
	o, err := d.ledger.Do(ctx, events.SystemActor, r)
	if err != nil {
		return err
	}
	if o.Refusal == nil {
		return nil
	}
	d.cfg.Logger.Error("a result was refused", "effect_id", r.EffectID, "code", o.Refusal.Code, "message", o.Refusal.Message)
	switch o.Refusal.Code {
	case wire.UnknownEffect, wire.Forbidden:
		return errRefused
	}
	return o.Refusal // not decided, as with a clock that is not trusted: it may be taken later
}

// Replay reports what an earlier life of the node left in the spool. It fails if
// the ledger does not take one: then nothing may be ended as lost yet. A record
// that cannot be read, or whose claim the log does not have, holds up no other, and
// its file is kept.
func (d *Dispatcher) Replay(ctx context.Context) error {
	records, damaged, err := d.spool.All()
	if err != nil {
		return fmt.Errorf("spool: %w", err)
	}
	for _, fault := range damaged {
		if fault.Newer { // without it what it reports would be taken for lost
			return fmt.Errorf("spool: %s: %w", fault.Name, events.ErrNewer)
		}
		d.cfg.Logger.Error("a spooled result is damaged and is kept aside", "file", fault.Name, "reason", fault.Reason)
	}
	for _, r := range records {
		if err := d.replay(ctx, r); err != nil && !errors.Is(err, errRefused) {
			return err
		}
	}
	return nil
}

// replay reports one spooled result, and forgets it once it is recorded.
func (d *Dispatcher) replay(ctx context.Context, r spool.Record) error {
	var result aggregate.Result
	if err := json.Unmarshal(r.Result, &result, json.RejectUnknownMembers(true)); err != nil {
		d.cfg.Logger.Error("a spooled result does not decode and is kept aside", "effect_id", r.EffectID, "error", err)
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	if err := d.record(ctx, aggregate.Report{EffectID: r.EffectID, IntentSHA256: r.IntentSHA256, Nonce: r.Nonce, Result: result, AuditIncomplete: true}); err != nil {
		return err
	}
	return d.spool.Remove(r.EffectID)
}
