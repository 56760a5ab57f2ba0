package monitor

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/effectd/effectd/aggregate"
)

// backlogFindings reports the operations that are too slow to send the reader's admitted effects
// before they expire.
func (v *View) backlogFindings(r Reader) (all []Finding) {
	backlogs := collectBacklogs(v.State, r, v.Now)
	for _, name := range slices.Sorted(maps.Keys(backlogs)) {
		b := backlogs[name]
		var late, effects int64
		tenant := b.queues[0][0].Effect.Tenant
		b.forecast(v.Now, func(c aggregate.Cohort, isLate bool) {
			effects += c.Count
			if isLate {
				late += c.Count
			}
			if c.Effect.Tenant != tenant {
				tenant = ""
			}
		})
		if late == 0 {
			continue
		}
		pace, advice := b.describeLimit()
		f := Problem{Check: "backlog", Warning: true, Message: fmt.Sprintf("operation %s cannot clear its backlog at %s, so about %d of %d "+
			"waiting effects will expire; %s in a new version of the operation and run effectd policy apply%s",
			name, pace, late, effects, advice, v.pointToAttention("those that expire"))}.toFinding()
		f.Tenant, f.Operation = tenant, name
		all = append(all, f)
	}
	return all
}

// describeLimit names the setting that limits the pace, and what to change. Only a new rate applies to
// the effects that are already waiting.
func (b *backlog) describeLimit() (pace, advice string) {
	const raiseRate = `to send them in time, raise "rate"`
	byRate, observed := b.rate.Interval(), "one send every "+b.interval.Round(time.Millisecond).String()
	switch {
	case b.pacesResources && b.interval > max(byRate, b.byConcurrency)*5/4:
		return "its current pace of " + observed, `if the service allows it, raise the limits in "per_resource"`
	case b.interval > 3*max(byRate, b.byConcurrency):
		return "its current pace of " + observed + `, which is slower than "rate" and "concurrency" allow`, `for later effects, raise "expires"`
	case byRate < b.byConcurrency:
		return fmt.Sprintf("its concurrency of %d (%s)", b.concurrency, observed), `for later effects, raise "concurrency" or "expires"`
	case b.interval > byRate*5/4:
		return fmt.Sprintf("its rate of %s, toward which polls and retries count (%s)", b.rate, observed), raiseRate
	}
	return fmt.Sprintf("its rate of %s", b.rate), raiseRate
}
