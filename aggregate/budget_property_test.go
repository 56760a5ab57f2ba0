package aggregate_test

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// Limits over time (invariant A12) hold under random commands that include many amendments,
// takeovers, crashes, losses of history and clock jumps, even when the state caches only one
// record. Both replaying and auditing the resulting log reproduce the writer's state.
func TestLimitsHoldUnderRandomCommands(t *testing.T) {
	t.Parallel()
	var tight, refused int
	base := tiertest.Seed(t)
	for n := range tiertest.Pick[uint64](8, 40, 1000) {
		w := rehearsal.Walker{World: rehearsal.New(), Calm: n%4 > 0, Pick: rand.New(rand.NewPCG(base, n)).IntN}
		if n%2 == 0 {
			w.Do(aggregate.ChangePolicy{Text: requestApprovalPolicy})
		}
		stored := map[aggregate.Key]string{}
		storeRecords(w.State, recordKeys(w.State), stored)
		for range 300 {
			known := len(w.Entries)
			runRandomStep(t, &w, stored)
			if len(w.Entries) > known {
				storeRecords(w.State, w.Touched, stored)
			}
		}
		if faults := w.State.Check(); len(faults) > 0 {
			t.Fatalf("walk %d: %v", n, faults)
		}
		oracle := limitOracle{tasks: map[events.TaskID]*oracleTask{}, effects: map[events.EffectID]*oracleEffect{}}
		verifier := audit.New()
		for _, entry := range w.Entries {
			verifier.Entry(entry)
			for i := range entry.Events {
				if err := oracle.checkEvent(&entry.Events[i]); err != nil {
					t.Fatalf("walk %d, entry %d: %v", n, entry.Seq, err)
				}
			}
		}
		if r := verifier.Report(); r.First != nil || r.Digest != w.State.Digest() {
			t.Fatalf("walk %d: finding %+v, or the fold differs from the writer's state", n, r.First)
		}
		tight, refused = tight+oracle.tight, refused+oracle.refused
	}
	if tight == 0 || refused == 0 {
		t.Errorf("the walks never reach a limit: %d admissions near one, %d refusals", tight, refused)
	}
}

// runRandomStep performs one step of a random walk, which appends at most one entry to the log.
// If it calls [rehearsal.Walker.Step], it returns the results.
func runRandomStep(t *testing.T, w *rehearsal.Walker, stored map[aggregate.Key]string) ([]aggregate.Command, []aggregate.Decision) {
	switch pick := w.Pick(200); {
	case len(w.State.Astray(1)) > 0:
		w.Do(aggregate.LoseTrack{Limit: 3})
	case pick == 0:
		w.Do(aggregate.ConfirmPlace{HistoryMissing: true, Since: w.State.Head().Time,
			Place: events.PlaceConfirmed{Node: rehearsal.Node, Place: "elsewhere", Allowed: []events.OperationName{"charge", "note", "wire"}}})
	case pick < 4: // Simulate a crash by restarting from the stored records.
		var err error
		if w.State, err = aggregate.Restore(newMemSnapshot(w.State, stored), 1); err != nil {
			t.Fatal(err)
		}
		w.Restart()
	case pick < 12:
		snapshot := newMemSnapshot(w.State, stored)
		w.State = w.State.Branch()
		w.State.Evict(snapshot, w.Pick(2))
	case pick < 14:
		w.Tick(time.Duration(w.Pick(3600)) * time.Second)
	case pick < 30:
		w.Do(w.Amending())
	default:
		return w.Step()
	}
	return nil, nil
}

// limitOracle checks limits using only the log. Unlike the ledger, which keeps counters in time
// buckets, it recomputes the usage at each admission by summing the effects in the limit's exact
// window.
type limitOracle struct {
	tasks   map[events.TaskID]*oracleTask
	effects map[events.EffectID]*oracleEffect
	events  int // the number of the current event

	// the number of admissions that left a limit more than half used, and of refusals checked
	tight, refused int
}

type oracleTask struct {
	parent    events.TaskID
	limits    []oracleLimit
	zone      *time.Location
	zoneSince int
	counters  map[events.TaskLimit]int // for each unit, window and scope, the event from which it is counted
}

type oracleLimit struct {
	events.TaskLimit
	since int
}

type oracleEffect struct {
	prepared           events.Prepared
	lifted             []events.LiftedLimit
	admitted           events.Instant // the time that determines the effect's window; zero until it is admitted
	beforeResubmission events.Instant
	holds              bool
	costs              []oracleCost
}

type oracleCost struct {
	event   int
	amounts events.Amounts
}

func (o *limitOracle) checkEvent(ev *events.Event) error {
	o.events++
	e, task := o.effects[ev.EffectID], o.tasks[ev.TaskID]
	switch d := ev.Data.(type) {
	case events.TaskOpened:
		o.tasks[ev.TaskID] = &oracleTask{parent: d.Parent, zone: time.UTC, counters: map[events.TaskLimit]int{}}
	case events.TaskAmended:
		o.amend(task, d)
	case events.Prepared:
		o.effects[ev.EffectID] = &oracleEffect{prepared: d}
	case events.Permitted:
		e.lifted = d.Permit.Authorization.Lifts.OrZero().Limits
	case events.Admitted:
		e.admitted, e.holds = ev.Time, true
		return o.checkAdmission(e, ev.Time)
	case events.AdmissionRefused:
		if d.Code == string(wire.LimitExceeded) {
			return o.checkRefusal(e, ev.Time)
		}
	case events.Unknown:
		if d.Reservation != nil {
			e.admitted, e.holds = ev.Time, len(d.Reservation.Lines) > 0
		}
	case events.Dispatched:
		e.admitted = ev.Time
	case events.ReconcileStarted:
		if d.Method == events.MethodResubmitSameKey {
			e.beforeResubmission, e.admitted = e.admitted, ev.Time
		} else {
			e.beforeResubmission = e.admitted
		}
	case events.ReconcileEnded:
		if d.Unanswered {
			e.admitted = e.beforeResubmission
		}
	case events.Corrected:
		e.costs = append(e.costs, oracleCost{o.events, d.Charged}, oracleCost{o.events, negated(d.Released)})
	case events.Settled:
		e.holds = false
		if d.Outcome != events.OutcomeNoEffect {
			e.costs = append(e.costs, oracleCost{o.events, d.Cost}, oracleCost{o.events, events.Amounts{"effects": 1}})
		}
	case events.Completed:
		e.costs = append(e.costs, oracleCost{o.events, d.Cost}, oracleCost{o.events, negated(d.Released)})
	case events.Contradicted:
		e.costs = append(e.costs, oracleCost{o.events, d.Cost})
	}
	return nil
}

func (o *limitOracle) amend(task *oracleTask, d events.TaskAmended) {
	if d.Zone != nil && d.Zone.Name != task.zone.String() {
		task.zone, task.zoneSince = rehearsal.Zones[d.Zone.Name], o.events
	}
	if d.Limits == nil {
		return
	}
	task.limits = nil
	for _, l := range *d.Limits {
		usage := events.TaskLimit{Unit: l.Unit, Window: l.Window, Per: l.Per}
		task.counters[usage] = cmp.Or(task.counters[usage], o.events)
		task.limits = append(task.limits, oracleLimit{l, task.counters[usage]})
	}
}

func negated(a events.Amounts) events.Amounts {
	out := events.Amounts{}
	for u, amount := range a {
		out[u] = -amount
	}
	return out
}

func (e *oracleEffect) maxCost(u events.Unit) int64 {
	if u == "effects" {
		return 1
	}
	return e.prepared.Binding.MaxCost[u]
}

func (e *oracleEffect) isLimitLifted(id events.TaskID, l oracleLimit) bool {
	return l.Over == "approval" && slices.ContainsFunc(e.lifted, func(x events.LiftedLimit) bool {
		x.Max = l.Max
		return x.TaskID == id && x.TaskLimit == l.TaskLimit
	})
}

// taskAncestry returns the IDs of an effect's task and of that task's ancestors.
func (o *limitOracle) taskAncestry(e *oracleEffect) (ids []events.TaskID) {
	for id := e.prepared.Binding.TaskID; id != ""; id = o.tasks[id].parent {
		ids = append(ids, id)
	}
	return ids
}

// usage sums the usage of the effects that share a limit counter with e. It adds the maximum cost
// of each unsettled effect, and the settled costs of each effect for which `counts` returns true.
func (o *limitOracle) usage(id events.TaskID, l oracleLimit, e *oracleEffect, counts func(*oracleEffect) bool) (sum int64) {
	for _, other := range o.effects {
		if !slices.Contains(o.taskAncestry(other), id) ||
			l.Per == events.PerResource && normalized(other.prepared.Binding.Resource) != normalized(e.prepared.Binding.Resource) ||
			l.Per == events.PerPrincipal && other.prepared.Context.Principal != e.prepared.Context.Principal {
			continue
		}
		if other.holds {
			sum += other.maxCost(l.Unit)
		}
		counted := int64(0) // a release returns no more than the effect has added
		for _, cost := range other.costs {
			if cost.event > l.since && counts(other) {
				counted = max(0, counted+cost.amounts[l.Unit])
			}
		}
		sum += counted
	}
	return sum
}

// inWindow reports whether two times fall in the same window of a limit. If the window is a rolling
// one, inWindow first widens it by the given number of buckets, each a sixtieth of the window's
// length.
func (t *oracleTask) inWindow(l oracleLimit, earlier, now events.Instant, buckets time.Duration) bool {
	if length, err := time.ParseDuration(string(l.Window)); err == nil {
		return now.Sub(earlier) <= length+buckets*length/60
	}
	layout := map[events.Window]string{"hour": "2006-01-02 15", "day": "2006-01-02"}[l.Window]
	return earlier.Time().In(t.zone).Format(layout) == now.Time().In(t.zone).Format(layout)
}

// isInEarlierZone reports whether an effect was first counted in a calendar window of an earlier time
// zone. Its later costs belong to that window too.
func (t *oracleTask) isInEarlierZone(l oracleLimit, e *oracleEffect) bool {
	return l.Window.IsCalendar() && slices.ContainsFunc(e.costs, func(c oracleCost) bool {
		return l.since < c.event && c.event < t.zoneSince && c.amounts[l.Unit] > 0
	})
}

func (o *limitOracle) checkAdmission(e *oracleEffect, now events.Instant) error {
	for _, id := range o.taskAncestry(e) {
		task := o.tasks[id]
		for _, l := range task.limits {
			if e.maxCost(l.Unit) == 0 || e.isLimitLifted(id, l) {
				continue
			}
			used := o.usage(id, l, e, func(other *oracleEffect) bool {
				return task.inWindow(l, other.admitted, now, 0) && !task.isInEarlierZone(l, other)
			})
			if used > l.Max {
				return fmt.Errorf("task %s has used %d of the limit %s", id, used, l.TaskLimit)
			}
			if used > l.Max/2 {
				o.tight++
			}
		}
	}
	return nil
}

// checkRefusal checks that a refused effect would really have exceeded at least one limit.
func (o *limitOracle) checkRefusal(e *oracleEffect, now events.Instant) error {
	o.refused++
	for _, id := range o.taskAncestry(e) {
		task := o.tasks[id]
		for _, l := range task.limits {
			used := o.usage(id, l, e, func(other *oracleEffect) bool {
				return task.inWindow(l, other.admitted, now, 1) || task.isInEarlierZone(l, other)
			})
			if want := e.maxCost(l.Unit); want > 0 && !e.isLimitLifted(id, l) && used+want > l.Max {
				return nil
			}
		}
	}
	return fmt.Errorf("effect %s was refused although it fits every limit", e.prepared.Binding.EffectID)
}
