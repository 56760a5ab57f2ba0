// Package spelling recognizes two spellings of one step name or business key, such as Acme
// GmbH/INV-1 and Acme/INV-1. It maps each to fingerprints, so callers need not compare all pairs.
package spelling

import (
	"html"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/unicode/norm"

	"github.com/effectd/effectd/aggregate/operation"
)

// Fingerprints returns strings that two names share if their parts have the same groups of digits, and
// differ only in case, spacing, punctuation, accents or a trailing legal form. Each argument is one way
// to split the name. A single part has no fingerprint, because Müller and Muller can be two people.
func Fingerprints(splits ...[]string) (all []string) {
	for _, parts := range splits {
		if len(parts) < 2 {
			continue
		}
		var whole, bare []byte
		for _, part := range parts {
			part = operation.NormalizeKey(unescapeHTML(part))
			words := splitWords(part)
			if len(words) == 0 {
				words = []word{{text: part}}
			}
			whole = append(appendWords(whole, words), 0)
			bare = append(appendWords(bare, withoutLegalForm(words)), 0)
		}
		// The legal form is also kept, because it is not a word of its own in AcmeGmbH.
		for _, text := range []string{string(whole), string(bare)} {
			for _, a := range []string{"a", "aa"} {
				if f := strings.ReplaceAll(text, "å", a); !slices.Contains(all, f) {
					all = append(all, f)
				}
			}
		}
	}
	return all
}

// unescapeHTML restores the punctuation that an export from a web page leaves as &amp; or &#39;.
func unescapeHTML(text string) string {
	if !strings.Contains(text, ";") { // the library also reads &reg in Hans&regina
		return text
	}
	return html.UnescapeString(text)
}

// A word is a run of letters or of digits.
type word struct {
	text     string
	gap      string // the characters before it
	isNumber bool
}

// latinLetters replaces the letters that Unicode does not decompose, and the apostrophes that it counts as letters.
var latinLetters = strings.NewReplacer("ø", "o", "æ", "ae", "œ", "oe", "ł", "l", "đ", "d", "ð", "d", "þ", "th", "ħ", "h", "ı", "i",
	"a\u030a", "å", "ʹ", "'", "ʻ", "'", "ʼ", "'", "ʽ", "'", "ʾ", "'", "ʿ", "'", "ˈ", "'", "ꞌ", "'")

// removeAccents keeps å, which has two transcriptions, and the marks of scripts in which they are vowels.
func removeAccents(text string) string {
	if utf8.RuneCountInString(text) == len(text) {
		return text
	}
	return strings.Map(func(r rune) rune {
		if r >= 0x300 && r <= 0x36f || unicode.Is(unicode.Cf, r) {
			return -1
		}
		return r
	}, latinLetters.Replace(norm.NFD.String(text)))
}

func isLetter(r rune) bool { return unicode.IsLetter(r) || unicode.IsMark(r) }

func splitWords(text string) (words []word) {
	for text = removeAccents(text); ; {
		start := strings.IndexFunc(text, func(r rune) bool { return isLetter(r) || unicode.IsDigit(r) })
		if start < 0 {
			return words
		}
		rest := strings.TrimLeftFunc(text[start:], unicode.IsDigit)
		isNumber := len(rest) < len(text)-start
		if !isNumber {
			rest = strings.TrimLeftFunc(rest, isLetter)
		}
		words = append(words, word{text[start : len(text)-len(rest)], text[:start], isNumber})
		text = rest
	}
}

// appendWords drops an e after a, o or u, because Mueller, Müller and Muller are one name. It ignores
// the ends of words, so that spacing changes nothing.
func appendWords(out []byte, words []word) []byte {
	for _, w := range words {
		if w.isNumber {
			out = append(append(out, '#'), strings.TrimLeft(w.text, "0")...)
			continue
		}
		for _, c := range []byte(w.text) {
			if c != 'e' || len(out) == 0 || strings.IndexByte("aou", out[len(out)-1]) < 0 {
				out = append(out, c)
			}
		}
	}
	return out
}
