package worldsim

import (
	"fmt"
	"maps"
	"runtime/debug"
	"slices"
	"strings"
	"testing"

	"github.com/effectd/effectd/events/testkit/tiertest"
)

// coveringSize is the number of seeds that it takes for the rarest commands and situations to occur.
const coveringSize = 100

// plotsOf returns the runs of a seed. One seed in eight also has a run with calls. One in four each has
// a run with restores, with lost requests, with a hurried owner, or with returns.
func plotsOf(seed uint64) []func(*world) {
	switch {
	case seed%8 == 1:
		return []func(*world){(*world).runSends, (*world).runCalls, (*world).runRestores}
	case seed%4 == 1:
		return []func(*world){(*world).runSends, (*world).runRestores}
	case seed%4 == 2:
		return []func(*world){(*world).runSends, (*world).runLosses}
	case seed%4 == 3:
		return []func(*world){(*world).runSends, (*world).runHurried}
	}
	return []func(*world){(*world).runSends, (*world).runReturns}
}

// TestTheBooksMatchTheWorld runs consecutive seeds, and stops at the first that violates an invariant.
// To see that run again, set EFFECTD_TEST_SEED to its seed.
func TestTheBooksMatchTheWorld(t *testing.T) {
	// A run's heap is tiny, so by default the collector would take a fifth of the time.
	defer debug.SetGCPercent(debug.SetGCPercent(600))
	first, size := tiertest.Seed(t), tiertest.Pick[uint64](16, 3*coveringSize, 2000)
	counts, commands := map[situation]int{}, map[string]bool{}
	for i := range size {
		for _, plot := range plotsOf(first + i) {
			var r result
			t.Run(fmt.Sprint(first+i), func(t *testing.T) { r = simulate(t, first+i, plot) }) // names the seed of a panic
			if len(r.violations) > 0 || t.Failed() {
				t.Fatalf("the run:\n%s\n\nEFFECTD_TEST_SEED=%d violates these invariants, want none:\n%s", strings.Join(r.story, "\n"), first+i, strings.Join(r.violations, "\n"))
			}
			maps.Copy(commands, r.commands)
			for s, n := range r.counts {
				counts[s] += n
			}
		}
	}
	if size < coveringSize {
		return
	}
	for _, name := range commandTypes(t) {
		if !commands[name] {
			t.Errorf("no run issued aggregate.%s, want an action that generates it", name)
		}
	}
	for _, s := range expectedSituations() {
		if t.Logf("%6d times, %s", counts[s], s); counts[s] == 0 {
			t.Errorf("%q never occurred in %d runs, want it at least once", s, size)
		}
	}
}

func TestASeedReproducesItsRun(t *testing.T) {
	first := tiertest.Seed(t)
	for i := range tiertest.Pick[uint64](2, 20, 100) {
		for _, plot := range plotsOf(first + i) {
			a, b := simulate(t, first+i, plot), simulate(t, first+i, plot)
			if a.head != b.head || !slices.Equal(a.story, b.story) {
				t.Fatalf("two runs of seed %d end with the entries %s and %s, want the same log and the same story:\n%s",
					first+i, a.head, b.head, describeDivergence(a.story, b.story))
			}
		}
	}
}

// describeDivergence returns the common beginning of two stories, and the next few lines of each.
func describeDivergence(a, b []string) string {
	n := 0
	for n < min(len(a), len(b)) && a[n] == b[n] {
		n++
	}
	next := func(story []string) string { return strings.Join(story[n:min(n+10, len(story))], "\n") }
	return fmt.Sprintf("%s\n\nthe first run continues:\n%s\n\nthe second run continues:\n%s", strings.Join(a[:n], "\n"), next(a), next(b))
}
