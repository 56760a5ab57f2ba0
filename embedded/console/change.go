package console

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events"
)

// A change is one value that an operator changes, shown as "old → new".
type change struct {
	Label, Text string
	IsLarge     bool // an amount changes so much that its decimal point may be misplaced
}

// largeChangeFactor is the factor from which a change of an amount is flagged.
const largeChangeFactor = 10

func newAmountChange(units words.Units, label string, u events.Unit, before, after int64) change {
	low, high := min(before, after), max(before, after)
	return change{label, units.FormatChange(u, before, after), low > 0 && high/low >= largeChangeFactor}
}

type changes []change

// HasLarge reports whether any of the changes is flagged.
func (all changes) HasLarge() bool {
	return slices.ContainsFunc(all, func(c change) bool { return c.IsLarge })
}

// taskTerms are the terms of a task, as far as they are known. A term that is not set is absent if
// isComplete is true, and unknown otherwise.
type taskTerms struct {
	events.TaskAmended
	isComplete bool
}

// amend applies an amendment to the terms, and returns its changes.
func (t *taskTerms) amend(units words.Units, d events.TaskAmended) (all changes) {
	replace := func(label, before, after string) {
		if before == "" && t.isComplete {
			before = "none"
		}
		if before != "" {
			after = before + " → " + after
		}
		all = append(all, change{Label: label, Text: after})
	}
	for _, term := range []struct {
		label  string
		before *events.Amounts
		after  events.Amounts
	}{{"Budget", &t.Budgets, d.Budgets}, {"Exposure cap", &t.Exposure, d.Exposure}} {
		known := addAmounts(nil, *term.before)
		for _, u := range slices.Sorted(maps.Keys(term.after)) {
			if before, has := known[u]; !has {
				replace(term.label, "", units.Format(u, term.after[u]))
			} else if before != term.after[u] {
				all = append(all, newAmountChange(units, term.label, u, before, term.after[u]))
			}
			known[u] = term.after[u]
		}
		*term.before = known
	}
	if d.Limits != nil {
		var before []events.TaskLimit
		if t.Limits != nil {
			before = slices.Clone(*t.Limits)
		} else if !t.isComplete && len(*d.Limits) == 0 {
			replace("Limits", "", "none")
		}
		for _, l := range *d.Limits {
			i := slices.IndexFunc(before, func(old events.TaskLimit) bool {
				old.Max = l.Max
				return old == l
			})
			if i < 0 {
				replace(describeLimitKind(l), "", units.Format(l.Unit, l.Max))
				continue
			}
			if before[i].Max != l.Max {
				all = append(all, newAmountChange(units, describeLimitKind(l), l.Unit, before[i].Max, l.Max))
			}
			before = slices.Delete(before, i, i+1)
		}
		for _, l := range before {
			replace(describeLimitKind(l), units.Format(l.Unit, l.Max), "none")
		}
		t.Limits = d.Limits
	}
	if d.Holders != nil {
		replace("Holders", joinActors(t.Holders), joinActors(d.Holders))
		t.Holders = d.Holders
	}
	if d.ExpiresAt != 0 {
		replace("Expiry", formatMinute(t.ExpiresAt), formatMinute(d.ExpiresAt))
		t.ExpiresAt = d.ExpiresAt
	}
	// An amendment of the expiry can repeat the zone, with the offsets that it needs from then on.
	if d.Zone != nil && (t.Zone == nil || t.Zone.Name != d.Zone.Name) {
		before := ""
		if t.Zone != nil || t.isComplete {
			before = cmp.Or(t.Zone, &events.Zone{Name: "UTC"}).Name
		}
		replace("Time zone", before, d.Zone.Name)
		t.Zone = d.Zone
	}
	return all
}

// describeLimitKind describes everything about a limit except its amount, as in "Limit per day".
func describeLimitKind(l events.TaskLimit) string {
	if l.IsSoft() {
		return "Approval" + words.LiftedBy(l.Approvers, l.Approvals) + " above, " + words.LimitWindow(l)
	}
	return "Limit " + words.LimitWindow(l)
}

func joinActors(all []events.Actor) string {
	names := make([]string, len(all))
	for i, a := range all {
		names[i] = string(a)
	}
	return strings.Join(names, ", ")
}

// formatMinute formats a time to the minute. It returns "" for the zero time.
func formatMinute(at events.Instant) string {
	if at.IsZero() {
		return ""
	}
	return at.Time().Format("2006-01-02 15:04 UTC")
}
