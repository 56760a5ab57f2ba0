package monitor

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"sort"
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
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
		pace, advice := b.describeLimit(v.State, r, tenant, name, v.Now)
		f := Problem{Check: "backlog", Warning: true, Message: fmt.Sprintf("operation %s cannot clear its backlog at %s, so about %d of %d "+
			"waiting effects will expire; %s; %s shows how to continue those that expire",
			name, pace, late, effects, advice, r.command(tenant, attentionCommand))}.toFinding()
		f.Tenant, f.Operation = tenant, name
		all = append(all, f)
	}
	return all
}

var inNewVersion = " in a new version of the operation and run " + applyCommand.String()

// AdviseOnConcurrency returns the steps that would send an operation's backlog before it expires, or nil unless its
// `concurrency` makes it late. `file` is the operation's file, or "" if that is not known.
func AdviseOnConcurrency(s *aggregate.State, name events.OperationName, file string, now events.Instant) (all []wire.AttentionChoice) {
	b := collectBacklogs(s, Owner(), now)[name]
	if b == nil || !b.isLimitedByConcurrency() || b.clearsAt(b.interval, now) {
		return nil
	}
	for _, step := range b.adviseOnConcurrency(s, name, file, now) {
		all = append(all, wire.AttentionChoice{Text: step.text, Command: step.command.String()})
	}
	return all
}

func (b *backlog) isLimitedByConcurrency() bool {
	return b.rate.Interval() < b.byConcurrency && b.interval <= 3*b.byConcurrency && !b.isLimitedByResources()
}

func (b *backlog) isLimitedByResources() bool {
	return b.pacesResources && b.interval > max(b.rate.Interval(), b.byConcurrency)*5/4
}

// describeLimit names the setting that limits the pace, and what to change.
func (b *backlog) describeLimit(s *aggregate.State, r Reader, tenant events.Tenant, name events.OperationName, now events.Instant) (pace, advice string) {
	raiseRate := `to send them in time, raise "rate"` + inNewVersion
	byRate, observed := b.rate.Interval(), "one send every "+b.interval.Round(time.Millisecond).String()
	switch {
	case b.isLimitedByResources():
		return "its current pace of " + observed, `if the service allows it, raise the limits in "per_resource"` + inNewVersion
	case b.interval > 3*max(byRate, b.byConcurrency):
		return "its current pace of " + observed + `, which is slower than "rate" and "concurrency" allow`, `for later effects, raise "expires"` + inNewVersion
	case b.isLimitedByConcurrency():
		var steps []string
		for _, step := range b.adviseOnConcurrency(s, name, "", now) {
			steps = append(steps, step.text+": "+r.command(tenant, step.command))
		}
		return fmt.Sprintf("its concurrency of %d (%s)", b.concurrency, observed), strings.Join(steps, "; ")
	case b.interval > byRate*5/4:
		return fmt.Sprintf("its rate of %s, toward which polls and retries count (%s)", b.rate, observed), raiseRate
	}
	return fmt.Sprintf("its rate of %s", b.rate), raiseRate
}

type adviceStep struct {
	text    string
	command hint.Command
}

// maxConcurrency is the highest value that an operation file accepts.
const maxConcurrency = 1024

// adviseOnConcurrency names the lowest value that leaves a fifth of the remaining time for making the change,
// unless the newest version is already fast enough.
//
// The advice is for a backlog that is going to expire, and also names the file and the next
// version.
func (b *backlog) adviseOnConcurrency(s *aggregate.State, name events.OperationName, file string, now events.Instant) []adviceStep {
	intervalWith := func(slots int) time.Duration { return b.interval * time.Duration(b.concurrency) / time.Duration(slots) }
	if o := s.Operation(name, 0); o != nil && o.Contract.Concurrency > b.concurrency &&
		b.clearsAt(max(intervalWith(o.Contract.Concurrency), b.rate.Interval()), now) {
		return b.adviseOnMove("to send them in time, ", name, o.Contract.Version)
	}
	needed := 1 + sort.Search(maxConcurrency, func(i int) bool { return b.clearsAt(intervalWith(i+1)*5/4, now) })
	if needed > maxConcurrency {
		return []adviceStep{{`no "concurrency" would be enough; for later effects, raise "expires"`, applyCommand}}
	}
	settings := fmt.Sprintf(`"concurrency: %d"`, needed)
	if intervalWith(needed) < b.rate.Interval() {
		settings += ` and a higher "rate"`
	}
	version := nextVersion(s, name)
	edit := fmt.Sprintf(`if the service allows it, set "version: %d" and %s in %s`, version, settings, cmp.Or(file, "the operation's file"))
	return append([]adviceStep{{edit, applyCommand}}, b.adviseOnMove("then ", name, version)...)
}

// nextVersion returns a version above all that were registered, including retired ones.
func nextVersion(s *aggregate.State, name events.OperationName) (next int64) {
	for _, o := range s.Operations() {
		if o.Contract.Name == name {
			next = max(next, o.Contract.Version+1)
		}
	}
	return next
}

// adviseOnMove returns the steps that move the backlog to a version. The first begins with `lead`.
func (b *backlog) adviseOnMove(lead string, name events.OperationName, version int64) []adviceStep {
	pause := lead + "pause the waiting effects"
	if b.concurrency == 1 {
		pause += ", if their order does not matter"
	}
	return []adviceStep{
		{pause, hint.New("pause", "--operation %s --reason TEXT", name)},
		{fmt.Sprintf("move them to version %d", version), hint.New("retry", "--replace --operation %s --cause paused", name)},
		{"and send them", hint.New("resume", "--operation %s", name)},
	}
}

// clearsAt reports whether no effect would expire with the given time between sends.
func (b *backlog) clearsAt(interval time.Duration, now events.Instant) bool {
	trial, clears := *b, true
	trial.interval = interval
	trial.forecast(now, func(_ aggregate.Cohort, isLate bool) { clears = clears && !isLate })
	return clears
}
