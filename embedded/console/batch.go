package console

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A batch is the layout of several effects on the signing page. It changes only the order in which
// they are shown. They are signed, and their budgets are forecast, in the order of their selection.
type batch struct {
	// Tool calls keep their cards, because code does not fit in a row.
	FlaggedCalls, OtherCalls []*approval
	Groups                   []*batchGroup
	ExpiresAt                events.Instant // the earliest of any effect
	Validity                 time.Duration  // the shortest of any effect
}

// A batchGroup is a part of the table whose rows have the same terms, which the page states once.
type batchGroup struct {
	Items   []*approval
	Total   events.Amounts
	concern concern
}

// A concern ranks the reasons to look closely at an effect. The most serious is the lowest.
type concern int

const (
	concernWarning concern = iota // the effect has a warning of its own
	concernShortfall
	concernLimit
	concernNone
)

func (v *userRequest) concernAbout(a *approval) concern {
	p := a.Pending
	isDoubted := func(id events.EffectID) bool {
		x := v.Visible(id)
		if x == nil {
			return false
		}
		return x.StepInDoubt || x.Undone || x.Unapplied != nil || len(x.Contradicted) > 0
	}
	switch {
	case a.Denied != nil, p.Revoked != "", p.Duplicate != nil, len(p.Earlier) > 0, p.Replaces != nil, len(p.Rivals) > 0,
		a.Lookalikes() != nil, p.Previewed != nil && p.Previewed.Failed != "":
		return concernWarning
	case isDoubted(a.EffectID), slices.ContainsFunc(p.References, func(r wire.Referenced) bool { return isDoubted(r.EffectID) }):
		return concernWarning
	case a.Shortfall != "":
		return concernShortfall
	case len(p.Limits) > 0:
		return concernLimit
	}
	return concernNone
}

// terms identifies everything that the heading of a's group states.
func (a *approval) terms() string {
	p := a.Pending
	parts := []string{string(a.Principal), a.PolicyReason(), a.Shortfall, fmt.Sprint(p.Approvals, p.Needed, p.Quorums)}
	if a.Shortfall != "" {
		parts = append(parts, a.Remedy, words.ApproxDuration(a.Validity()))
	}
	for _, l := range p.Limits {
		parts = append(parts, string(events.CanonicalOf(l)), fmt.Sprint(p.Lifts.OrZero().HasLimit(l.TaskID, l.TaskLimit)))
	}
	return fmt.Sprintf("%q", parts)
}

// newBatch puts the exceptions first: effects with a warning, those that would not be sent now, and
// those above a limit. Among equals, a small group precedes a large one.
func (v *userRequest) newBatch(items []*approval) *batch {
	b := &batch{ExpiresAt: items[0].ExpiresAt, Validity: items[0].Validity()}
	groups := map[string]*batchGroup{}
	for _, a := range items {
		b.ExpiresAt, b.Validity = min(b.ExpiresAt, a.ExpiresAt), min(b.Validity, a.Validity())
		switch c := v.concernAbout(a); {
		case a.Tool != "" && c == concernNone:
			b.OtherCalls = append(b.OtherCalls, a)
		case a.Tool != "":
			b.FlaggedCalls = append(b.FlaggedCalls, a)
		default:
			key := fmt.Sprint(c, a.terms())
			g := groups[key]
			if g == nil {
				g = &batchGroup{concern: c}
				groups[key], b.Groups = g, append(b.Groups, g)
			}
			g.Items, g.Total = append(g.Items, a), addAmounts(g.Total, a.MaxCost)
		}
	}
	slices.SortStableFunc(b.Groups, func(x, y *batchGroup) int {
		return cmp.Or(cmp.Compare(x.concern, y.concern), len(x.Items)-len(y.Items))
	})
	return b
}

// Heading follows the number of the group's effects.
func (g *batchGroup) Heading() string {
	return map[concern]string{concernWarning: "with a warning", concernShortfall: "that would not be sent now", concernLimit: "above a limit",
		concernNone: "without a warning"}[g.concern]
}

// HasWarnings reports whether each row is followed by its own warnings.
func (g *batchGroup) HasWarnings() bool { return g.concern == concernWarning }

// RowFields returns a's fields, except one that the row already shows as its amount.
func (p *page) RowFields(a *approval) []fieldRow {
	amount := p.units.FormatCost(a.MaxCost)
	return slices.DeleteFunc(slices.Clone(a.Fields), func(f fieldRow) bool { return f.Amount == amount })
}
