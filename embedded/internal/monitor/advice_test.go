package monitor

import (
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate/words"
)

func TestAdviceIsTheMessageAfterItsSummary(t *testing.T) {
	t.Parallel()
	failure := Failure{Operation: "charge", Sends: 3, Detail: "a; b\nc"}
	list := List([]Finding{failure.toFinding(Owner(), time.Time{}), Problem{Message: "a; b"}.toFinding()}, "")
	for i, want := range []string{words.WhileFailing, ""} {
		if got := list[i].Advice; got != want {
			t.Errorf("advice of %q = %q, want %q", list[i].Message, got, want)
		}
	}
}
