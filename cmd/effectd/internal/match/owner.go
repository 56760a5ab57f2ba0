package match

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/go-json-experiment/json"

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
func checkOwner(e *Entry, row *Row, others []*Entry) (Class, string) {
	switch {
	case row.isBefore(e.At):
		return Differs, "the row is dated before the effect"
	case row.date.earliest > e.At.Add(maxBookingDelay):
		return Ambiguous, fmt.Sprintf("the row may be a later payment, because it is dated more than %d days after the effect", maxBookingDays)
	case e.rival != "":
		return Ambiguous, "the row also fits an effect of the operation " + string(e.rival)
	case wasSentInGap(others):
		return Ambiguous, "the row may be the payment that was recorded with --already-sent"
	case e.restoredAt != 0 && row.date.earliest <= e.restoredAt:
		return Ambiguous, "the row may be a payment that a restore lost, because no date shows that it is newer than the restore"
	}
	return Resolvable, ""
}

func wasSentInGap(entries []*Entry) bool {
	return slices.ContainsFunc(entries, func(e *Entry) bool { return e.isAlreadySent })
}

// restores collects the traces that restores leave in effects. No verb tells an operator of a gap.
type restores struct {
	times    []events.Instant
	firstUse map[events.Digest]events.Instant // by store
	// unclaimed holds the effects that were settled without a claim. Only their histories show why.
	unclaimed []events.EffectID
	hasClaims bool // an older node reports no claims at all
}

func (r *restores) note(x *wire.Effect) {
	if x.Unknown != nil && x.Unknown.Reason == events.ReasonHistoryMissing {
		r.times = append(r.times, x.Unknown.Since)
	}
	if x.SentAt != 0 {
		r.hasClaims = true
	} else if x.State == wire.StateSettled {
		r.unclaimed = append(r.unclaimed, x.EffectID)
	}
	if x.Receipt == nil {
		return
	}
	if first, isKnown := r.firstUse[x.Receipt.StoreFingerprint]; !isKnown || x.Receipt.CommittedAt < first {
		r.firstUse[x.Receipt.StoreFingerprint] = x.Receipt.CommittedAt
	}
}

// readHistories finds the gaps whose effects have all been settled. Without a claim, only a gap makes an
// effect unknown.
func (r *restores) readHistories(ctx context.Context, l Ledger) error {
	if !r.hasClaims {
		return nil
	}
	for _, id := range r.unclaimed {
		history, err := l.History(ctx, wire.HistoryRequest{EffectID: id})
		if err != nil {
			return err
		}
		for _, item := range history.Items {
			var event struct {
				Type events.Type    `json:"type"`
				Time events.Instant `json:"time"`
			}
			if err := json.Unmarshal(item.Event, &event); err != nil {
				return err
			}
			if event.Type == events.TypeUnknown {
				r.times = append(r.times, event.Time)
			}
		}
	}
	return nil
}

// mark gives each entry the time of the last restore before its send.
func (r *restores) mark(entries []*Entry) {
	stores := slices.Sorted(maps.Values(r.firstUse))
	times := slices.Concat(r.times, stores[min(1, len(stores)):])
	slices.Sort(times)
	for _, e := range entries {
		if i, _ := slices.BinarySearch(times, e.At+1); i > 0 {
			e.restoredAt = times[i-1]
		}
	}
}

// findRivals marks the unknown entries whose key and amount an effect of another operation has too,
// because one account can serve several operations.
func findRivals(ctx context.Context, l Ledger, o *Options, report wire.Report, open []*Entry, seen *restores) error {
	ix, _ := (&Result{Options: *o, unkeyed: map[int64]bool{}}).groupEntries(open)
	visit := func(x *wire.Effect) {
		seen.note(x)
		if other := NewEntry(x, o); other.standing != notPerformed {
			for _, g := range slices.Concat(ix.find(other.Step), ix.find(x.BusinessKey)) {
				g.markRival(other, x.Operation)
			}
		}
	}
	for _, row := range report.Items {
		if row.Operation == o.Operation || row.Unit != o.Unit {
			continue
		}
		if err := scan(ctx, l, row.Operation, report.Position, visit); err != nil {
			return err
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
