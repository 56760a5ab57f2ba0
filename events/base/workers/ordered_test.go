package workers

import (
	"slices"
	"sync/atomic"
	"testing"
)

// The call for the first input blocks until the call for the second input runs, so the test can
// pass only if the calls run concurrently.
func TestInOrderYieldsResultsInInputOrder(t *testing.T) {
	second := make(chan struct{})
	got := slices.Collect(InOrder(slices.Values([]int{0, 1, 2, 3}), func(n int) int {
		switch n {
		case 0:
			<-second
		case 1:
			close(second)
		}
		return 10 * n
	}))
	if want := []int{0, 10, 20, 30}; !slices.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
}

func TestInOrderStopsWhenCallerBreaks(t *testing.T) {
	var produced, started, ended atomic.Int64
	var inputsDone atomic.Bool
	endless := func(yield func(int64) bool) {
		defer inputsDone.Store(true)
		for yield(produced.Add(1)) {
		}
	}
	const last = 100
	for n := range InOrder(endless, func(n int64) int64 { started.Add(1); defer ended.Add(1); return n }) {
		if n == last {
			break
		}
	}
	if !inputsDone.Load() || started.Load() != ended.Load() {
		t.Errorf("inputs ended: %v; %d of %d calls ended", inputsDone.Load(), ended.Load(), started.Load())
	}
	if ahead := produced.Load() - last; ahead > maxLookahead+1 {
		t.Errorf("%d inputs were read ahead", ahead)
	}
}
