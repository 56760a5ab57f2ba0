package match

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// maxBookingDelay is longer than a bank takes to book a payment, and shorter than a month.
const (
	maxBookingDays  = 20
	maxBookingDelay = maxBookingDays * 24 * time.Hour
)

// checkOwner looks for a sign that a row is another payment with the same step or business key
// (invariant T5).
//
// The row resolves nothing in these cases:
//   - It is dated before the send or more than [maxBookingDelay] after it.
//   - Another of its dates is much older than the send.
//   - An effect of another operation has that key and amount.
//   - The step was sent with several idempotency keys, because an attempt was replaced.
//   - A request with that key was stopped by --already-sent.
//   - The effect was sent after a restore, and no date shows that the row is newer than the restore.
func (r *Result) checkOwner(e *Entry, row *Row, others []*Entry) (Class, string) {
	switch old := r.statement.findOldDate(e, row); {
	case row.isBefore(e.At):
		return Differs, r.statement.describeAge(row)
	case row.date.earliest > e.At.Add(maxBookingDelay):
		return Ambiguous, fmt.Sprintf("the row may be a later payment, because it is dated more than %d days after the effect", maxBookingDays)
	case old >= 0:
		return Ambiguous, fmt.Sprintf("the row may be an earlier payment, because its %s is %.80q; if another column has the booking date, "+
			"pass it to --date-column", r.statement.columns[old], row.cells[old])
	case e.rival != "":
		return Ambiguous, "the row also fits an effect of the operation " + string(e.rival)
	case slices.ContainsFunc(others, e.isAttemptWithOtherKey):
		return Ambiguous, "the step was sent with several idempotency keys, so the row may be an earlier attempt; use --by key, " +
			"or ask the service, and settle the effect " + string(e.ID) + " with its answer"
	case wasSentInGap(others):
		return Ambiguous, "the row may be the payment that was recorded with --already-sent"
	case e.restoredAt != 0 && row.date.earliest <= e.restoredAt:
		return Ambiguous, "the row may be a payment that a restore lost, because no date shows that it is newer than the restore"
	}
	return Resolvable, ""
}

func (e *Entry) isAttemptWithOtherKey(other *Entry) bool {
	return e.Run == other.Run && e.Step == other.Step && e.stepKey != other.stepKey
}

func wasSentInGap(entries []*Entry) bool {
	return slices.ContainsFunc(entries, func(e *Entry) bool { return e.isAlreadySent })
}

// lastRestore returns the end of the newest gap before a send, or zero.
func (o *Options) lastRestore(sent events.Instant) (at events.Instant) {
	for _, g := range o.Gaps {
		if g.ConfirmedAt <= sent {
			at = max(at, g.ConfirmedAt)
		}
	}
	return at
}

// findRivals marks the unknown entries whose key and amount an effect of another operation has too,
// because one account can serve several operations.
func findRivals(ctx context.Context, l Ledger, o *Options, report wire.Report, open []*Entry) error {
	ix, _ := (&Result{Options: *o, unkeyed: map[int64]bool{}}).groupEntries(open)
	amounts := map[int64]bool{}
	for _, e := range open {
		amounts[e.requested] = true
	}
	for _, row := range report.Items {
		if row.Operation == o.Operation || row.Unit != o.Unit {
			continue
		}
		var others []*Entry
		if err := scan(ctx, l, row.Operation, report.Position, func(x *wire.Effect) {
			other := NewEntry(x, o)
			hasAmount := amounts[other.requested] || amounts[other.Amount]
			if hasAmount && other.standing != notPerformed {
				other.alias, others = x.BusinessKey, append(others, other)
			}
		}); err != nil {
			return err
		}
		if err := readFields(ctx, l, o.By.Fields(), others); err != nil {
			return err
		}
		for _, other := range others {
			for _, g := range slices.Concat(ix.findIn([]string{other.Step}), ix.findIn([]string{other.alias}), ix.findIn(other.parts)) {
				g.markRival(other, row.Operation)
			}
		}
	}
	return nil
}

func (g *group) markRival(other *Entry, operation events.OperationName) {
	for _, e := range g.entries {
		if e.requested == other.requested || e.requested == other.Amount {
			e.rival = operation
		}
	}
}
