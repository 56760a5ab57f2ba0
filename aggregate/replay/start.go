package replay

import (
	"slices"

	"github.com/effectd/effectd/events"
)

const (
	// stopLookback is the number of entries before a start in which the previous stop is sought. A leader's
	// stop is among its last entries.
	stopLookback = 32
	// initEntries is the number of entries that `effectd init` writes, without running a node.
	initEntries = 3
)

// describePreviousStop tells how the node before a start has ended. It returns "" unless the log shows that.
func (r *Reader) describePreviousStop(at events.Position, start events.LedgerOpened) string {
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
	return "the previous leader recorded no clean stop, so it may have crashed or lost its connection"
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
