package match

import (
	"fmt"
	"slices"
	"strings"
	"unicode"
)

// This file finds the cells that mark a row as unpaid (invariants T6 and T8).

// findStatus returns the column that acts as Status under another name, or -1. It prefers one with a known value.
func (r *rowReader) findStatus(samples [][]string) int {
	found, hasAddress := -1, slices.ContainsFunc(r.file.Columns, addressName.MatchString)
	for i, name := range r.file.Columns {
		if !isStatusName(name) || r.isKeyOrAmount(i) || len(samples[i]) == 0 {
			continue
		}
		if slices.ContainsFunc(samples[i], func(cell string) bool { return paidStatuses[normalize(cell)] || isUnpaid(normalize(cell)) }) {
			return i
		}
		isAbbreviated := !slices.ContainsFunc(samples[i], func(cell string) bool { return len(cell) != 2 })
		if isRegion := regionName.MatchString(name) && (hasAddress || isAbbreviated); !isRegion && found < 0 {
			found = i
		}
	}
	return found
}

func isStatusName(name string) bool {
	name = plain(name)
	return statusName.MatchString(name) && !otherTopic.MatchString(name) && !holderTopic.MatchString(name) && !statusDetail.MatchString(name)
}

// A role is what a column's name reveals about its cells.
type role uint8

const (
	textRole    role = iota
	labelRole        // a status or a kind of transaction
	partyRole        // a name, in which any word can occur
	topicRole        // the status of something other than the payment
	failureRole      // any value but "no" means unpaid
	successRole      // "no" means unpaid
)

func roleOf(name string) role {
	name = plain(name)
	subject := strings.Join(slices.DeleteFunc(splitWords(name), func(word string) bool { return isFiller(word) || word == "flag" }), " ")
	switch {
	case failureName.MatchString(name), failureName.MatchString(subject):
		return failureRole
	case isSuccess(subject):
		return successRole
	case statusName.MatchString(name) && otherTopic.MatchString(name):
		return topicRole
	case statusName.MatchString(name), labelName.MatchString(name):
		return labelRole
	case isPartyName(name):
		return partyRole
	}
	return textRole
}

// isPartyName accepts Payee bank and Company name, but not Bank response.
func isPartyName(name string) bool {
	isOther := func(word string) bool {
		return len(word) > 3 && !partyName.MatchString(word) && !numberName.MatchString(word)
	}
	return strings.Contains(name, "name") || partyName.MatchString(name) && !slices.ContainsFunc(splitWords(name), isOther)
}

// mark records a cell that speaks against a payment. Unless that is certain, it only prevents a settlement.
func (row *Row) mark(column int, name string, isCertain bool) {
	if row.isMarked {
		return
	}
	row.isMarked, row.markColumn = isCertain, column
	row.doubt = fmt.Sprintf("the row may not be a payment, because its %s is %.80q", name, row.cells[column])
}

// readMarks examines the whole cells of a row, in every column.
func (r *rowReader) readMarks(row *Row) {
	for i, cell := range row.cells {
		if cell == "" || r.isKeyOrAmount(i) {
			continue
		}
		switch value, role := normalize(cell), r.roles[i]; {
		case !r.declaredPaid[value] && (role == failureRole && !isDenial(value) || role == successRole && isRefusal(value)):
			row.mark(i, r.file.Columns[i], true)
		case unpaidMarks[value] && !r.paid[value]:
			row.mark(i, r.file.Columns[i], role != topicRole)
		case incomingMarks[value] && row.amount >= 0:
			row.flow, row.flowColumn = incoming, i
		}
	}
}

func isDenial(value string) bool { return denials[value] || strings.Trim(value, "0.,-") == "" }

func isRefusal(value string) bool {
	return refusals[value] || strings.Contains(value, "0") && isDenial(value)
}

// markTexts examines the words within the cells of a row that names e. The words of its key mean nothing.
func (s *Statement) markTexts(row *Row, e *Entry) {
	key := e.Key + " " + e.alias
	own := splitWords(normalize(key) + " " + plain(key))
	hasPaidStatus := s.status >= 0 && s.paid[normalize(row.cells[s.status])]
	for i, cell := range row.cells {
		if !strings.ContainsFunc(cell, unicode.IsLetter) || s.paid[normalize(cell)] {
			continue
		}
		role, phrases := s.roles[i], splitPhrases(plain(cell), own)
		words := slices.Concat(phrases...)
		switch found := findUnpaidWords(words); {
		case s.paid[found]:
		case role == partyRole:
			if found != "" && slices.ContainsFunc(phrases, followsPayment) {
				row.mark(i, s.columns[i], true)
			}
		case found == "":
			if open := findOpenStatus(words); open != "" && !s.paid[open] {
				row.mark(i, s.columns[i], role != topicRole && !isDetail(s.columns[i]))
			}
		case role == topicRole:
			row.mark(i, s.columns[i], voidStatuses[found] && !hasPaidStatus)
		default:
			row.mark(i, s.columns[i], role == labelRole || slices.ContainsFunc(phrases, statesUnpaid))
		}
	}
}
