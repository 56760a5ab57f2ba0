package monitor

import (
	"fmt"
	"maps"
	"slices"
	"sort"
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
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
		pace, advice := b.describeLimit(r, tenant, name, v.Now)
		f := Problem{Check: "backlog", Warning: true, Message: fmt.Sprintf("operation %s cannot clear its backlog at %s, so about %d of %d "+
			"waiting effects will expire; %s%s",
			name, pace, late, effects, advice, v.pointToAttention(r, tenant, "those that expire"))}.toFinding()
		f.Tenant, f.Operation = tenant, name
		all = append(all, f)
	}
	return all
}

const inNewVersion = " in a new version of the operation and run effectd policy apply"

// AdviseOnConcurrency returns the steps that would send an operation's backlog before it expires, or nil unless its
// `concurrency` makes it late.
func AdviseOnConcurrency(s *aggregate.State, name events.OperationName, now events.Instant) []wire.AttentionChoice {
	b := collectBacklogs(s, Owner(), now)[name]
	if b == nil || !b.isLimitedByConcurrency() || b.clearsAt(b.interval, now) {
		return nil
	}
	return b.adviseOnConcurrency(name, now)
}

func (b *backlog) isLimitedByConcurrency() bool {
	return b.rate.Interval() < b.byConcurrency && b.interval <= 3*b.byConcurrency && !b.isLimitedByResources()
}

func (b *backlog) isLimitedByResources() bool {
	return b.pacesResources && b.interval > max(b.rate.Interval(), b.byConcurrency)*5/4
}

// describeLimit names the setting that limits the pace, and what to change.
func (b *backlog) describeLimit(r Reader, tenant events.Tenant, name events.OperationName, now events.Instant) (pace, advice string) {
	const raiseRate = `to send them in time, raise "rate"` + inNewVersion
	byRate, observed := b.rate.Interval(), "one send every "+b.interval.Round(time.Millisecond).String()
	switch {
	case b.isLimitedByResources():
		return "its current pace of " + observed, `if the service allows it, raise the limits in "per_resource"` + inNewVersion
	case b.interval > 3*max(byRate, b.byConcurrency):
		return "its current pace of " + observed + `, which is slower than "rate" and "concurrency" allow`, `for later effects, raise "expires"` + inNewVersion
	case b.isLimitedByConcurrency():
		var steps []string
		for _, step := range b.adviseOnConcurrency(name, now) {
			steps = append(steps, step.Text+": "+r.command(tenant, step.Command))
		}
		return fmt.Sprintf("its concurrency of %d (%s)", b.concurrency, observed), strings.Join(steps, "; ")
	case b.interval > byRate*5/4:
		return fmt.Sprintf("its rate of %s, toward which polls and retries count (%s)", b.rate, observed), raiseRate
	}
	return fmt.Sprintf("its rate of %s", b.rate), raiseRate
}

// maxConcurrency is the highest value that an operation file accepts.
const maxConcurrency = 1024

// adviseOnConcurrency names the lowest value that leaves a fifth of the remaining time for making the change.
func (b *backlog) adviseOnConcurrency(name events.OperationName, now events.Instant) []wire.AttentionChoice {
	const apply = "effectd policy apply"
	intervalWith := func(slots int) time.Duration { return b.interval * time.Duration(b.concurrency) / time.Duration(slots) }
	needed := 1 + sort.Search(maxConcurrency, func(i int) bool { return b.clearsAt(intervalWith(i+1)*5/4, now) })
	if needed > maxConcurrency {
		return []wire.AttentionChoice{{Text: `no "concurrency" would be enough; for later effects, raise "expires"`, Command: apply}}
	}
	settings := fmt.Sprintf(`"concurrency: %d"`, needed)
	if intervalWith(needed) < b.rate.Interval() {
		settings += ` and a higher "rate"`
	}
	pause, flag := "then pause the waiting effects", " --operation "+string(name)
	if b.concurrency == 1 {
		pause = "then, if their order does not matter, pause them"
	}
	return []wire.AttentionChoice{
		{Text: "to send them in time, if the service allows it, set " + settings + " in a new version", Command: apply},
		{Text: pause, Command: "effectd pause" + flag + " --reason TEXT"},
		{Text: "move them to that version", Command: "effectd retry --replace" + flag + " --cause paused"},
		{Text: "and send them", Command: "effectd resume" + flag},
	}
}

// clearsAt reports whether no effect would expire with the given time between sends.
func (b *backlog) clearsAt(interval time.Duration, now events.Instant) bool {
	trial, clears := *b, true
	trial.interval = interval
	trial.forecast(now, func(_ aggregate.Cohort, isLate bool) { clears = clears && !isLate })
	return clears
}
