package match

import (
	"cmp"
	"slices"
	"strings"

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
	// KeyColumns is [Statement.KeyColumns].
	KeyColumns int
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
	// Fee is set if the only difference is what the service has kept of a recorded return.
	Fee *Fee
	// HasOldRow is set if a row is older than every effect with its key.
	HasOldRow bool

	differsOnlyByAge bool
	missing          []*Entry // the unknown effects of the period that have no row, or only old ones
	mayBeExcluded    bool     // the payment may be a row that --where leaves out, or that has only a part of the key
}

// HasRowOfUnknown reports whether a row names an unknown effect.
func (f *Finding) HasRowOfUnknown() bool {
	return len(f.Rows) > 0 && slices.ContainsFunc(f.Entries, func(e *Entry) bool { return e.standing == unknown })
}

// A Result holds the findings of a comparison.
type Result struct {
	Options  // with the sign that was used
	Findings []Finding
	// MatchedRows is the number of rows that name an effect.
	MatchedRows int
	// IsSignInDoubt is set if payments cannot be told from returns. Nothing is resolvable then.
	IsSignInDoubt bool
	// HasFewExamples is set if too few rows agree to show how a payment looks.
	HasFewExamples bool
	// Notes has the lines that were ignored as a balance or a disclaimer.
	Notes []int
	// Excluded is the number of rows that name an effect, but that --where leaves out.
	Excluded int
	// Respellings are suspicions, which change no class.
	Respellings []Respelling

	statement           *Statement
	unmatched           []*Row // the rows that name no effect, including those that --where leaves out
	collects            bool   // the operation's payments are incoming
	paysOut             bool   // the rows of most charged effects are not incoming
	isSignedByDirection bool
	lineOrder           int // see [findLineOrder]
	// unkeyed holds the amounts of the effects that a row may refer to although they lack the key.
	unkeyed map[int64]bool
	// respelled has the other effect of each pair in Respellings.
	respelled map[*Entry]*Entry
}

// maxNamedEntries limits the effects that each key adds to the finding of a row with several keys.
const maxNamedEntries = 10

// Compare classifies every row, and every effect that a row names or that is expected in the period.
// It fails if an unreadable line names an effect. A statement can be compared only once.
func Compare(entries []*Entry, s *Statement, o Options) (*Result, error) {
	r := &Result{Options: o, statement: s, unkeyed: map[int64]bool{}, Findings: make([]Finding, 0, max(len(entries), len(s.rows)))}
	ix, groups := r.groupEntries(entries)
	rows := make([]*Row, 0, len(s.rows))
	for _, row := range s.rows {
		switch named := ix.findIn(row.keys); {
		case row.isNote && len(named) == 0:
			r.Notes = append(r.Notes, row.Line)
		case row.fault != nil:
			return nil, row.fault
		default:
			rows = append(rows, row)
			r.assign(row, named)
		}
	}
	r.orient(groups, rows)
	r.lineOrder = findLineOrder(rows)
	for _, g := range groups {
		if len(g.rows) > 0 {
			r.Findings = append(r.Findings, r.classify(g))
		} else if !g.isShared {
			r.addMissing(g)
		}
	}
	r.checkLikeness(groups)
	r.checkAgreements()
	r.checkPartialKeys(ix)
	r.findRespellings(entries)
	slices.SortStableFunc(r.Findings, func(a, b Finding) int { return cmp.Compare(a.firstLine(), b.firstLine()) })
	return r, nil
}

func (r *Result) groupEntries(entries []*Entry) (*index, []*group) {
	ix := &index{by: r.By, groups: make(map[string]*group, len(entries)), paths: map[path]*group{}}
	var groups []*group
	for _, e := range entries {
		key := normalize(e.Key)
		g := ix.groups[key]
		if g == nil {
			g = &group{}
			groups = append(groups, g)
		}
		g.entries = append(g.entries, e)
		if key != "" {
			ix.add(key, g)
		}
		if len(e.parts) > 1 {
			ix.addParts(e.parts, g)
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
	ix.addUnescaped(groups)
	return ix, groups
}

// assign adds a row to the group that it names, or else gives it a finding of its own.
func (r *Result) assign(row *Row, named []*group) {
	if len(named) == 0 {
		r.unmatched = append(r.unmatched, row)
	}
	if len(named) == 1 {
		r.statement.markTexts(row, named[0].entries[0])
	}
	if row.isExcluded {
		r.Excluded += min(len(named), 1)
		for _, g := range named {
			g.excluded = append(g.excluded, row)
		}
		return
	}
	if len(named) == 0 {
		r.Findings = append(r.Findings, Finding{Class: OnlyInStatement, Rows: []*Row{row}, Detail: row.remark})
		return
	}
	r.MatchedRows++
	if len(named) == 1 {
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
func (r *Result) addMissing(g *group) {
	for _, e := range g.entries {
		if !r.isInPeriod(e.At) || e.isForeign {
			continue
		}
		f := Finding{Entries: []*Entry{e}}
		switch e.standing {
		case charged, failedInFull:
			f.Class = OnlyInLedger
		case unknown:
			f.Class = StillUnknown
			if !e.isFromGap {
				f.missing = f.Entries
			}
		default:
			continue
		}
		r.noteExcluded(&f, g)
		if e.Key == "" {
			f.Detail = "the effect has no " + string(r.By) + ", so the statement was not searched for it"
		}
		if e.isFromGap {
			f.Detail = strings.TrimSuffix("its key is listed as already sent, at any time during the gap; "+f.Detail, "; ")
		}
		if e.running != "" {
			f.Detail = strings.TrimSuffix("the call "+e.running+"; "+f.Detail, "; ")
		}
		r.Findings = append(r.Findings, f)
	}
}
