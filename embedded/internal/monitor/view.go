package monitor

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger/intake"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/embedded/internal/attention"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A View is a snapshot of a node's status. All health reports are derived from it.
type View struct {
	State        *aggregate.State
	Now          events.Instant
	Units        words.Units // how to display amounts
	Distrusted   string      // why the log is not trusted; empty if it is trusted
	Cause        wire.Cause  // identifies that reason
	Remedy       string      // the command that ends it, if any
	DataDir      string      // for the commands that the findings advise
	ClockTrusted bool
	Leads        bool
	IsStandby    bool // false on the leader, and on a node that is waiting to become it
	Leaderless   bool // true if this node is not aware of any leader
	Dispatching  bool
	Held         string // why sends are blocked even though the log and clock are trusted
	LogBytes     int64
	LogSilent    time.Duration // time since the log's last reply
	ConnectError error         // of the last attempt to reconnect to an external server
	Feed         wire.Feed
	FeedLate     time.Duration // how long the oldest unpublished event has been waiting
	Limits       []Limit
	Problems     []Problem
	TaskRefusals []TaskRefusal // the recent ones of every node
	Overflows    []intake.Overflow
	IsQueueOut   bool // the request queue is out of service
	// AuditConsumers has the auditors' consumers of the feed and the log.
	AuditConsumers     []AuditConsumer
	RecreatedConsumers []RecreatedConsumer
	// Backlog is the reader's admitted effects that are waiting to be sent. It is set only for a
	// status, because a standby has to ask the leader for it.
	Backlog     []wire.Held
	Backup      error         // why the backup cannot be written
	BackupLate  time.Duration // how long the backup has been failing
	Certificate time.Time     // expiry of the node's certificate; zero if it has none
	// Certificates has the rest of that certificate's chain, and the client certificates.
	Certificates []Certificate
	Credentials  *Credentials // may be nil
	Space        Space
	Node         string // this node's name
	// CountDropped returns the totals of the dropped steps that a user may see, or all of them for nil.
	// It reads the projection's store, so it is called only for the reports that need it.
	CountDropped func(*aggregate.Caller) DroppedCount
	// FindAttention is like CountDropped for what needs attention. It also reads the queue and the denials.
	FindAttention func(*aggregate.Caller) (attention.Report, error)
	// ResubmissionCredential is like [attention.Sources.Credential]. It may be nil.
	ResubmissionCredential func(events.EffectID) events.Digest
	// CountFailing counts the held effects by operation, including those of held resources. It may be nil.
	CountFailing func() map[events.OperationName]int64
	// FailsAlone returns a predicate for the effects whose task or resource is held while the service
	// answers others. It may be nil.
	FailsAlone func(context.Context, *aggregate.State) func(*aggregate.Effect) bool
	// RecentSends returns a sample of an operation's sends, in order. It may be nil.
	RecentSends func(*aggregate.State, events.Tenant, events.OperationName) []attention.Send
}

// A Limit reports the usage of one resource limit.
type Limit struct {
	Name        string
	Used        int64
	Bound       int64
	Consequence string // describes the consequence of reaching the limit
	Usage       string // describes the current usage
	PerNode     bool   // the limit is per node, so another node may have capacity
	// User is set if each user has a limit of their own.
	User aggregate.Caller
}

// IsStorage reports whether new effects are refused for lack of capacity once the limit is reached.
func (l Limit) IsStorage() bool {
	return slices.Contains([]string{"effect_records", "live_bytes", "log_bytes", "payload_bytes", "disk_reserve"}, l.Name)
}

// Ratio returns the fraction of the limit that is used. A value of 1 means that the limit is
// reached.
func (l Limit) Ratio() float64 {
	if l.Bound <= 0 {
		return 0
	}
	return float64(l.Used) / float64(l.Bound)
}

// maxBudgetTasks is the maximum number of root tasks for which budget metrics are exported.
const maxBudgetTasks = 100

// viewCollector exports a [View] as gauges on each scrape.
type viewCollector struct {
	view func() View
}

func newDesc(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc("effectd_"+name, help, labels, nil)
}

var (
	descEffects          = newDesc("effects", "Number of retained effects, by state and operation.", "state", "operation")
	descOldestUnknownAge = newDesc("unknown_oldest_seconds", "Age of the oldest unacknowledged effect with an unknown "+
		"outcome; 0 if there is none.")
	descContradictions    = newDesc("contradictions_open", "Number of contradictions that no operator has corrected or acknowledged.")
	descStepsDropped      = newDesc("steps_dropped", "Number of steps that expired or were not retried in the last seven days, and are still not done.")
	descAttention         = newDesc("attention", "Number of effects and queued requests that need attention.", "cause", "operation")
	descApprovalsWaiting  = newDesc("approvals_waiting", "Number of effects that are awaiting approval.")
	descOldestApprovalAge = newDesc("approval_oldest_seconds", "How long the oldest pending effect has been waiting for "+
		"approval; 0 if there is none.")
	descOldestAdmittedAge = newDesc("admitted_oldest_seconds", "How long the oldest admitted effect has been waiting to be sent, "+
		"excluding paused or delayed effects and a backlog that is moving; 0 if there is none.")
	descBudget = newDesc("budget_ratio", "Fraction of a root task's budget that is reserved or spent. Reported only for "+
		"the tasks with the highest usage.", "task", "unit")
	descTaskLimit = newDesc("task_limit_ratio", "Used fraction of a time-window limit. Covers only limits that apply to an "+
		"entire root task, and reports those with the highest usage.", "task", "unit", "window", "over")
	descTasksExpiring = newDesc("tasks_expiring", "Number of root tasks that are in use and expire soon.")
	descTasksRefusing = newDesc("tasks_refusing", "Number of expired tasks and exhausted budgets that are refusing requests.")
	descLimit         = newDesc("limit_ratio", "Current usage of each limit in effectd.yaml, as a fraction. Requests are refused "+
		"when the value reaches 1.", "limit")
	descLogBytes         = newDesc("log_bytes", "Size of the log in bytes.")
	descLogSilentSeconds = newDesc("log_silent_seconds", "Time since this node last received a reply from the NATS servers that store the log.")
	descTrusted          = newDesc("trusted", "1 if this node trusts the log, that is, if the log matches the history this "+
		"node has seen.")
	descClockTrusted         = newDesc("clock_trusted", "1 if this node's clock is trusted; 0 after a clock jump.")
	descDispatching          = newDesc("dispatching", "1 if this node is sending effects.")
	descSendsHeld            = newDesc("sends_held", "1 if this node has stopped sending effects because a required pre-send write failed.")
	descLeader               = newDesc("leader", "1 if this node is the leader.")
	descReady                = newDesc("ready", "1 if this node is ready, as reported by /readyz.")
	descFeedBehindEvents     = newDesc("feed_behind_events", "Number of events that have not been published to the feed yet.")
	descFeedBehindSeconds    = newDesc("feed_behind_seconds", "How long the oldest unpublished event has been waiting; 0 if the feed is up to date.")
	descAuditConsumerLag     = newDesc("audit_consumer_lag", "Largest number of unacknowledged messages among the auditors' consumers that are in use.", "stream")
	descBackupFailingSeconds = newDesc("backup_failing_seconds", "How long this node's backup has been failing; 0 if it is up to date or "+
		"not configured.")
	descFailingSends      = newDesc("failing_sends", "Number of consecutive sends that did not receive a response expected by the contract.", "operation")
	descHeldEffects       = newDesc("held_effects", "Number of admitted effects that wait because the latest sends of their operation, task or resource failed (hold_after).", "operation")
	descPaused            = newDesc("paused", "Number of active pauses. The scope label is one of tenant, operation, task or principal.", "tenant", "scope", "operation")
	descCertificateExpiry = newDesc("certificate_expiry_seconds", "Time until this node's certificate expires. Not reported if the "+
		"node does not have a certificate.")
	descEnd        = newDesc("end_seconds", "Time until the earliest end of each kind, such as the expiry of a token or a full disk.", "kind")
	descEndsSoon   = newDesc("ends_soon", "Number of warnings about ends, apart from those of tasks and of the served certificate.", "kind")
	descLedgerInfo = newDesc("ledger_info", "Always 1. The ledger label identifies the ledger that this node belongs to.", "ledger")
	descProblem    = newDesc("problem", "1 while a health check on this node is failing. To see the cause, run effectd ledger status.", "check", "level")
	descriptions   = []*prometheus.Desc{descEffects, descOldestUnknownAge, descContradictions, descStepsDropped, descAttention, descApprovalsWaiting, descOldestApprovalAge, descOldestAdmittedAge, descBudget, descTaskLimit, descTasksExpiring, descTasksRefusing, descLimit, descLogBytes, descLogSilentSeconds, descTrusted,
		descClockTrusted, descDispatching, descSendsHeld, descLeader, descReady, descFeedBehindEvents, descFeedBehindSeconds, descAuditConsumerLag, descBackupFailingSeconds, descFailingSends, descHeldEffects, descPaused, descCertificateExpiry, descEnd, descEndsSoon, descProblem, descLedgerInfo}
)

// Describe implements [prometheus.Collector].
func (c viewCollector) Describe(out chan<- *prometheus.Desc) {
	for _, d := range descriptions {
		out <- d
	}
}

// Collect implements [prometheus.Collector].
func (c viewCollector) Collect(out chan<- prometheus.Metric) {
	v := c.view()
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
	gauge(descApprovalsWaiting, float64(waiting))
	gauge(descContradictions, float64(v.OpenContradictions()))
	if count := v.DroppedSteps(Owner()); !count.isUnknown() {
		dropped := int64(0)
		for _, d := range count.Totals {
			dropped += d.Count
		}
		gauge(descStepsDropped, float64(dropped))
	}
	for state, d := range map[wire.State]*prometheus.Desc{wire.StateUnknown: descOldestUnknownAge, wire.StatePrepared: descOldestApprovalAge, wire.StateAdmitted: descOldestAdmittedAge} {
		age, _ := v.oldestAge(Owner(), state)
		gauge(d, age.Seconds())
	}
	for _, b := range v.collectBudgetUsage() {
		gauge(descBudget, b.ratio, b.task, string(b.unit))
	}
	for _, l := range v.taskLimits() {
		gauge(descTaskLimit, l.ratio, l.task, string(l.Unit), string(l.Window), cmp.Or(string(l.Over), "refuse"))
	}
	fullest := map[string]float64{}
	for _, l := range v.Limits {
		fullest[l.Name] = max(fullest[l.Name], l.Ratio())
	}
	for name, ratio := range fullest {
		gauge(descLimit, ratio, name)
	}
	checks, byAlert, byEnd := map[string]bool{}, map[string]float64{}, map[string]float64{}
	findings, items := v.Assess(Owner())
	counts := countItems(items)
	if v.IsQueueOut { // its requests cannot be counted
		counts[[2]string{string(wire.AttentionQueued), ""}]++
	}
	for labels, n := range counts {
		gauge(descAttention, float64(n), labels[:]...)
	}
	for _, f := range findings {
		byAlert[f.Alert]++
		if f.endKind != "" {
			byEnd[f.endKind]++
		}
		if f.Check != "" && !checks[f.Check] {
			checks[f.Check] = true
			gauge(descProblem, 1, f.Check, map[bool]string{false: "trouble", true: "warning"}[f.Warning])
		}
		if f.Failure != nil {
			gauge(descFailingSends, float64(f.Failure.Sends), string(f.Failure.Operation))
		}
	}
	for kind, n := range byEnd {
		gauge(descEndsSoon, n, kind)
	}
	for kind, left := range v.timeToEarliestEnds() {
		gauge(descEnd, left.Seconds(), kind)
	}
	gauge(descTasksExpiring, byAlert[alertTaskExpires])
	gauge(descTasksRefusing, byAlert[alertTaskRefuses])
	for d, yes := range map[*prometheus.Desc]bool{descTrusted: v.Distrusted == "", descClockTrusted: v.ClockTrusted, descDispatching: v.Dispatching, descSendsHeld: v.Held != "", descLeader: v.Leads, descReady: v.Ready()} {
		gauge(d, map[bool]float64{true: 1}[yes])
	}
	gauge(descLedgerInfo, 1, string(v.State.Head().LedgerID))
	gauge(descLogBytes, float64(v.LogBytes))
	gauge(descLogSilentSeconds, v.LogSilent.Seconds())
	gauge(descFeedBehindEvents, float64(v.Feed.Behind))
	gauge(descFeedBehindSeconds, v.FeedLate.Seconds())
	for stream, lag := range v.largestConsumerLags() {
		gauge(descAuditConsumerLag, float64(lag), stream)
	}
	gauge(descBackupFailingSeconds, v.BackupLate.Seconds())
	for name, n := range v.countHeldEffects() {
		gauge(descHeldEffects, float64(n), string(name))
	}
	pauses := map[[3]string]float64{} // keyed by label values, which never identify a user
	for _, p := range v.State.AllPauses() {
		scope, _ := p.Selector()
		pauses[[3]string{string(p.Tenant), scope, string(p.Operation)}]++
	}
	for labels, n := range pauses {
		gauge(descPaused, n, labels[:]...)
	}
	if !v.Certificate.IsZero() {
		gauge(descCertificateExpiry, v.Certificate.Sub(v.wallTime(v.Now)).Seconds())
	}
}

// oldestAge returns the longest time that any of the reader's effects has been in the given state,
// and that effect's tenant. The age is 0 if there is no such effect. It ignores unknown effects
// that an operator has acknowledged, and admitted effects that are paused, delayed or fail alone. A
// backlog that is moving does not age.
func (v *View) oldestAge(r Reader, in wire.State) (age time.Duration, tenant events.Tenant) {
	if in == wire.StateAdmitted {
		return v.oldestAdmittedAge(r)
	}
	v.State.Longest(in, func(e *aggregate.Effect, since events.Instant) bool {
		if v.isExcused(e) || !r.MayCount(v.State, e) {
			return true
		}
		if waited := v.Now.Sub(since); waited > 0 {
			age, tenant = waited, e.Tenant
		}
		return false
	})
	return age, tenant
}

func (v *View) oldestAdmittedAge(r Reader) (age time.Duration, tenant events.Tenant) {
	s := v.State
	nextByRate, failsAlone := s.Head().NextByRate, v.failsAlone()
	ageOf := func(e *aggregate.Effect) time.Duration {
		return v.Now.Sub(max(nextByRate[e.Operation()], s.SendableFrom(e), s.RouteMovedAt(e)))
	}
	s.EachCohort(func(c aggregate.Cohort) bool {
		if ageOf(c.Effect) <= age || v.isExcused(c.Effect) || !r.MayCount(s, c.Effect) || failsAlone(c.Effect) {
			return true
		}
		if waited := ageOf(s.FirstMember(c)); waited > age { // the cohort's oldest effects may have left
			age, tenant = waited, c.Effect.Tenant
		}
		return true
	})
	return age, tenant
}

// isExcused reports whether a person has accepted or caused e's wait, or an agent handles it.
func (v *View) isExcused(e *aggregate.Effect) bool {
	if e.State == wire.StateAdmitted { // an admitted call waits for its producer, not for the node
		return e.IsCall() || v.State.PauseOf(e) != nil
	}
	return e.Acknowledged != nil || v.State.IsGuardedToolError(e)
}

// eachBudget calls f for each budget of each open root task.
func (v *View) eachBudget(f func(t *aggregate.Task, unit events.Unit, used, budget int64)) {
	v.State.EachOpenTask(v.Now, func(t *aggregate.Task) bool {
		if t.Parent != "" {
			return true
		}
		for _, unit := range slices.Sorted(maps.Keys(t.Accounts)) {
			if a := t.Accounts[unit]; a.Max > 0 {
				f(t, unit, a.Reserved+a.Spent, a.Max)
			}
		}
		return true
	})
}

// budgetUsage records what fraction of its budget for one unit a task has used.
type budgetUsage struct {
	task  string
	unit  events.Unit
	ratio float64
}

// collectBudgetUsage returns the budgets of the open root tasks with the highest usage.
func (v *View) collectBudgetUsage() (all []budgetUsage) {
	v.eachBudget(func(t *aggregate.Task, unit events.Unit, used, budget int64) {
		all = append(all, budgetUsage{string(t.Tenant) + "/" + string(t.ID), unit, float64(used) / float64(budget)})
	})
	slices.SortFunc(all, func(a, b budgetUsage) int {
		return cmp.Or(cmp.Compare(b.ratio, a.ratio), cmp.Compare(a.task, b.task), cmp.Compare(a.unit, b.unit))
	})
	tasks := map[string]bool{}
	for i, b := range all {
		tasks[b.task] = true
		if len(tasks) > maxBudgetTasks {
			return all[:i]
		}
	}
	return all
}

func (v *View) wallTime(at events.Instant) time.Time { return v.State.Head().Clock.WallTime(at).Time() }
