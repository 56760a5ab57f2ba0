package wire_test

import (
	"testing"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

func TestNoKeyNamesAnAttemptOfAnother(t *testing.T) {
	for _, key := range []string{"a", "a#", "a#1", "a#2", "a#2#", "a#2#2", "a#2##2", "a#100", "a#101", "a#02", "#2"} {
		for _, suffix := range []events.CausalID{"", "#2", "#100"} {
			name := wire.StepOfKey(key) + suffix
			if got := wire.KeyOfStep(name); got != key {
				t.Errorf("the key of %q = %q, want %q", name, got, key)
			}
		}
	}
}
