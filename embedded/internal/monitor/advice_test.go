package monitor

import (
	"testing"
	"time"
)

func TestAdviceIsTheMessageAfterItsSummary(t *testing.T) {
	t.Parallel()
	failure := Failure{Operation: "charge", Sends: 3, Detail: "a; b\nc", advice: "wait; then retry"}
	list := List([]Finding{failure.toFinding(Owner(), time.Time{}), Problem{Message: "a; b"}.toFinding()}, "")
	for i, want := range []string{failure.advice, ""} {
		if got := list[i].Advice; got != want {
			t.Errorf("advice of %q = %q, want %q", list[i].Message, got, want)
		}
	}
}
