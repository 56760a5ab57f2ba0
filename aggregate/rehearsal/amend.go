package rehearsal

import (
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// Zones contains the time zones that a [Walker] chooses from, keyed by name. The zone "Odd" is
// offset so that midnight falls 20 minutes after [Start].
var Zones = map[string]*time.Location{"UTC": time.UTC, "Odd": time.FixedZone("Odd", -20*60), "East": time.FixedZone("East", 5*3600+45*60)}

// Amend converts a request to amend a task into a command. It does so in the same way as the
// endpoint does for a task that has no time zone.
func Amend(c aggregate.Caller, r wire.TaskAmendRequest) aggregate.AmendTask {
	cmd := aggregate.AmendTask{Caller: c, Request: r, Location: Zones[r.Timezone]}
	if r.ExpiresAt != "" {
		var err error
		if cmd.ExpiresAt, err = events.ParseInstant(r.ExpiresAt); err != nil {
			panic(err)
		}
	}
	return cmd
}

// Amending returns a random AmendTask command, which may be invalid.
func (w *Walker) Amending() aggregate.Command {
	r := wire.TaskAmendRequest{TaskID: []events.TaskID{"t", "t", "t", "child", "child", "grandchild", w.shortLivedTaskID()}[w.Pick(7)]}
	task, who := w.State.Task("main", r.TaskID), w.pickOperator()
	if r.TaskID != "t" && w.Pick(2) == 0 {
		who = Producer
	}
	if task != nil {
		r.Revision = max(0, task.Revision()-int64(w.Pick(8)/7))
	}
	// In calm mode, only child tasks can lose holders or have their expiry shortened.
	rough := !w.Calm || r.TaskID != "t"
	switch w.Pick(10) {
	case 0:
		r.Budgets = events.Amounts{"usd_cents": []int64{500, 5000, 10_000, 40_000}[w.Pick(4)], "wires": 20}
	case 1:
		r.Exposure = events.Amounts{"usd_cents": []int64{700, 20_000}[w.Pick(2)]}
	case 2:
		r.Holders = []events.Actor{Producer.Actor(), Other.Actor()}
		if rough {
			r.Holders = [][]events.Actor{r.Holders, r.Holders, r.Holders[:1], r.Holders[1:]}[w.Pick(4)]
		}
	case 3:
		r.ExpiresAt = w.At.Add(48 * time.Hour).String()
		if rough && w.Pick(3) == 0 {
			r.ExpiresAt = w.At.Add(time.Duration(w.Pick(300)) * time.Second).String()
		}
	case 4:
		r.Timezone = []string{"UTC", "Odd", "Odd", "East"}[w.Pick(4)]
	default:
		r.Limits = w.randomLimits(task)
	}
	cmd := Amend(who, r)
	if task != nil && task.Zone != nil && cmd.Location == nil {
		cmd.Location = Zones[task.Zone.Name]
	}
	return cmd
}

// randomLimits returns a random variation of a task's limits, in which most limits are kept and one
// is added or changed.
func (w *Walker) randomLimits(task *aggregate.Task) *[]events.TaskLimit {
	l := events.TaskLimit{Unit: "usd_cents", Max: []int64{100, 205, 1000, 6000}[w.Pick(4)],
		Window: []events.Window{"3s", "90s", "10m", events.WindowHour, events.WindowDay}[w.Pick(5)],
		Per:    []events.LimitScope{"", "", events.PerResource, events.PerPrincipal}[w.Pick(4)],
		Over:   []events.LimitOver{"", "", events.OverApproval}[w.Pick(3)]}
	if w.Pick(3) == 0 {
		l.Unit, l.Max = aggregate.UnitEffects, int64(2+w.Pick(20))
	}
	all := []events.TaskLimit{l}
	if task != nil {
		for _, old := range task.Limits {
			if !old.SameCounter(l) && len(all) < 4 && w.Pick(5) > 0 {
				all = append(all, old.TaskLimit)
			}
		}
	}
	return &all
}
