package match

import (
	"fmt"
	"slices"
)

// This file handles the rows that are older than every effect with their key (invariant T11).

// isTooOldFor allows for backdating, unless the user has named the column of the booking date.
func (r *Row) isTooOldFor(e *Entry) bool {
	return r.isDateNamed && r.isBefore(e.At) || r.isBefore(e.At.Add(-maxBookingDelay))
}

// isOld is false after --already-sent, because that payment precedes its record.
func (g *group) isOld(row *Row) bool {
	return !slices.ContainsFunc(g.entries, func(e *Entry) bool { return e.isAlreadySent || !row.isTooOldFor(e) })
}

func (s *Statement) describeAge(row *Row) string {
	return fmt.Sprintf("line %d is dated before the effect (%.80q)", row.Line, row.cells[s.date])
}

// classify compares the rows and the effects of a key that is on the statement.
func (r *Result) classify(g *group) Finding {
	first := slices.IndexFunc(g.rows, g.isOld)
	if first < 0 {
		return r.classifyRows(g)
	}
	current := *g
	current.rows = slices.DeleteFunc(slices.Clone(g.rows), g.isOld)
	isAbsent := len(current.rows) == 0
	if isAbsent {
		current.rows = g.rows
	}
	f := r.classifyRows(&current)
	f.Rows = g.rows
	mayHavePaid := slices.IndexFunc(g.rows, func(row *Row) bool { return row.status != void && g.isOld(row) })
	if f.Class == Agrees && mayHavePaid < 0 {
		return f
	}
	age := r.statement.describeAge(g.rows[max(first, mayHavePaid)])
	switch {
	case g.isShared, !isAbsent && f.Class != Agrees && f.Class != Resolvable:
		f.Detail += "; besides, " + age
		f.HasOldRow = true
		return f
	case isAbsent:
		age += ", and no later row with this key was compared"
	case mayHavePaid >= 0:
		age += ", so it may be an earlier payment with this key"
	}
	f = Finding{Class: Differs, Entries: f.Entries, Rows: g.rows, Detail: age, HasOldRow: true, differsOnlyByAge: true}
	if i := slices.IndexFunc(g.entries, func(e *Entry) bool { return e.canBeSent && e.standing == notPerformed }); i >= 0 && mayHavePaid >= 0 {
		f.Detail += "; the effect can still be sent, so if that would pay twice, run effectd revoke " + string(g.entries[i].ID)
	}
	if isAbsent {
		r.noteMissing(&f, g)
	}
	return f
}

// noteMissing lists the unknown effects of a key that has only old rows, unless another row or date may show a payment.
func (r *Result) noteMissing(f *Finding, g *group) {
	f.mayBeExcluded = slices.ContainsFunc(g.excluded, func(row *Row) bool { return r.mayBePayment(row) && !g.isOld(row) })
	for _, e := range f.Entries {
		mayFit := slices.ContainsFunc(g.rows, func(row *Row) bool { return r.statement.hasFittingDate(e, row) })
		if e.standing == unknown && r.isInPeriod(e.At) && !e.isForeign && !e.isFromGap && !mayFit {
			f.missing = append(f.missing, e)
		}
	}
}

// hasFittingDate reports whether any column of dates allows the row to be the effect's.
func (s *Statement) hasFittingDate(e *Entry, row *Row) bool {
	for i, reader := range s.dates {
		if date, err := reader.read(row.cells[i]); err == nil && date.latest >= e.At {
			return true
		}
	}
	return false
}
