package console

import (
	"slices"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// maxTaskHistory is the number of changes that a task's page shows.
const maxTaskHistory = 25

// A taskHistory lists the latest changes of a task, newest first.
type taskHistory struct {
	Entries []taskHistoryEntry
	HasMore bool
	Missing *wire.Error // the error from reading the history
}

type taskHistoryEntry struct {
	Time    events.Instant
	Did, By string
	Reason  string
	Changes changes
}

func (v *userRequest) loadTaskHistory(t *wire.Task) (h taskHistory) {
	all, refusal := v.node.TaskHistory(v.r.Context(), v.caller(), t.TaskID, t.Position, maxTaskHistory+1)
	h.Missing, h.HasMore = refusal, len(all) > maxTaskHistory
	var terms taskTerms
	for _, ev := range slices.Backward(all) {
		e := taskHistoryEntry{Time: ev.Time, By: actorLabel(ev.Actor)}
		switch d := ev.Data.(type) {
		case events.TaskOpened:
			opened := events.TaskAmended{Budgets: d.Budgets, Exposure: d.Exposure, Holders: d.Holders, ExpiresAt: d.ExpiresAt, Zone: d.Zone}
			if len(d.Limits) > 0 {
				opened.Limits = &d.Limits
			}
			opened.ExpiresAt = v.clock().WallTime(opened.ExpiresAt)
			e.Did, e.Changes = "Opened", terms.amend(v.units, opened)
			terms.isComplete = true
		case events.TaskAmended:
			d.ExpiresAt = v.clock().WallTime(d.ExpiresAt)
			e.Did, e.Changes = "Amended", terms.amend(v.units, d)
		case events.TaskClosed:
			e.Did, e.Reason = "Closed", d.Reason
		case events.Paused:
			e.Did, e.Reason = "Paused", d.Reason
		case events.Resumed:
			e.Did, e.Reason = "Resumed", d.Reason
		default: // a task's history has no other events
		}
		h.Entries = append(h.Entries, e)
	}
	slices.Reverse(h.Entries)
	h.Entries = h.Entries[:min(len(h.Entries), maxTaskHistory)]
	return h
}
