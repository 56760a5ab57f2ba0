package match

import (
	"regexp"
	"slices"
	"strings"
)

// This file finds the words that mean "unpaid" in a text, and tells a status from a mention.

var (
	wordJoint = regexp.MustCompile(`(\p{Ll})(\p{Lu})`)
	phraseEnd = regexp.MustCompile(`[:;,.!|()\[\]*]| [-–/] `)
)

// plain normalizes a text, and separates the words of PaymentFailed and payment_failed.
func plain(text string) string {
	return normalize(strings.ReplaceAll(wordJoint.ReplaceAllString(text, "$1 $2"), "_", " "))
}

func splitWords(text string) []string {
	return strings.FieldsFunc(text, func(c rune) bool { return !isWordRune(c) })
}

// anyNumber stands for a word with a digit, and for a word of the key.
const anyNumber = "0"

func splitPhrases(text string, key []string) (phrases [][]string) {
	for _, phrase := range phraseEnd.Split(text, -1) {
		words := splitWords(phrase)
		for i, word := range words {
			if slices.Contains(key, word) || strings.ContainsFunc(word, isDigit) {
				words[i] = anyNumber
			}
		}
		phrases = append(phrases, words)
	}
	return phrases
}

func isFiller(word string) bool { return paymentWords[word] || auxiliaries[word] || word == anyNumber }

func withoutFillers(words []string) []string { return slices.DeleteFunc(slices.Clone(words), isFiller) }

// isSuccess excludes "available", which is more often said of a balance or of missing data.
func isSuccess(word string) bool {
	return paidStatuses[word] && word != "available" || progressWords[word]
}

// isUnpaid reports whether a normalized status is known to be no payment.
func isUnpaid(status string) bool {
	return unpaidMarks[status] || findUnpaidWords(splitWords(status)) != ""
}

// leadingUnpaidWords returns how many of the first words form one of [unpaidWords], or negate a success.
func leadingUnpaidWords(words []string) int {
	for n := 1; n <= min(3, len(words)); n++ {
		if unpaidWords[strings.Join(words[:n], " ")] {
			return n
		}
	}
	if rest, isNegated := strings.CutPrefix(words[0], "un"); isNegated && isSuccess(rest) {
		return 1
	}
	if words[0] == "not" {
		if i := slices.IndexFunc(words[1:], func(word string) bool { return !auxiliaries[word] }); i >= 0 && isSuccess(words[1+i]) {
			return i + 2
		}
	}
	return 0
}

// cutUnpaidWords splits words around the first that mean "unpaid".
func cutUnpaidWords(words []string) (before, found, after []string) {
	for i := range words {
		if n := leadingUnpaidWords(words[i:]); n > 0 {
			return words[:i], words[i : i+n], words[i+n:]
		}
	}
	return words, nil, nil
}

func findUnpaidWords(words []string) string {
	_, found, _ := cutUnpaidWords(words)
	return strings.Join(found, " ")
}

// findOpenStatus returns the status in "Error 51" and "Payment expired", but none in "Scheduled transfer".
func findOpenStatus(words []string) string {
	words = slices.DeleteFunc(slices.Clone(words), func(word string) bool { return word == anyNumber })
	for len(words) > 0 && isFiller(words[0]) {
		words = words[1:]
	}
	if status := strings.Join(words, " "); unpaidMarks[status] {
		return status
	}
	return ""
}

// statesUnpaid reports whether a phrase states a status, whatever its subject is. An unpaid word that describes
// something else, as in "refund for cancelled order" or "goods returned", is only a mention.
func statesUnpaid(phrase []string) bool {
	before, found, after := cutUnpaidWords(phrase)
	subject, rest := withoutFillers(before), withoutFillers(after)
	switch {
	case found == nil:
		return false
	case len(subject) == 0 && (len(rest) == 0 || causeWords[rest[0]]), followsPayment(phrase):
		return true
	case len(after) > 0 && !causeWords[after[0]]:
		return false
	}
	isAboutGoods := len(subject) > 0 && goods[subject[len(subject)-1]]
	return !isAboutGoods || slices.ContainsFunc(before, func(word string) bool { return paymentWords[word] })
}

// followsPayment accepts "wire rejected invalid IBAN", but not "wire Failed Ventures Ltd".
func followsPayment(phrase []string) bool {
	before, found, after := cutUnpaidWords(phrase)
	return found != nil && len(before) > 0 && paymentWords[before[len(before)-1]] &&
		!slices.ContainsFunc(after, func(word string) bool { return legalForms[word] })
}
