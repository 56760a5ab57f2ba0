package monitor

import (
	"math"
	"testing"
)

func TestBudgetThresholdIsExact(t *testing.T) {
	for budget := int64(1); budget <= 50; budget++ {
		for used := range budget + 1 {
			if got := isNearlySpent(used, budget); got != (10*used >= 9*budget) {
				t.Errorf("%d of %d: got %v", used, budget, got)
			}
		}
	}
	if isNearlySpent(math.MaxInt64/2, math.MaxInt64) {
		t.Error("half of the largest budget counts as nearly spent")
	}
}
