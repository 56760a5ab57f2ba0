package match

import (
	"cmp"
	"slices"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A Class is the result of comparing one key.
type Class string

// These are the classes. The specification defines them.
const (
	Agrees          Class = "agrees"
	Resolvable      Class = "resolvable"
	StillUnknown    Class = "still_unknown"
	Differs         Class = "differs"
	Duplicated      Class = "duplicated"
	OnlyInLedger    Class = "only_in_ledger"
	OnlyInStatement Class = "only_in_statement"
	Ambiguous       Class = "ambiguous"
)

// Classes lists every class, in the order in which they are shown.
var Classes = []Class{Agrees, Resolvable, StillUnknown, Differs, Duplicated, OnlyInLedger, OnlyInStatement, Ambiguous}

// Options describes a comparison.
type Options struct {
	Operation events.OperationName
	By        By
	// KeyTemplate is the operation's `unique.key`.
	KeyTemplate string
	// Unit is the unit of the statement's amounts. If it is empty, amounts are not compared.
	Unit  events.Unit
	Units words.Units
	// Since and Until are the period that the statement covers. Zero means unbounded.
	Since, Until events.Instant
	// Sign is the sign of a payment on the statement: 1, -1, or 0 to infer it.
	Sign int64
	Gaps []wire.Gap
}

func (o *Options) isInPeriod(at events.Instant) bool {
	if at < o.Since {
		return false
	}
	return o.Until == 0 || at < o.Until
}

// A Finding relates rows to effects. A resolvable finding has one entry, and its payment is the
// first row.
type Finding struct {
	Class   Class
	Entries []*Entry
	Rows    []*Row
	Detail  string
}

// A Result holds the findings of a comparison.
type Result struct {
	Options  // with the sign that was used
	Findings []Finding
	// MatchedRows is the number of rows that name an effect.
	MatchedRows int
	// IsSignInDoubt is set if payments cannot be told from returns. Nothing is resolvable then.
	IsSignInDoubt bool

	// unkeyed holds the amounts of the effects that a row may refer to although they lack the key.
	unkeyed map[int64]bool
}

// maxNamedEntries limits the effects that each key adds to the finding of a row with several keys.
const maxNamedEntries = 10

// Compare classifies every row, and every effect that a row names or that is expected in the period.
func Compare(entries []*Entry, rows []*Row, o Options) *Result {
	r := &Result{Options: o, unkeyed: map[int64]bool{}, Findings: make([]Finding, 0, max(len(entries), len(rows)))}
	ix, groups := r.groupEntries(entries)
	for _, row := range rows {
		r.assign(row, ix.find(row.Text))
	}
	if r.Sign == 0 {
		r.Sign, r.IsSignInDoubt = inferSign(groups, rows)
	}
	for _, g := range groups {
		if len(g.rows) > 0 {
			r.Findings = append(r.Findings, r.classify(g))
		} else if !g.isShared {
			r.addMissing(g.entries)
		}
	}
	slices.SortStableFunc(r.Findings, func(a, b Finding) int { return cmp.Compare(a.firstLine(), b.firstLine()) })
	return r
}

func (r *Result) groupEntries(entries []*Entry) (*index, []*group) {
	ix := &index{by: r.By, groups: make(map[string]*group, len(entries))}
	var groups []*group
	for _, e := range entries {
		key := normalize(e.Key)
		g := ix.groups[key]
		if g == nil {
			g = &group{}
			groups = append(groups, g)
		}
		if g.entries = append(g.entries, e); key != "" {
			ix.add(key, g)
		}
		if e.lacksCurrentKey && e.standing != notPerformed {
			r.unkeyed[e.requested] = true
		}
	}
	for _, g := range groups {
		for _, e := range g.entries {
			if alias := normalize(e.alias); alias != "" && ix.groups[alias] == nil {
				ix.add(alias, g)
			}
		}
	}
	return ix, groups
}

// assign adds a row to the group that it names, or else gives it a finding of its own.
func (r *Result) assign(row *Row, named []*group) {
	if len(named) == 0 {
		r.Findings = append(r.Findings, Finding{Class: OnlyInStatement, Rows: []*Row{row}, Detail: row.remark})
		return
	}
	if r.MatchedRows++; len(named) == 1 {
		named[0].rows = append(named[0].rows, row)
		return
	}
	f := Finding{Class: Ambiguous, Rows: []*Row{row}, Detail: "the row names several keys"}
	for _, g := range named {
		g.isShared = true
		f.Entries = append(f.Entries, g.entries[:min(len(g.entries), maxNamedEntries)]...)
	}
	r.Findings = append(r.Findings, f)
}

// addMissing reports the effects that the statement should show, but that no row names.
func (r *Result) addMissing(entries []*Entry) {
	for _, e := range entries {
		if !r.isInPeriod(e.At) || e.isForeign {
			continue
		}
		f := Finding{Entries: []*Entry{e}}
		switch e.standing {
		case charged, failedInFull:
			f.Class = OnlyInLedger
		case unknown:
			f.Class = StillUnknown
		default:
			continue
		}
		if e.Key == "" {
			f.Detail = "the effect has no " + string(r.By) + ", so the statement was not searched for it"
		}
		r.Findings = append(r.Findings, f)
	}
}

// inferSign returns the sign that most keys have. That alone would take the returns on a later
// statement for payments, so the sign is in doubt unless the file as a whole supports it. Banks show
// returns as positive amounts, so that sign needs a clearer majority.
func inferSign(groups []*group, rows []*Row) (sign int64, isInDoubt bool) {
	keys := map[int]int{}
	for _, g := range groups {
		keys[prevailingSign(g.rows)]++
	}
	positive, negative, file := keys[1], keys[-1], prevailingSign(rows)
	switch {
	case positive > negative:
		return 1, file <= 0 || positive <= 2*negative
	case negative > positive:
		return -1, file > 0
	}
	return int64(cmp.Or(file, -1)), positive > 0
}

func prevailingSign(rows []*Row) int {
	balance := 0
	for _, row := range rows {
		balance += cmp.Compare(row.amount, 0)
	}
	return cmp.Compare(balance, 0)
}
