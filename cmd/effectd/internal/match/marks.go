package match

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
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
	return statusName.MatchString(name) && !otherTopic.MatchString(name) && !statusDetail.MatchString(name)
}

// isUnpaid reports whether a normalized status is known to be no payment.
func isUnpaid(status string) bool {
	return unpaidMarks[status] || findUnpaidWords(splitWords(status)) != ""
}

func splitWords(text string) []string {
	return strings.FieldsFunc(text, func(c rune) bool { return !isWordRune(c) })
}

// leadingUnpaidWords returns how many of the first words form one of [unpaidWords].
func leadingUnpaidWords(words []string) int {
	for n := 1; n <= min(2, len(words)); n++ {
		if unpaidWords[strings.Join(words[:n], " ")] {
			return n
		}
	}
	return 0
}

func findUnpaidWords(words []string) string {
	for i := range words {
		if n := leadingUnpaidWords(words[i:]); n > 0 {
			return strings.Join(words[i:i+n], " ")
		}
	}
	return ""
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
	name = strings.ReplaceAll(normalize(name), "_", " ")
	switch {
	case failureName.MatchString(name):
		return failureRole
	case paidStatuses[strings.TrimPrefix(name, "is ")]:
		return successRole
	case statusName.MatchString(name) && otherTopic.MatchString(name):
		return topicRole
	case statusName.MatchString(name), labelName.MatchString(name):
		return labelRole
	case partyName.MatchString(name):
		return partyRole
	}
	return textRole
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
		case role == failureRole && !isDenial(value) && !r.declaredPaid[value], role == successRole && refusals[value]:
			row.mark(i, r.file.Columns[i], true)
		case unpaidMarks[value] && !r.paid[value]:
			row.mark(i, r.file.Columns[i], role != topicRole)
		case incomingMarks[value] && row.amount >= 0:
			row.flow, row.flowColumn = incoming, i
		}
	}
}

func isDenial(value string) bool { return denials[value] || strings.Trim(value, "0.,-") == "" }

var phraseEnd = regexp.MustCompile(`[:;,.!|()\[\]*]| [-–/] `)

// markTexts examines the words within the cells of a row that names e. The words of its key mean nothing.
func (s *Statement) markTexts(row *Row, e *Entry) {
	otherWords := func(text string) []string {
		own := splitWords(normalize(e.Key + " " + e.alias))
		return slices.DeleteFunc(splitWords(text), func(word string) bool {
			return slices.Contains(own, word) || fillers[word] || strings.ContainsFunc(word, isDigit)
		})
	}
	for i, cell := range row.cells {
		role, value := s.roles[i], normalize(cell)
		if role == partyRole || s.paid[value] || !isUnpaid(value) {
			continue
		}
		if word := findUnpaidWords(otherWords(value)); word == "" || s.paid[word] {
			continue
		}
		// "Payment declined by the bank" states a status, and "for the cancelled order" may not.
		isStatus := slices.ContainsFunc(phraseEnd.Split(value, -1), func(phrase string) bool {
			words := otherWords(phrase)
			n := leadingUnpaidWords(words)
			return n > 0 && (n == len(words) || causeWords[words[n]])
		})
		row.mark(i, s.columns[i], role == labelRole || isStatus && role != topicRole)
	}
}
