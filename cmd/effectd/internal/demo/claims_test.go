package demo

import (
	"errors"
	"slices"
	"testing"
)

type claimRecorder struct {
	Output
	claims []Claim
}

func (r *claimRecorder) Claim(c Claim) { r.claims = append(r.claims, c) }

// If a claim is false, the demo reports it and stops.
func TestFalseClaimStopsTheDemo(t *testing.T) {
	out := &claimRecorder{}
	s := &demoState{Options: Options{Output: out}}
	err := checkAll(expect(s, "one is one", 1, 1), expect(s, "one is two", 2, 1), expect(s, "not reached", 1, 1))
	want := []Claim{{Text: "one is one", OK: true, Want: "1", Got: "1"}, {Text: "one is two", Want: "2", Got: "1"}}
	var failed *FalseClaimError
	if !errors.As(err, &failed) || failed.Claim != want[1] || !slices.Equal(out.claims, want) {
		t.Errorf("error %v, claims %+v", err, out.claims)
	}
}
