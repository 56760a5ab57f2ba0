package cli

import "testing"

func TestTextWidth(t *testing.T) {
	for text, want := range map[string]int{
		"paid": 4, "日本語": 6, "e\u0301": 1, "−1…": 3,
		"a\u200cb":           2, // the non-joiner of Persian
		"\u1112\u1161\u11ab": 2, // one Korean syllable, as macOS stores file names
		"👩\u200d💻":           2,
	} {
		if got := textWidth(text); got != want {
			t.Errorf("textWidth(%+q) = %d, want %d", text, got, want)
		}
	}
}
