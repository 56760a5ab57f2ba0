package match

import (
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/effectd/effectd/aggregate/operation"
)

// By names the identifier that a statement shares with the ledger.
type By string

// These are the values of --by.
const (
	ByKey         By = "key"
	ByBusinessKey By = "business-key"
	ByProviderRef By = "provider-ref"
	ByStep        By = "step"
)

// CanRecur reports whether people choose the identifier, so that another payment can have it too.
func (b By) CanRecur() bool { return b == ByBusinessKey || b == ByStep || b.Fields() != nil }

// Fields returns the names in `field:NAME,…`, or nil for another identifier.
func (b By) Fields() []string {
	list, hasFields := strings.CutPrefix(string(b), "field:")
	if !hasFields {
		return nil
	}
	names := strings.Split(list, ",")
	for i, name := range names {
		names[i] = strings.TrimPrefix(strings.TrimSpace(name), "field:")
	}
	return names
}

// IsValid reports whether b is a value of --by.
func (b By) IsValid() bool {
	if names := b.Fields(); names != nil {
		return !slices.Contains(names, "")
	}
	return slices.Contains([]By{ByKey, ByBusinessKey, ByProviderRef, ByStep}, b)
}

// normalize removes the differences that banks introduce: letter case and runs of spaces.
func normalize(text string) string {
	return strings.Join(strings.Fields(operation.NormalizeKey(text)), " ")
}

// A group holds the effects that have one key, and the rows that name only that key.
type group struct {
	entries  []*Entry
	rows     []*Row
	excluded []*Row // by --where
	// isShared is set if a row names this key together with another.
	isShared bool
}

// An index finds keys in the text of a row.
type index struct {
	by      By
	groups  map[string]*group
	lengths []int // the distinct lengths of the keys, in ascending order
	// parts finds the first, second and further values of the keys that have several.
	parts []*index
	paths map[path]*group
	// alike has, for an unescaped spelling, the groups that have it.
	alike map[string][]*group
}

func (ix *index) add(key string, g *group) {
	ix.groups[key] = g
	if i, found := slices.BinarySearch(ix.lengths, len(key)); !found {
		ix.lengths = slices.Insert(ix.lengths, i, len(key))
	}
}

// minEmbeddedKey is the length below which a number occurs in a text by chance, as a day does.
const minEmbeddedKey = 4

// find returns the groups whose keys occur in text as whole words. A key that lies within a longer
// key does not count.
func (ix *index) find(text string) (found []*group) {
	text = normalize(text)
	if g := ix.groups[text]; g != nil {
		return union([]*group{g}, ix.alike[text])
	}
	covered := 0
	for start := range text {
		if !ix.isBoundary(text, start) {
			continue
		}
		for _, length := range slices.Backward(ix.lengths) {
			end := start + length
			if end > len(text) || end <= covered {
				continue
			}
			g := ix.groups[text[start:end]]
			if g == nil || !ix.isBoundary(text, end) || isShortNumber(text[start:end]) {
				continue
			}
			covered = end
			found = union(union(found, []*group{g}), ix.alike[text[start:end]])
		}
	}
	return found
}

func isShortNumber(key string) bool {
	return len(key) < minEmbeddedKey && !strings.ContainsFunc(key, unicode.IsLetter)
}

// isBoundary reports whether an identifier can begin or end at text[i].
func (ix *index) isBoundary(text string, i int) bool {
	left, leftSize := utf8.DecodeLastRuneInString(text[:i])
	right, rightSize := utf8.DecodeRuneInString(text[i:])
	if isWordRune(left) && isWordRune(right) {
		return false
	}
	if ix.by == ByKey { // too long to be part of another identifier by chance
		return true
	}
	before, _ := utf8.DecodeLastRuneInString(text[:i-leftSize])
	after, _ := utf8.DecodeRuneInString(text[i+rightSize:])
	return !isJoined(before, left, right) && !isJoined(left, right, after)
}

// isJoined reports whether a mark continues an identifier, as in INV-1-A and INV-1/2.
func isJoined(left, mark, right rune) bool {
	switch {
	case mark == '_', unicode.Is(unicode.Pd, mark):
		return isWordRune(left) && isWordRune(right)
	case mark == '.':
		return unicode.IsDigit(left) && isWordRune(right)
	case strings.ContainsRune("/,:#~", mark):
		return unicode.IsDigit(left) && unicode.IsDigit(right)
	}
	return false
}

func isWordRune(r rune) bool { return unicode.IsLetter(r) || unicode.IsDigit(r) || unicode.IsMark(r) }
