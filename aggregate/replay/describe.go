package replay

import (
	"cmp"
	"maps"
	"slices"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events"
)

// describe summarizes an event, and compares it with the revision that it replaces.
func (r *Reader) describe(rec Record) Item {
	item := Item{Record: rec, Summary: r.Units.Event(rec.Event)}
	remark := words.Attribution(events.AttributionOf(rec.Event.Data))
	if d, isStart := rec.Event.Data.(events.LedgerOpened); isStart {
		remark = r.describePreviousStop(rec.Position, d)
	}
	if remark != "" {
		item.Summary += "; " + remark
	}
	if !r.Diffs {
		return item
	}
	var err error
	if item.Diff, err = r.diff(rec); err != nil {
		item.Diff = []words.TextLine{{Text: "the changes cannot be shown, because an earlier entry is unreadable: " + err.Error()}}
	}
	return item
}

func (r *Reader) diff(rec Record) ([]words.TextLine, error) {
	switch d := rec.Event.Data.(type) {
	case events.PolicyChanged:
		if d.Revision == 1 {
			return []words.TextLine{{Text: "this is the first policy; to see it, run effectd policy show --as-of " + rec.Position.String()}}, nil
		}
		old, err := previousData[events.PolicyChanged](r, rec)
		return words.DiffText(old.Policy, d.Policy), err
	case events.OperationRegistered:
		old, err := previousData[events.OperationRegistered](r, rec)
		return words.DiffText(old.Contract, d.Contract), err
	case events.AccessChanged:
		old, err := previousData[events.AccessChanged](r, rec)
		return words.DiffUsers(old.Users, d.Users), err
	case events.LimitsChanged:
		old, err := r.previousLimits(rec)
		return words.DiffLimits(old, d.Limits), err
	case events.TaskAmended:
		old, err := r.previousTerms(rec)
		return r.Units.DiffTasks(old, amend(old, d)), err
	default:
		return nil, nil
	}
}

// previous returns the revision that an event replaces, or nil.
func (r *Reader) previous(rec Record) (*Record, error) {
	topic, number := revisionOf(rec.Event)
	switch {
	case number <= 1:
		return nil, nil
	case r.Lookup != nil:
		return r.Lookup(topic, events.Position{}, rec.Position)
	}
	return r.scanner.previous(r.Read, topic, revision{rec.Position, number})
}

// previousData returns the data of the revision that an event replaces, or the zero value.
func previousData[T events.Data](r *Reader, rec Record) (data T, err error) {
	old, err := r.previous(rec)
	if old != nil {
		data, _ = old.Event.Data.(T)
	}
	return data, err
}

// previousLimits returns the limits that an event replaces. Revision 1 has no event of its own, but
// every later one does.
func (r *Reader) previousLimits(rec Record) (events.Limits, error) {
	if _, number := revisionOf(rec.Event); number > 2 {
		old, err := previousData[events.LimitsChanged](r, rec)
		return old.Limits, err
	}
	first, err := readRecord(r.Read, events.Position{Seq: 1})
	if err != nil || first.Format < 2 { // in format 1, each start could change the limits
		return events.Limits{}, err
	}
	opened, _ := first.Event.Data.(events.LedgerOpened)
	return opened.Limits, nil
}

// previousTerms returns the terms of a task before an amendment.
func (r *Reader) previousTerms(rec Record) (terms events.TaskOpened, err error) {
	var amendments []events.TaskAmended
	old, err := r.previous(rec)
	for ; old != nil; old, err = r.previous(*old) {
		if d, isAmendment := old.Event.Data.(events.TaskAmended); isAmendment {
			amendments = append(amendments, d)
		} else {
			terms, _ = old.Event.Data.(events.TaskOpened)
		}
	}
	for _, d := range slices.Backward(amendments) {
		terms = amend(terms, d)
	}
	return terms, err
}

func amend(t events.TaskOpened, d events.TaskAmended) events.TaskOpened {
	t.Budgets, t.Exposure = mergeAmounts(t.Budgets, d.Budgets), mergeAmounts(t.Exposure, d.Exposure)
	t.ExpiresAt, t.Zone = cmp.Or(d.ExpiresAt, t.ExpiresAt), cmp.Or(d.Zone, t.Zone)
	if len(d.Holders) > 0 {
		t.Holders = d.Holders
	}
	if d.Limits != nil {
		t.Limits = *d.Limits
	}
	return t
}

func mergeAmounts(old, changed events.Amounts) events.Amounts {
	all := events.Amounts{}
	maps.Copy(all, old)
	maps.Copy(all, changed)
	return all
}
