package explorer

import (
	"runtime/debug"
	"testing"

	"github.com/effectd/effectd/events/testkit/tiertest"
)

// doc.go states the bounds in this file, and their numbers of states.

var (
	noUnique         = configuration{name: "no unique"}
	refusing         = configuration{name: "refuse", unique: "duplicate: refuse"}
	refusingWithin   = configuration{name: "refuse within", unique: "duplicate: refuse, within: 1m"}
	approvingWithin  = configuration{name: "approval within", unique: "duplicate: approval, within: 1m"}
	keepingTrying    = configuration{name: "keep_trying", unique: "duplicate: refuse, within: 1m", keepsTrying: true}
	tryingWithoutKey = configuration{name: "keep_trying without unique", keepsTrying: true}
	inFormat6        = configuration{name: "from log format 6", keepsTrying: true, format: 6}

	forSends = []configuration{noUnique, refusing, refusingWithin, approvingWithin, keepingTrying}
	forCalls = []configuration{noUnique, refusing}
)

func (b bounds) in(configurations ...configuration) plan { return plan{b, configurations} }

// TestMain trades memory for time, because a search allocates much more than it keeps.
func TestMain(m *testing.M) {
	debug.SetGCPercent(400)
	debug.SetMemoryLimit(4 << 30)
	m.Run()
}

func TestEveryPlainHistory(t *testing.T) {
	sends.explore(t, bounds{attempts: 2}.in(forSends...), bounds{attempts: 2, rare: 1}.in(keepingTrying))
}

func TestEveryShortHistory(t *testing.T) {
	tiertest.System(t)
	sends.cover(t, bounds{attempts: 2, rare: 1, changes: 1}.in(forSends...))
}

func TestEveryLongHistory(t *testing.T) {
	tiertest.Soak(t)
	sends.cover(t, bounds{attempts: 2, rare: 2, changes: 2}.in(forSends...))
}

func TestEveryLongHistoryOfThreeAttempts(t *testing.T) {
	tiertest.Soak(t)
	sends.explore(t, bounds{attempts: 3, rare: 2}.in(forSends...))
}

func TestEveryShortHistoryOfCalls(t *testing.T) {
	calls.cover(t, bounds{attempts: 2, rare: 1}.in(forCalls...), bounds{attempts: 2, changes: 1}.in(forCalls...))
}

func TestEveryLongHistoryOfCalls(t *testing.T) {
	tiertest.Soak(t)
	calls.cover(t, bounds{attempts: 2, rare: 2, changes: 2}.in(forCalls...), bounds{attempts: 3, rare: 1}.in(forCalls...))
}

func TestEveryPlainHistoryOfAStep(t *testing.T) {
	steps.explore(t, bounds{attempts: 3}.in(tryingWithoutKey), bounds{attempts: 2}.in(refusing, inFormat6))
}

func TestEveryShortHistoryOfAStep(t *testing.T) {
	tiertest.System(t)
	steps.cover(t, bounds{attempts: 2, rare: 1}.in(tryingWithoutKey), bounds{attempts: 2, changes: 1}.in(tryingWithoutKey),
		bounds{attempts: 3}.in(inFormat6, refusing))
}

func TestEveryLongHistoryOfAStep(t *testing.T) {
	tiertest.Soak(t)
	steps.cover(t, bounds{attempts: 2, rare: 1, changes: 1}.in(tryingWithoutKey), bounds{attempts: 3, rare: 1}.in(tryingWithoutKey),
		bounds{attempts: 3, changes: 1}.in(tryingWithoutKey), bounds{attempts: 2, rare: 1}.in(refusing, inFormat6),
		bounds{attempts: 2, changes: 1}.in(refusing, inFormat6))
}

func TestEveryPlainHistoryOfAGap(t *testing.T) {
	gaps.explore(t, bounds{attempts: 2, changes: 1}.in(refusing))
}

func TestEveryShortHistoryOfAGap(t *testing.T) {
	tiertest.System(t)
	gaps.cover(t, bounds{attempts: 2, rare: 1, changes: 1}.in(refusing), bounds{attempts: 2, changes: 2}.in(noUnique),
		bounds{attempts: 1, rare: 1, changes: 2}.in(noUnique))
}

func TestEveryLongHistoryOfAGap(t *testing.T) {
	tiertest.Soak(t)
	gaps.cover(t, bounds{attempts: 2, rare: 2, changes: 1}.in(refusing, noUnique), bounds{attempts: 2, rare: 1, changes: 2}.in(noUnique))
}
