package aggregate_test

import (
	"fmt"
	"strconv"
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
)

// Hashing a state in batches gives the same digest as hashing its records sequentially.
func TestBatchedDigestMatchesSequentialDigest(t *testing.T) {
	w := rehearsal.New()
	for n := range 600 {
		mustSucceed(t, w.Do(rehearsal.Submit(rehearsal.Producer, "charge", `{"account":"a1","amount":5}`, "run", events.CausalID(strconv.Itoa(n)))))
	}
	var lines []byte
	w.State.EachRecord(func(k aggregate.Key, value []byte) {
		if k.Kind != aggregate.KindTotal && k.Kind != aggregate.KindTally && k.Kind != aggregate.KindCohort {
			lines = fmt.Appendf(lines, "%c%s\x00%s", k.Kind, k.ID, events.DigestBytes(value))
		}
	})
	if got, want := w.State.Digest(), events.DigestBytes(lines); got != want {
		t.Errorf("%s, want %s", got, want)
	}
}
