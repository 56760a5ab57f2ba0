package operation

import (
	"slices"
	"strings"
	"testing"
)

func TestFindDigestsReturnsOnlyThoseOfTheValues(t *testing.T) {
	want := []string{"900150983cd24fb0d6963f7d28e17f72", "A9993E364706816ABA3E25717850C26C9CD0D89D",
		"ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad"}
	text := `"` + strings.Join(want, `" "`) + `" d41d8cd98f00b204e9800998ecf8427e`
	if got := FindDigests(text, []string{"other", "abc"}); !slices.Equal(got, want) {
		t.Errorf("digests = %q, want %q", got, want)
	}
}
