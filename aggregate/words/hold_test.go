package words

import (
	"os"
	"regexp"
	"testing"

	"github.com/effectd/effectd/events/wire"
)

// The values come from the source, so that a new one cannot be forgotten here too.
func TestEveryHoldHasWords(t *testing.T) {
	source, err := os.ReadFile("../../events/wire/held.go")
	if err != nil {
		t.Fatal(err)
	}
	declared := regexp.MustCompile(`\sHeldBy += "(\w+)"`).FindAllStringSubmatch(string(source), -1)
	for _, m := range declared {
		if holds[wire.HeldBy(m[1])] == "" {
			t.Errorf("the hold %q has no words, want some", m[1])
		}
	}
	if len(declared) != len(holds) {
		t.Errorf("%d holds are declared, want the %d that have words", len(declared), len(holds))
	}
}
