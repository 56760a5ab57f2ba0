package effects

import (
	"strings"
	"testing"

	"github.com/effectd/effectd/events"
)

func TestShortenedValueKeepsBothEnds(t *testing.T) {
	got := string(shortenValue(events.CanonicalOf("Müller " + strings.Repeat("ü", 80) + " INV-7")))
	if !strings.HasPrefix(got, `"Müller `) || !strings.HasSuffix(got, ` INV-7"`) || len([]rune(got)) != 62 {
		t.Errorf("shortened value = %s, want 60 characters with both ends", got)
	}
}
