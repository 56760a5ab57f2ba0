package replay

import (
	"cmp"
	"slices"
	"time"

	"github.com/effectd/effectd/events"
)

const (
	// stopLookback is the number of entries before a start in which the previous stop is sought. A leader's
	// stop is among its last entries.
	stopLookback = 32
	// stopLookahead and stopLookaheadTime limit the search for the stop of a leader that was still finishing its sends.
	stopLookahead     = 16_384
	stopLookaheadTime = 11 * time.Minute
	// initEntries is the number of entries that `effectd init` writes, without running a node.
	initEntries = 3
)

// describePreviousStop tells how the node before a start has ended. It returns "" unless the log shows that.
func (r *Reader) describePreviousStop(at events.Position, start events.LedgerOpened) string {
	if start.Handover {
		return "the previous leader handed over cleanly"
	}
	if at.Seq <= initEntries+1 {
		return ""
	}
	earlier, err := r.Read.between(max(at.Seq, stopLookback+1)-stopLookback, at.Seq-1)
	if err != nil {
		return "the entries before this start are unreadable"
	}
	if start.Standby {
		return describeStandbysStop(earlier, start.Node)
	}
	last := earlier[len(earlier)-1]
	if last.Writer == start.Writer || last.V < 7 {
		return ""
	}
	for _, e := range slices.Backward(earlier) {
		if e.Writer != last.Writer {
			break
		}
		for _, ev := range slices.Backward(e.Events) {
			if d, isStop := ev.Data.(events.NodeStopped); isStop && d.Writer == last.Writer {
				return "the previous leader, " + d.Node + ", stopped cleanly"
			}
			if ev.Type == events.TypeLedgerRecovered { // the stop may be lost
				return ""
			}
		}
	}
	const noStop = "the previous leader recorded no clean stop, so it may have crashed or lost its connection"
	if start.Store.Kind != events.StoreExternal {
		return noStop
	}
	if node := r.findLaterStop(at.Seq, last.Writer); node != "" {
		return "the previous leader, " + node + ", was still running, and stopped cleanly afterward"
	}
	if last.V < 8 {
		return noStop + ", unless it handed over, which log format 7 does not record"
	}
	return noStop
}

// findLaterStop returns the name of a writer's node if its stop is recorded soon after an entry, and otherwise "".
func (r *Reader) findLaterStop(seq uint64, writer events.Incarnation) string {
	var until events.Instant
	for next := seq; next < seq+stopLookahead; {
		entries, _ := r.Read(next, scanBatch) // unreadable entries prove no stop
		if len(entries) == 0 {
			return ""
		}
		until = cmp.Or(until, entries[0].Time.Add(stopLookaheadTime))
		for _, e := range entries {
			if e.Time > until {
				return ""
			}
			for _, ev := range e.Events {
				if d, isStop := ev.Data.(events.NodeStopped); isStop && d.Writer == writer {
					return d.Node
				}
			}
		}
		next += uint64(len(entries))
	}
	return ""
}

// describeStandbysStop finds only a recent stop, because other nodes write while a standby is down.
func describeStandbysStop(earlier []events.Stored, node string) string {
	for _, e := range slices.Backward(earlier) {
		for _, ev := range slices.Backward(e.Events) {
			if d, isStop := ev.Data.(events.NodeStopped); isStop && d.Node == node {
				return "it had stopped cleanly"
			}
			if d, isStart := ev.Data.(events.LedgerOpened); isStart && d.Node == node {
				return ""
			}
		}
	}
	return ""
}
