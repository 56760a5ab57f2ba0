package match

import (
	"context"
	"encoding/json/jsontext"
	"slices"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/cmd/effectd/internal/paging"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A Ledger answers the queries that [ReadBooks] needs.
type Ledger interface {
	List(context.Context, wire.ListRequest) (wire.List[wire.Effect], error)
	Report(context.Context, wire.ReportRequest) (wire.Report, error)
	Fields(context.Context, events.EffectID) (map[string]jsontext.Value, error)
}

// Books holds the effects of an operation that the user can see, oldest first.
type Books struct {
	Entries []*Entry
	// IsRestricted is set if the policy may hide effects from the user.
	IsRestricted bool
	// Unlisted is the number of performed effects that reports count, but that the list lacks. They were
	// collected, unless they ended without effect while the list was read.
	Unlisted int64
	// Foreign is the number of effects of the period that are in other currencies.
	Foreign int
}

// ReadBooks lists all effects of the operation (invariant T4). `now` is the ledger's time.
func ReadBooks(ctx context.Context, l Ledger, o *Options, now events.Instant) (*Books, error) {
	// The report comes first: an effect that ends without effect afterward can then overstate the
	// collected effects, but cannot conceal one.
	report, err := wire.ReadWholeReport(wire.ReportRequest{By: []wire.Dimension{wire.ByOperation}, Until: now.String()},
		func(r wire.ReportRequest) (wire.Report, error) { return l.Report(ctx, r) })
	if err != nil {
		return nil, err
	}
	b := &Books{IsRestricted: slices.Contains(report.Restricted, o.Operation)}
	for _, row := range report.Items {
		if row.Operation == o.Operation && row.Unit == aggregate.UnitEffects {
			b.Unlisted = row.Count
		}
	}
	if err := scan(ctx, l, o.Operation, report.Position, func(x *wire.Effect) {
		if admittedAt(x) < now && isCounted(x, report.Position) {
			b.Unlisted = max(0, b.Unlisted-1)
		}
		e := NewEntry(x, o)
		b.Entries = append(b.Entries, e)
		if e.isForeign && e.standing != notPerformed && o.isInPeriod(e.At) {
			b.Foreign++
		}
	}); err != nil {
		return nil, err
	}
	slices.Reverse(b.Entries)
	if err := readFields(ctx, l, o.By.Fields(), b.Entries); err != nil {
		return nil, err
	}
	open := slices.DeleteFunc(slices.Clone(b.Entries), func(e *Entry) bool { return e.standing != unknown })
	if !o.By.CanRecur() || len(open) == 0 {
		return b, nil
	}
	return b, findRivals(ctx, l, o, report, open)
}

// scan visits the effects of an operation, newest first.
func scan(ctx context.Context, l Ledger, operation events.OperationName, from events.Position, visit func(*wire.Effect)) error {
	return paging.EachEffect(ctx, l, wire.ListRequest{Operation: operation, MinPosition: from.String()}, visit)
}

// isCounted reports whether a report at a position counts x in the unit `effects`.
func isCounted(x *wire.Effect, at events.Position) bool {
	if x.Receipt != nil && at.Less(x.Receipt.DurablePosition) {
		return false
	}
	if x.State != wire.StateSettled {
		return len(x.Reservation) > 0
	}
	return x.Outcome != events.OutcomeNoEffect ||
		slices.ContainsFunc(x.Contradicted, func(c events.Contradicted) bool { return c.Cost[aggregate.UnitEffects] > 0 })
}
