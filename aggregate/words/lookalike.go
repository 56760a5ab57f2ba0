package words

import (
	"fmt"
	"slices"
	"strings"
	"unicode"
)

// lookalikeScripts are the scripts that have letters which look like Latin ones.
var lookalikeScripts = []struct {
	name  string
	table *unicode.RangeTable
}{{"Cyrillic", unicode.Cyrillic}, {"Greek", unicode.Greek}, {"Armenian", unicode.Armenian}, {"Cherokee", unicode.Cherokee}, {"Lisu", unicode.Lisu}}

// latinLookalikes are the Cyrillic and Greek letters that most fonts draw like Latin letters.
const latinLookalikes = "аеорсухіјѕԁһԛԝӏАВЕКМНОРСТУХІЈЅԚԜӀοινρυΑΒΕΖΗΙΚΜΝΟΡΤΥΧ"

// Lookalikes describes each word of the text that can be mistaken for another word, as in `“асme”
// has the Cyrillic letters а (U+0430) and с (U+0441)`. Such a word mixes Latin letters with those of
// a similar script, or consists of three or more letters that all look Latin but are not.
func Lookalikes(text string) (all []string) {
	if !strings.ContainsFunc(text, func(r rune) bool { return lookalikeScript(r) != "" }) {
		return nil
	}
	for word := range strings.FieldsFuncSeq(text, func(r rune) bool { return !unicode.In(r, unicode.L, unicode.M, unicode.N) }) {
		if d := describeLookalike(word); d != "" && !slices.Contains(all, d) {
			all = append(all, d)
		}
	}
	return all
}

func lookalikeScript(r rune) string {
	if r > unicode.MaxLatin1 {
		for _, s := range lookalikeScripts {
			if unicode.Is(s.table, r) {
				return s.name
			}
		}
	}
	return ""
}

func describeLookalike(word string) string {
	var scripts, letters []string
	latin, foreign, deceptive := 0, 0, 0
	for _, r := range word {
		if unicode.Is(unicode.Latin, r) {
			latin++
		}
		script := lookalikeScript(r)
		if script == "" {
			continue
		}
		foreign++
		if strings.ContainsRune(latinLookalikes, r) {
			deceptive++
		}
		if !slices.Contains(scripts, script) {
			scripts = append(scripts, script)
		}
		if letter := fmt.Sprintf("%c (%U)", r, r); !slices.Contains(letters, letter) {
			letters = append(letters, letter)
		}
	}
	switch {
	case foreign == 0:
		return ""
	case latin > 0 && latin < foreign-deceptive:
		// The word is mostly in the other script, so the Latin letters are the unexpected ones.
		return "“" + word + "” mixes " + strings.Join(scripts, ", ") + " and Latin letters"
	case latin == 0 && len(scripts) == 1 && (foreign < 3 || deceptive < foreign):
		return ""
	case len(letters) == 1:
		return "“" + word + "” has the " + scripts[0] + " letter " + letters[0]
	}
	last := len(letters) - 1
	return "“" + word + "” has the " + strings.Join(scripts, " and ") + " letters " + strings.Join(letters[:last], ", ") + " and " + letters[last]
}
