package match

import (
	"cmp"
	"slices"
)

// A flow is the direction that a column other than the amount gives to a row.
type flow int8

const (
	outgoing flow = -1
	incoming flow = 1
)

func isNegative(row *Row) bool { return row.amount < 0 }

// orient decides which rows are payments, and which are returns. In a statement without signs, it
// signs the amounts by their direction. In any other, the sign is the better evidence: the type D
// can stand for a deposit.
//
// Without --sign or --where, incoming rows are the payments only if most of the file is incoming,
// including the rows of all charged effects (at least two), and none is described as a return.
func (r *Result) orient(groups []*group, rows []*Row) {
	s := r.statement
	votes := map[flow]int{}
	for _, g := range groups {
		if all := slices.Concat(g.rows, g.excluded); len(all) == 1 && g.isChargedInFull() {
			votes[cmp.Or(all[0].flow, outgoing)]++
		}
	}
	// Unrecorded returns look the same as payments that the operation collects, so those need more evidence.
	seemsToCollect := r.Sign >= 0 && votes[incoming] >= minExamples && votes[incoming] > 2*votes[outgoing]
	switch {
	case votes[outgoing] > votes[incoming]: // whatever the flags select
		r.paysOut = true
	case s.selectsIncoming:
		r.collects = true
	case r.Sign > 0:
		r.collects = seemsToCollect || s.hasSignColumn
	case seemsToCollect && votes[outgoing] == 0:
		r.collects = r.isMostlyIncome(groups, rows)
	}
	if r.Sign > 0 && !r.paysOut && isSignedLikeAnAccount(rows) {
		r.collects = true
	}
	has := func(f flow) bool { return slices.ContainsFunc(rows, func(row *Row) bool { return row.flow == f }) }
	hasDirections := has(outgoing) || has(incoming)
	r.isSignedByDirection = hasDirections && r.Unit != "" && !s.hasCredits && !slices.ContainsFunc(rows, isNegative)
	switch {
	case !r.isSignedByDirection:
		if r.Sign == 0 {
			r.Sign, r.IsSignInDoubt = r.inferSign(groups, slices.DeleteFunc(slices.Clone(rows), func(row *Row) bool { return row.isExcluded }))
		}
	case r.collects, seemsToCollect:
		negate(rows, outgoing)
		r.Sign, r.IsSignInDoubt = 1, !r.collects
	case has(outgoing), r.Sign < 0:
		negate(rows, outgoing)
		r.Sign = -1
	default: // only the credits are labeled
		negate(rows, incoming)
		r.Sign = 1
	}
}

// isMostlyIncome reports whether most rows are incoming, and none of those is described as a return.
func (r *Result) isMostlyIncome(groups []*group, rows []*Row) bool {
	for _, g := range groups {
		if slices.ContainsFunc(g.rows, func(row *Row) bool { return row.flow == incoming && r.findReturnWord(g.entries[0], row) != "" }) {
			return false
		}
	}
	balance := 0
	for _, row := range rows {
		balance += int(cmp.Or(row.flow, outgoing))
	}
	return balance > 0
}

// isSignedLikeAnAccount reports whether the positive rows are exactly the incoming ones, among negative others.
func isSignedLikeAnAccount(rows []*Row) bool {
	return slices.ContainsFunc(rows, isNegative) &&
		!slices.ContainsFunc(rows, func(row *Row) bool { return row.amount > 0 && row.flow != incoming })
}

func negate(rows []*Row, f flow) {
	for _, row := range rows {
		if row.flow == f {
			row.amount = -row.amount
		}
	}
}

func (g *group) hasReturn() bool {
	return slices.ContainsFunc(g.entries, func(e *Entry) bool { return e.returned > 0 })
}

func (g *group) isChargedInFull() bool {
	return !g.hasReturn() && slices.ContainsFunc(g.entries, func(e *Entry) bool { return e.standing == charged })
}

// inferSign returns the sign that most keys have. That alone would take the returns on a later
// statement for payments, so the sign is in doubt unless the charged effects and the file as a whole
// support it. Banks show returns as positive amounts, so that sign needs a clearer majority.
func (r *Result) inferSign(groups []*group, rows []*Row) (sign int64, isInDoubt bool) {
	keys, ofCharged, lateCredits := map[int]int{}, 0, 0
	for _, g := range groups {
		sign := prevailingSign(g.rows)
		if g.isChargedInFull() {
			ofCharged += sign
		}
		switch {
		case sign == 0:
		case !g.hasReturn(), len(g.rows) > 2:
			keys[sign]++
		case r.findReturnWord(g.entries[0], g.rows[0]) != "":
			keys[-sign]++
		case sign > 0 && !slices.ContainsFunc(g.entries, func(e *Entry) bool { return e.returned == 0 || e.At >= r.Since }):
			lateCredits++
		}
	}
	hasOtherDebits := slices.ContainsFunc(r.Findings, func(f Finding) bool { return f.Class == OnlyInStatement && isNegative(f.Rows[0]) })
	positive, negative, file := keys[1], keys[-1], prevailingSign(rows)
	switch {
	case positive > negative:
		mayBeIncome := ofCharged == 0 && hasOtherDebits && r.By.CanRecur()
		return 1, file <= 0 || positive <= 2*negative || ofCharged < 0 || mayBeIncome
	case negative > positive:
		mayBeReversals := file == 0 && ofCharged == 0 && r.statement.hasCredits
		return -1, file > 0 || ofCharged > 0 || mayBeReversals
	case lateCredits > 0: // their payments precede the period
		return -1, positive > 0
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
