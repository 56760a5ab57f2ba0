package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/big"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

const (
	run     = "outbox"
	timeout = 5 * time.Second // of a request to the ledger
)

type relay struct {
	ledger  *client.Client
	recheck time.Duration
}

type row struct {
	Step, Status, Reason, EffectID string
	Entry                          uint64
	Request                        []byte

	isAdmitted bool // the effect waits to be sent, and only a change ends that
}

// runRound reads one page of changes, and advances up to 300 rows by one status.
func (r relay) runRound(ctx context.Context, tx pgx.Tx) (isBusy bool, err error) {
	// The timeout releases the lock of a relay that hangs or has lost its network. A synchronous commit
	// also flushes the orders that were committed asynchronously (invariant O3).
	if _, err := tx.Exec(ctx, `set local idle_in_transaction_session_timeout = '30s'; set local synchronous_commit = on`); err != nil {
		return false, err
	}
	var cursor string
	if err := tx.QueryRow(ctx, `select cursor from outbox_cursor for update`).Scan(&cursor); err != nil {
		return false, err
	}
	reading, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	page, err := client.Call[wire.ChangesRequest, wire.Changes](reading, r.ledger, wire.EffectChanges,
		wire.ChangesRequest{After: cursor, Limit: 100, TimeoutMS: 1})
	if err != nil {
		return false, fmt.Errorf("read the changes after outbox_cursor: %w", err)
	}
	if _, err := tx.Exec(ctx, `update outbox_cursor set cursor = $1 where cursor <> $1`, page.Cursor); err != nil {
		return false, err
	}
	if page.Incomplete || cursor == "" { // invariants O5 and O8
		_, err := tx.Exec(ctx, `
			update outbox set status = 'ask_operator', reason = 'the ledger may have lost this step, whose status was ' || status
			where status not in ('new', 'conflict', 'done', 'ask_operator');
			update outbox set due = now(), entry = 0 where status not in ('new', 'conflict') and (due > now() or entry > 0)`)
		return false, err
	}

	// A row's status also depends on its earlier one, so an item or a denial only makes the row due.
	var changed []string
	for _, e := range page.Items {
		if e.RunID == run {
			changed = append(changed, string(e.Step))
		}
	}
	for _, d := range page.Denied {
		if d.RunID == run {
			changed = append(changed, string(d.CausalID))
		}
	}
	if _, err := tx.Exec(ctx, `update outbox set due = '-infinity' where step = any($1) and status not in ('new', 'conflict')`, changed); err != nil {
		return false, err
	}
	for _, status := range []string{"queued", "sending"} { // invariant O7
		rows, err := selectRows(ctx, tx, `status = '`+status+`' and due = 'infinity' and since < now() - interval '1 second' order by since`)
		if err != nil {
			return false, err
		}
		for _, o := range rows {
			if err := r.advance(ctx, tx, o, page.Position.Seq); err != nil {
				return false, err
			}
			if o.Status == status {
				break
			}
			isBusy = true
		}
	}
	rows, err := selectRows(ctx, tx, `due <= now() and (status <> 'new' or send_at is null or send_at <= now()) order by due`)
	if err != nil {
		return false, err
	}
	for _, o := range rows {
		if err := r.advance(ctx, tx, o, page.Position.Seq); err != nil {
			return false, err
		}
	}
	return isBusy || len(rows) > 0 || !page.IsEmpty(), nil
}

func selectRows(ctx context.Context, tx pgx.Tx, condition string) ([]*row, error) {
	selected, _ := tx.Query(ctx, `
		select step, status, reason, effect_id, entry, json_build_object('run_id', $1::text, 'causal_id', step,
			'task_id', task, 'operation', operation, 'payload', payload)::text
		from outbox where `+condition+` limit 100 for update skip locked`, run)
	return pgx.CollectRows(selected, pgx.RowToAddrOfStructByPos[row])
}

// advance publishes a row or looks it up, and saves it.
func (r relay) advance(ctx context.Context, tx pgx.Tx, o *row, entry uint64) (err error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if o.Status == "sending" {
		err = r.publish(ctx, o)
	} else {
		err = r.lookUp(ctx, o, entry)
	}
	if err == nil {
		err = r.save(ctx, tx, o)
	}
	if err != nil {
		return fmt.Errorf("step %s: %w", o.Step, err)
	}
	return nil
}

// publish puts the row's request in the queue. A second copy is harmless (invariant O2).
func (r relay) publish(ctx context.Context, o *row) error {
	// The ledger cannot report the denial of a request whose step it cannot read, so check that here.
	request, refusal := wire.Decode[wire.SubmitRequest](o.Request)
	if refusal == nil {
		refusal = checkNumbers(o.Request)
	}
	if refusal != nil {
		o.Status, o.Reason = "denied", refusal.Error()
		return nil //nolint:nilerr // the row has the refusal
	}
	switch _, err := r.ledger.Queue(ctx, request); {
	case err == nil:
		o.Status, o.Reason = "queued", ""
	case !errors.As(err, &refusal):
		return err
	case refusal.Code == wire.RecordTooLarge:
		o.Status, o.Reason = "denied", refusal.Error()
	default: // the queue is full
		o.Reason = refusal.Error()
	}
	return nil
}

// checkNumbers refuses valid JSON with a number that the ledger would round. PostgreSQL keeps every
// digit, but the ledger keeps the shortest decimal of the nearest float64.
func checkNumbers(request []byte) *wire.Error {
	d := json.NewDecoder(bytes.NewReader(request))
	d.UseNumber()
	for token, err := d.Token(); err == nil; token, err = d.Token() {
		number, ok := token.(json.Number)
		if !ok {
			continue
		}
		nearest, _ := number.Float64() // an overflow is infinite, which SetString rejects
		written, _ := new(big.Rat).SetString(number.String())
		kept, _ := new(big.Rat).SetString(fmt.Sprint(nearest))
		if written == nil || kept == nil || written.Cmp(kept) != 0 {
			return wire.FieldError(wire.InvalidPayload, "payload",
				fmt.Sprintf("the number %.40s would be rounded to %v; round it yourself, or write it as a string", number, nearest))
		}
	}
	return nil
}

// lookUp updates the row from a state of the ledger that includes the given entry.
func (r relay) lookUp(ctx context.Context, o *row, entry uint64) error {
	at := events.Position{Seq: max(entry, o.Entry)}.String() // another node of a cluster may lag
	e, err := r.ledger.Get(ctx, wire.GetRequest{RunID: run, CausalID: events.CausalID(o.Step), MinPosition: at})
	if err == nil && e.LatestAttempt != "" {
		e, err = r.ledger.Get(ctx, wire.GetRequest{EffectID: e.LatestAttempt, MinPosition: at})
	}
	var request *wire.RequestStatus
	if refusal, ok := errors.AsType[*wire.Error](err); ok && refusal.Code == wire.UnknownEffect {
		request = refusal.Request
	} else if err != nil {
		return err
	}
	o.update(e, request)
	return nil
}

// update sets the row's status from the step's latest attempt, or else from its request. Both may be absent.
func (o *row) update(e wire.Effect, request *wire.RequestStatus) {
	switch isKnown := e.EffectID != "" || request != nil; {
	case o.Status == "new" && isKnown: // invariant O3
		o.Status, o.Reason = "conflict", "an earlier request has used this step"
	case o.Status == "new":
		o.Status = "sending"
	case e.EffectID != "":
		o.Status, o.Reason, o.EffectID, o.Entry = string(e.Advice), describe(e), string(e.EffectID), e.Position.Seq
		o.isAdmitted = e.State == wire.StateAdmitted && e.Advice == wire.AdviceWait
	case o.Status == "queued" && !isKnown: // the queue has lost the request
		o.Status = "sending"
	case !isKnown, o.Status == "done": // keep a result that the ledger no longer has
	case request.State == wire.RequestQueued: // keep "ask_operator", because "queued" can be published again
	case request.Advice != "": // the step may have taken effect in spite of the denial
		o.Status, o.Reason = string(request.Advice), request.Refusal().Message
	default:
		message := strings.TrimPrefix(request.Message, request.Field+": ")
		o.Status, o.Reason = "denied", wire.FieldError(request.Code, request.Field, message).Error()
	}
}

// describe explains the advice. The outcome stays "succeeded" when a payment is returned or a job fails.
func describe(e wire.Effect) string {
	switch {
	case e.Undone:
		return "undone"
	case e.Collected:
		return string(e.Fate) + ": collected"
	case e.Completion != nil:
		return string(e.Completion.Outcome) + ": " + string(e.Completion.Reason)
	case e.Outcome != "":
		return string(e.Outcome) + ": " + string(e.Reason)
	case e.Reason == "" && e.AdmitError != nil:
		return string(e.AdmitError.Code) + ": " + e.AdmitError.Message
	}
	return cmp.Or(string(e.Reason), string(e.State))
}

// save stores the row, and schedules it. Advice that depends on the time or on another step is not among
// the changes, so a row is looked up again unless it is done, admitted or polled by invariant O7.
func (r relay) save(ctx context.Context, tx pgx.Tx, o *row) error {
	_, err := tx.Exec(ctx, `
		update outbox set status = $2, reason = $3, effect_id = $4, entry = $5,
			since = case when status = $2 and since is not null then since else clock_timestamp() end,
			due = case
				when $2 = 'sending' and status <> 'sending' then least(due, now())
				when $2 in ('done', 'conflict', 'sending', 'queued') or $7 then 'infinity'
				else now() + $6::interval end
		where step = $1`, o.Step, o.Status, o.Reason, o.EffectID, o.Entry, r.recheck, o.isAdmitted)
	return err
}
