package home

import (
	"slices"
	"testing"

	"github.com/effectd/effectd/events"
)

func TestHeadKeysThatAreRenewedInOneSecondAreAllKept(t *testing.T) {
	h := initHome(t)
	if err := h.MakeHeadKey(); err != nil {
		t.Fatal(err)
	}
	var want, got []string
	for range 3 {
		key, err := h.HeadKey()
		if err != nil {
			t.Fatal(err)
		}
		want = append(want, key.Verifier.String())
		if _, err := h.RenewHeadKey(events.Instant(1_800_000_000_000)); err != nil {
			t.Fatal(err)
		}
	}
	for _, key := range h.FormerHeadKeys() {
		got = append(got, key.Verifier.String())
	}
	if !slices.Equal(got, want) {
		t.Errorf("the former keys are %v, want %v", got, want)
	}
}
