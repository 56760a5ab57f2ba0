package monitor

import (
	"cmp"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// View is how a node stands at a moment. Everything that is said about its health follows from it.
type View struct {
	State        *aggregate.State
	Now          events.Instant
	Distrusted   string // why the log is not trusted; empty if it is
	ClockTrusted bool
	Leads        bool
	Leaderless   bool // this node knows of nobody who leads
	Dispatching  bool
	Held         string // why nothing is sent, although log and clock are trusted
	LogBytes     int64
	LogSilent    time.Duration // since the log has answered last
	Feed         wire.Feed
	FeedLate     time.Duration // for how long the feed has lacked an event
	Limits       []Limit
	Problems     []Problem
	Backup       error         // why it cannot be written
	BackupLate   time.Duration // since when
	Certificate  time.Time     // when the node's own ends; zero if it has none
}

// Limit is how much of one of the ledger's bounds is used.
type Limit struct {
	Name  string
	Used  int64
	Bound int64
	Stops string // what happens no more at its end
	Says  string // how much is used
	Own   bool   // it is this node's, and another one may have room
}

// Ratio is 1 where nothing more is taken.
func (l Limit) Ratio() float64 {
	if l.Bound <= 0 {
		return 0
	}
	return float64(l.Used) / float64(l.Bound)
}

// fullest is how many root tasks are shown.
const fullest = 100

// standing makes metrics of a view when somebody asks for them.
type standing struct {
	view func() View
}

func desc(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc("effectd_"+name, help, labels, nil)
}

var (
	descEffects     = desc("effects", "Effects that the ledger keeps, by state.", "state", "operation")
	descUnknown     = desc("unknown_oldest_seconds", "How long the oldest unknown effect has been so that nobody has acknowledged; 0 if there is none.")
	descWaiting     = desc("approvals_waiting", "Effects that wait for a person.")
	descApproval    = desc("approval_oldest_seconds", "How long the first of them has waited; 0 if there is none.")
	descAdmitted    = desc("admitted_oldest_seconds", "How long the oldest admitted effect waits to be sent; 0 if there is none.")
	descBudget      = desc("budget_ratio", "What the fullest root tasks hold and have spent, of their budget.", "task", "unit")
	descLimit       = desc("limit_ratio", "What is used of the bounds in effectd.yaml; at 1 something is refused.", "limit")
	descLog         = desc("log_bytes", "Size of the log.")
	descSilent      = desc("log_silent_seconds", "Since the log has answered this node last.")
	descTrusted     = desc("trusted", "1 if the log is as this node knows it.")
	descClock       = desc("clock_trusted", "1 if the clock of this node has not stepped.")
	descDispatching = desc("dispatching", "1 if this node sends.")
	descHeld        = desc("sends_held", "1 if this node sends nothing, since it could not write what it must before a send.")
	descLeader      = desc("leader", "1 if this node leads.")
	descReady       = desc("ready", "1 if this node does its part, as /readyz says.")
	descFeed        = desc("feed_behind_events", "Events that the feed does not have yet.")
	descFeedLate    = desc("feed_behind_seconds", "How long the feed has lacked an event; 0 if it does not.")
	descBackup      = desc("backup_failing_seconds", "How long the backup of this node could not be written; 0 if it is up to date, or none is kept.")
	descFailing     = desc("failing_sends", "Sends in a row that the service has not answered as its contract expects.", "operation")
	descCertificate = desc("certificate_expiry_seconds", "Until the certificate of this node ends; absent without one.")
	descLedger      = desc("ledger_info", "Always 1; the label identifies the ledger of this node.", "ledger")
	descProblem     = desc("problem", "1 while a check of this node fails; effectd ledger status reports the cause.", "check", "level")
	descriptions    = []*prometheus.Desc{descEffects, descUnknown, descWaiting, descApproval, descAdmitted, descBudget, descLimit, descLog, descSilent, descTrusted,
		descClock, descDispatching, descHeld, descLeader, descReady, descFeed, descFeedLate, descBackup, descFailing, descCertificate, descProblem, descLedger}
)

// Describe implements [prometheus.Collector].
func (s standing) Describe(out chan<- *prometheus.Desc) {
	for _, d := range descriptions {
		out <- d
	}
}

// Collect implements [prometheus.Collector].
func (s standing) Collect(out chan<- prometheus.Metric) {
	v := s.view()
	gauge := func(d *prometheus.Desc, value float64, labels ...string) {
		out <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, value, labels...)
	}
	waiting := int64(0)
	v.State.EachCount(func(o events.OperationName, state wire.State, n int64) bool {
		gauge(descEffects, float64(n), string(state), string(o))
		if state == wire.StatePrepared {
			waiting += n
		}
		return true
	})
	gauge(descWaiting, float64(waiting))
	gauge(descUnknown, v.oldest(wire.StateUnknown).Seconds())
	gauge(descApproval, v.oldest(wire.StatePrepared).Seconds())
	gauge(descAdmitted, v.oldest(wire.StateAdmitted).Seconds())
	for _, b := range v.budgets() {
		gauge(descBudget, b.ratio, b.task, string(b.unit))
	}
	for _, l := range v.Limits {
		gauge(descLimit, l.Ratio(), l.Name)
	}
	for _, p := range v.Problems {
		gauge(descProblem, 1, p.Check, p.level())
	}
	for d, yes := range map[*prometheus.Desc]bool{descTrusted: v.Distrusted == "", descClock: v.ClockTrusted, descDispatching: v.Dispatching, descHeld: v.Held != "", descLeader: v.Leads, descReady: v.Ready()} {
		gauge(d, map[bool]float64{true: 1}[yes])
	}
	gauge(descLedger, 1, string(v.State.Head().LedgerID))
	gauge(descLog, float64(v.LogBytes))
	gauge(descSilent, v.LogSilent.Seconds())
	gauge(descFeed, float64(v.Feed.Behind))
	gauge(descFeedLate, v.FeedLate.Seconds())
	gauge(descBackup, v.BackupLate.Seconds())
	for _, f := range Failing(v.State, v.Now) {
		gauge(descFailing, float64(f.Sends), string(f.Operation))
	}
	if !v.Certificate.IsZero() {
		gauge(descCertificate, v.Certificate.Sub(v.Now.Time()).Seconds())
	}
}

// oldest is for how long an effect has been in a state; 0 if none is. Of what nobody knows the
// outcome, that counts which no operator has accepted.
func (v *View) oldest(in wire.State) (age time.Duration) {
	v.State.Longest(in, func(e *aggregate.Effect, since events.Instant) bool {
		if e.Acknowledged != nil {
			return true
		}
		age = max(0, v.Now.Sub(since))
		return false
	})
	return age
}

// budget is how much of one unit of a task is used.
type budget struct {
	task  string
	unit  events.Unit
	ratio float64
}

// budgets are those of the fullest open root tasks.
func (v *View) budgets() (all []budget) {
	v.State.EachOpenTask(v.Now, func(t *aggregate.Task) bool {
		if t.Parent != "" {
			return true
		}
		for unit, a := range t.Accounts {
			if a.Max > 0 {
				all = append(all, budget{string(t.Tenant) + "/" + string(t.ID), unit, float64(a.Reserved+a.Spent) / float64(a.Max)})
			}
		}
		return true
	})
	slices.SortFunc(all, func(a, b budget) int {
		return cmp.Or(cmp.Compare(b.ratio, a.ratio), cmp.Compare(a.task, b.task), cmp.Compare(a.unit, b.unit))
	})
	tasks := map[string]bool{}
	for i, b := range all {
		if tasks[b.task] = true; len(tasks) > fullest {
			return all[:i]
		}
	}
	return all
}
