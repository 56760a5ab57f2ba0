package words_test

import (
	"strings"
	"testing"

	"github.com/effectd/effectd/aggregate/words"
)

func TestLookalikes(t *testing.T) {
	for text, want := range map[string]string{
		"acme": "", "Müller Łódź": "", "Иван Петров с bank": "", "account/Ελλάδα": "", "東京Tower": "",
		"account/\u0430\u0441me":  "“\u0430\u0441me” has the Cyrillic letters \u0430 (U+0430) and \u0441 (U+0441)",
		"g\u03bfogle g\u03bfogle": "“g\u03bfogle” has the Greek letter \u03bf (U+03BF)",
		"D\u041589 3704":          "“D\u041589” has the Cyrillic letter \u0415 (U+0415)",
		"to \u0430\u0441\u0435":   "“\u0430\u0441\u0435” has the Cyrillic letters \u0430 (U+0430), \u0441 (U+0441) and \u0435 (U+0435)",
		"\u0418\u0432a\u043d":     "“\u0418\u0432a\u043d” mixes Cyrillic and Latin letters",
	} {
		if got := strings.Join(words.Lookalikes(text), "; "); got != want {
			t.Errorf("Lookalikes(%q) = %q, want %q", text, got, want)
		}
	}
}
