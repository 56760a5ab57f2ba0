package match

import (
	"bytes"
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/effectd/effectd/aggregate/sheet"
	"github.com/effectd/effectd/events"
)

// A Line is a finding as it is printed. Its amounts are in minor units, and absent for a side that
// has nothing to show.
type Line struct {
	Class     Class             `json:"class"`
	Key       string            `json:"key"`
	Lines     []int             `json:"lines,omitempty"`
	Effects   []events.EffectID `json:"effect_ids,omitempty"`
	Ledger    *int64            `json:"ledger_amount,omitzero"`
	Statement *int64            `json:"statement_amount,omitzero"`
	Detail    string            `json:"detail,omitzero"`
}

func (f *Finding) firstLine() int {
	if len(f.Rows) == 0 {
		return math.MaxInt
	}
	return f.Rows[0].Line
}

// Describe returns the printed form of a finding.
func (r *Result) Describe(f Finding) Line {
	l := Line{Class: f.Class, Detail: f.Detail}
	var ledger, statement int64
	for _, row := range f.Rows {
		l.Key, l.Lines = row.Text, append(l.Lines, row.Line)
		if r.Unit != "" && row.status == booked {
			statement, l.Statement = addAmounts(statement, r.netOf(row)), &statement
		}
	}
	for _, e := range f.Entries {
		l.Key, l.Effects = e.Key, append(l.Effects, e.ID)
		if other := r.respelled[e]; other != nil {
			l.Detail = strings.TrimPrefix(l.Detail+"; effect "+string(other.ID)+" may be the same payment under another spelling", "; ")
		}
		if r.Unit != "" {
			ledger, l.Ledger = addAmounts(ledger, e.Amount), &ledger
		}
	}
	return l
}

// JoinLines returns the line numbers, separated by spaces.
func (l Line) JoinLines() string { return join(l.Lines, strconv.Itoa) }

// JoinEffects returns the effect IDs, separated by spaces.
func (l Line) JoinEffects() string {
	return join(l.Effects, func(id events.EffectID) string { return string(id) })
}

func join[T any](all []T, format func(T) string) string {
	texts := make([]string, len(all))
	for i, x := range all {
		texts[i] = format(x)
	}
	return strings.Join(texts, " ")
}

// A Sum is the total of some findings on both sides.
type Sum struct {
	Ledger    int64 `json:"ledger_amount"`
	Statement int64 `json:"statement_amount"`
}

func (s Sum) plus(l Line) Sum {
	if l.Ledger != nil {
		s.Ledger = addAmounts(s.Ledger, *l.Ledger)
	}
	if l.Statement != nil {
		s.Statement = addAmounts(s.Statement, *l.Statement)
	}
	return s
}

// A Summary counts the findings of every class.
type Summary struct {
	Counts map[Class]int `json:"counts"`
	Unit   events.Unit   `json:"unit,omitzero"`
	Sums   map[Class]Sum `json:"sums,omitempty"`
	// Settled is the number of findings that agree because the command has settled them.
	Settled int `json:"settled"`
	// SuspectedDuplicates is the number of [Result.Respellings].
	SuspectedDuplicates int `json:"suspected_duplicates,omitzero"`
}

// Summarize adds up the findings.
func (r *Result) Summarize() Summary {
	s := Summary{Counts: map[Class]int{}, Unit: r.Unit, Sums: map[Class]Sum{}, SuspectedDuplicates: len(r.Respellings)}
	for _, class := range Classes {
		s.Counts[class] = 0
	}
	for _, f := range r.Findings {
		s.Counts[f.Class]++
		if r.Unit != "" {
			s.Sums[f.Class] = s.Sums[f.Class].plus(r.Describe(f))
		}
	}
	return s
}

// FindingsCSV returns a file with one row for each finding.
func (r *Result) FindingsCSV() []byte {
	out := newCSV("class", "key", "lines", "effect_ids", "ledger_amount", "statement_amount", "unit", "detail")
	for _, f := range r.Findings {
		l := r.Describe(f)
		out.add(string(l.Class), sheet.Quote(l.Key), sheet.Quote(l.JoinLines()), sheet.Quote(l.JoinEffects()),
			r.decimal(l.Ledger), r.decimal(l.Statement), r.unitCell(), sheet.Quote(l.Detail))
	}
	return out.finish()
}

// UnknownCSV returns the effects that are still unknown, with the details that a service needs to look
// for them. [ReadReviews] reads the file.
func (r *Result) UnknownCSV() []byte {
	out := newCSV(idColumn, "run_id", "step", "key", "key_sent", "sent_at", "amount", "unit", reviewColumn)
	for _, f := range r.Findings {
		for _, e := range f.ToAskAbout() {
			amount := r.Describe(Finding{Entries: []*Entry{e}}).Ledger
			out.add(sheet.Quote(string(e.ID)), sheet.Quote(string(e.Run)), sheet.Quote(e.Step), sheet.Quote(e.Key), sheet.Quote(e.KeySent),
				e.At.String(), r.decimal(amount), r.unitCell(), sheet.Quote(e.token()))
		}
	}
	return out.finish()
}

// ToAskAbout returns the unknown effects that no row can have paid.
func (f *Finding) ToAskAbout() []*Entry {
	if !f.HasOldRow && f.Class != StillUnknown || f.mayBeExcluded {
		return nil
	}
	return f.missing
}

// CountOmitted returns the number of unknown effects that are neither resolvable nor in [Result.UnknownCSV].
func (r *Result) CountOmitted() int {
	omitted := map[*Entry]bool{} // a row with several keys repeats their effects
	for _, f := range r.Findings {
		for _, e := range f.Entries {
			if e.standing == unknown && f.Class != Resolvable && f.Class != Agrees && !slices.Contains(f.ToAskAbout(), e) {
				omitted[e] = true
			}
		}
	}
	return len(omitted)
}

func (r *Result) decimal(n *int64) string {
	if n == nil {
		return ""
	}
	return r.Units.Decimal(r.Unit, *n)
}

func (r *Result) unitCell() string {
	if c, isMoney := r.Units.Currency(r.Unit); isMoney {
		return sheet.Quote(c.Code)
	}
	return sheet.Quote(string(r.Unit))
}

const byteOrderMark = "\ufeff"

// A csvFile collects rows whose cells are already quoted.
type csvFile struct{ bytes.Buffer }

func newCSV(header ...string) *csvFile {
	f := &csvFile{}
	f.WriteString(byteOrderMark)
	f.add(header...)
	return f
}

func (f *csvFile) add(cells ...string) { f.WriteString(strings.Join(cells, ",") + "\r\n") }

// finish returns the file. Like other exports, it has a byte-order mark only if it is not ASCII.
func (f *csvFile) finish() []byte {
	if text := f.Bytes()[len(byteOrderMark):]; utf8.RuneCount(text) == len(text) {
		return text
	}
	return f.Bytes()
}
