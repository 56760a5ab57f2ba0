package monitor

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/attention"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/wire"
)

// A Finding is one problem with a ledger or with the reporting node.
type Finding struct {
	Tenant    events.Tenant           // the tenant that has the problem; empty if all tenants share it
	ID        string                  // identifies a problem that has no alert
	Alert     string                  // name of the corresponding alert, if any
	Check     string                  // label of the `effectd_problem` metric, if the alert is based on it
	Subject   string                  // distinguishes problems with the same name, such as two limits
	Message   string                  // the problem and its remedy
	Remedy    string                  // the command that the message advises, if any
	Warning   bool                    // true if the problem has not interrupted service yet
	Unready   bool                    // the problem makes this node unready
	Dedicated bool                    // ledger.status has a dedicated field for the problem
	Local     bool                    // only this node can observe the problem
	IsPlain   bool                    // the message of a local problem cannot contain an error's text
	Listed    bool                    // true if the console already lists the affected effects or operations
	HasItem   bool                    // true if an item that needs attention is about the same work
	Operation events.OperationName    // set if the problem is about the waiting work of one operation
	Failure   *Failure                // set if the problem is a failing operation
	Dropped   *aggregate.DroppedSteps // set if the problem is that steps were dropped
	Notice    *Notice                 // set if a notification is sent for as long as the problem lasts
	// brief replaces the message if an item has the next step. The finding then stands for only that item.
	brief string
	// advice is the end of the message, after "; ", if that tells what to do.
	advice string
	// endKind is set if the finding announces an end that has no alert of its own.
	endKind string
}

func (f *Finding) setMessage(summary, advice string) {
	f.Message, f.advice = summary+"; "+advice, advice
}

func (f *Finding) appendToMessage(text string) {
	f.Message += text
	if f.advice != "" {
		f.advice += text
	}
}

// A Notice is a finding's wording for a notification. Unlike the finding's message, it omits error
// text from services, which might contain a resource name.
type Notice struct {
	On          string // the kind of notification
	Subject     string // distinguishes notices of the same kind
	Title, Text string
	Path        string // the console's page about the problem
	Operation   events.OperationName
	// Episode is when the problem arose, if it is notified only once. A notification covers every problem
	// with its subject that has arisen by then.
	Episode events.Instant
}

// NotifyFailing is the kind of notice that reports a failing operation.
const NotifyFailing = "failing"

// Line returns the message as a single line, which names any tenant other than the default one.
func (f Finding) Line() string {
	line := strings.ReplaceAll(f.Message, "\n", " ")
	if f.Tenant != "" && f.Tenant != home.DefaultTenant {
		return "in tenant " + string(f.Tenant) + ", " + line
	}
	return line
}

// maxLinesPerKind limits the findings of one kind that [Lines] lists, so that a status always fits
// in a reply.
const maxLinesPerKind = 100

// Lines returns a line for each of the findings that satisfy `include`, with the problems and the
// warnings apart.
func Lines(all []Finding, include func(Finding) bool) (troubles, warnings []string) {
	for _, f := range List(slices.DeleteFunc(slices.Clone(all), func(f Finding) bool { return !include(f) }), "") {
		if f.Severity == wire.SeverityWarning {
			warnings = append(warnings, f.Message)
		} else {
			troubles = append(troubles, f.Message)
		}
	}
	return troubles, warnings
}

// List returns the findings of the given node as a status reports them. The result is not nil.
func List(all []Finding, node string) []wire.Finding {
	type kind struct{ alert, check, end string }
	total, listed := map[kind]int{}, map[kind]int{}
	for _, f := range all {
		total[kind{f.Alert, f.Check, f.endKind}]++
	}
	list := []wire.Finding{}
	for _, f := range all {
		k := kind{f.Alert, f.Check, f.endKind}
		listed[k]++
		if listed[k] > maxLinesPerKind {
			continue
		}
		if more := total[k] - listed[k]; listed[k] == maxLinesPerKind && more > 0 {
			f.appendToMessage(fmt.Sprintf(" (and %d more like this)", more))
		}
		item := wire.Finding{ID: f.Name(), Severity: wire.SeverityFault, Message: f.Line(), Remedy: f.Remedy, Tenant: f.Tenant,
			Advice: strings.ReplaceAll(f.advice, "\n", " ")}
		if f.Warning {
			item.Severity = wire.SeverityWarning
		}
		if f.Local {
			item.Node = node
		}
		list = append(list, item)
	}
	return list
}

var wordBoundary = regexp.MustCompile(`([a-z])([A-Z])`)

// Name returns the finding's ID or check, or else its alert in snake case, such as "not_trusted".
func (f Finding) Name() string {
	alert := wordBoundary.ReplaceAllString(strings.TrimPrefix(f.Alert, "Effectd"), "${1}_$2")
	return cmp.Or(f.ID, f.Check, strings.ToLower(alert), "other")
}

// Thresholds for findings. The alert rules use the same values.
const (
	nearLimitRatio = 0.8             // fraction of a limit at which to warn
	maxLogSilence  = 5 * time.Second // how long the log can go without replying
	maxSendDelay   = time.Minute     // how long an admitted effect can wait to be sent
	// how long an event can wait to be published to the feed
	maxFeedDelay    = time.Minute
	maxUnknownAge   = time.Hour       // how long an effect's outcome can remain unknown
	maxApprovalWait = 5 * time.Minute // half of an effect's default lifetime
)

// Findings returns the current problems that the reader may see. Every health report is derived
// from these findings (invariants O3 and O5).
func (v *View) Findings(r Reader) []Finding {
	all, _ := v.Assess(r)
	return all
}

func (v *View) specificFindings(r Reader) []Finding {
	reading := *v
	reading.State = v.State.Reading() // a record that cannot be read must not affect the node's state
	return slices.Concat(v.LocalFindings(), reading.ledgerFindings(r), reading.evidenceFindings(r), reading.droppedFindings(r), reading.waitFindings(r), reading.budgetFindings(r),
		reading.backlogFindings(r), reading.endFindings(reading.ledgerEnds(r)), reading.refusalFindings(r), v.consumerFindings(r), v.overflowFindings(r))
}

// LocalFindings returns the problems that only this node can observe. They belong to no tenant.
func (v *View) LocalFindings() []Finding {
	all := slices.Concat(v.nodeFindings(), v.endFindings(v.nodeEnds()), v.limitFindings(Owner(), func(l Limit) bool { return l.PerNode }))
	for i := range all {
		all[i].Local = true
	}
	return all
}

// Ready reports whether the node is ready, which is the case unless one of its findings has
// [Finding.Unready] set.
func (v *View) Ready() bool {
	return !slices.ContainsFunc(v.LocalFindings(), func(f Finding) bool { return f.Unready })
}

func (v *View) ledgerFindings(r Reader) (all []Finding) {
	if v.isFeedLate() {
		all = append(all, Finding{Alert: "EffectdFeedBehind", Warning: true, Dedicated: true, Message: "the feed is behind: " + v.FeedReason()})
	}
	all = append(all, v.limitFindings(r, func(l Limit) bool {
		return !l.PerNode && (l.User == aggregate.Caller{} || r.oversees(l.User.Tenant) || l.User == *r.Caller())
	})...)
	for _, message := range v.State.DescribeUnenforcedRules() {
		all = append(all, Problem{Check: "rules", Warning: true, Message: message}.toFinding())
	}
	all = append(all, v.BlockedFindings()...)
	for _, f := range v.failures(r) {
		all = append(all, f.toFinding(r, v.wallTime(f.Since)))
	}
	pauses := v.State.AllPauses()
	if !r.isOwner {
		pauses = v.State.PausesSeenBy(*r.Caller())
	}
	for _, p := range pauses {
		all = append(all, Finding{Tenant: p.Tenant, Alert: "EffectdPaused", Warning: true, Dedicated: true, Listed: true,
			Message: fmt.Sprintf("%s has been paused since %s: %s; to lift the pause, run %s", p.Describe(), formatTime(v.wallTime(p.Since)), p.Reason,
				r.command(p.Tenant, words.SuggestRemedy(wire.Remedy{Verb: wire.LedgerResume, Pause: &p.PauseScope}, "")))})
	}
	return all
}

// BlockedFindings reports the operations that refuse new effects because part of the history is
// missing. Before the gap is confirmed, the ledger as a whole is reported as not trusted instead.
func (v *View) BlockedFindings() (all []Finding) {
	if gap := v.State.Head().Gap; gap == nil || !gap.Confirmed {
		return nil
	}
	var reported events.OperationName
	for _, o := range v.State.Operations() {
		name := o.Contract.Name
		if o.Retired || name == reported || v.State.Recognized(o.Contract) > v.Now {
			continue
		}
		reported = name
		remedy := aggregate.UnblockCommand(name) + " --data " + hint.Quote(v.DataDir)
		summary := "operation " + string(name) + " is blocked, because a new effect could duplicate one that is missing from the log"
		advice := "check what its service did, then run " + remedy + "; " + aggregate.SentKeysFile
		all = append(all, Problem{Check: "blocked", Remedy: remedy, Message: summary + "; " + advice, Advice: advice}.toFinding())
	}
	return all
}

// ExplainsAppends reports whether an existing finding explains why appends are failing.
func (v *View) ExplainsAppends() bool {
	return v.Distrusted != "" || v.LogSilent > maxLogSilence || v.Held != ""
}

// ExplainsRefusals reports whether an existing finding explains why requests are being refused.
func (v *View) ExplainsRefusals() bool {
	return v.ExplainsAppends() || !v.ClockTrusted || v.Leaderless ||
		slices.ContainsFunc(v.Limits, func(l Limit) bool { return l.IsStorage() && l.Ratio() >= 1 }) ||
		slices.ContainsFunc(v.Problems, func(p Problem) bool { return p.Unready || p.Check == "projection" || p.Check == GenerationCheck })
}

// IsBlockedByClock reports whether this node's clock stops the ledger, which a standby's does not.
func (v *View) IsBlockedByClock() bool { return !v.ClockTrusted && !v.IsStandby }

func (v *View) nodeFindings() (all []Finding) {
	if v.Distrusted != "" {
		title, text := "The ledger is not trusted", "The ledger has stopped writing to the log and sending effects: "
		if v.Cause == wire.CauseOlder { // a reader who expected no sends might pay by hand
			title, text = "A node waits for older nodes", "This node waits, and the older nodes can still send effects: "
		}
		all = append(all, Finding{Alert: "EffectdNotTrusted", Unready: true, Dedicated: true, Remedy: v.Remedy,
			Message: fmt.Sprintf("the ledger is not trusted: cause %s: %s", v.Cause, v.Distrusted),
			Notice:  &Notice{On: home.NotifyDistrust, Title: title, Path: "/", Text: text + v.Distrusted}})
	}
	if !v.ClockTrusted && v.IsStandby {
		all = append(all, Finding{Alert: "EffectdClockNotTrusted", Unready: v.Leaderless,
			Message: "this standby's clock has jumped, or is ahead of the leader's, so it cannot take over or send effects; correct the system time, which " +
				"must agree with the leader's within 5s"})
	}
	if v.IsBlockedByClock() {
		confirm := hint.New("ledger confirm-clock", "").String()
		all = append(all, Finding{Alert: "EffectdClockNotTrusted", Unready: true, Dedicated: true, Remedy: confirm,
			Message: "the clock is not trusted; correct the system time, or confirm that it is correct by running " + confirm})
	}
	if v.LogSilent > maxLogSilence {
		advice := "check that a majority of the log's NATS servers are running"
		if v.ConnectError != nil {
			advice = "the last attempt to connect failed (" + v.ConnectError.Error() + "); repair that, and " + advice
		}
		all = append(all, Finding{Alert: "EffectdLogSilent", Unready: true,
			Message: "the log has not responded for " + formatDuration(v.LogSilent) + ", so the ledger cannot process requests or send effects; " + advice})
	}
	if v.Leaderless && v.Distrusted == "" && v.ClockTrusted {
		all = append(all, Finding{Alert: "EffectdNoLeader", Unready: true, Message: "the ledger has no leader, so no commands are being " +
			"processed; check this node's log output to see why it has not become the leader"})
	}
	if v.Held != "" {
		all = append(all, Finding{Alert: "EffectdNothingSent", Unready: true, Message: v.Held})
	}
	for _, p := range v.Problems {
		all = append(all, p.toFinding())
	}
	if v.BackupLate > 0 {
		all = append(all, Finding{Alert: "EffectdBackupFails", Warning: true, Message: "the backup has been failing for " + formatDuration(v.BackupLate) + ": " + v.Backup.Error()})
	}
	return all
}

func (v *View) isFeedLate() bool { return v.FeedLate > maxFeedDelay }

// FeedReason returns why the feed is behind, or "" if there is nothing to report.
func (v *View) FeedReason() string {
	if v.Feed.Reason == "" && v.isFeedLate() {
		return "an event has been waiting to be published for " + formatDuration(v.FeedLate)
	}
	return v.Feed.Reason
}

func (v *View) limitFindings(reader Reader, include func(Limit) bool) (all []Finding) {
	for _, l := range v.Limits {
		switch r := l.Ratio(); {
		case !include(l):
		case r >= 1:
			all = append(all, Finding{Tenant: l.User.Tenant, Alert: "EffectdLimitReached", Subject: l.Name, Unready: l.PerNode, Message: l.Consequence + ": " + l.Usage + v.adviseOnLimit(l, reader)})
		case r >= nearLimitRatio:
			all = append(all, Finding{Tenant: l.User.Tenant, Alert: "EffectdNearLimit", Subject: l.Name, Warning: true,
				Message: fmt.Sprintf("usage has reached %d%% of the limit at which %s: %s%s", int(100*r), l.Consequence, l.Usage, v.describeLimitEnd(l)+v.adviseOnLimit(l, reader))})
		}
	}
	return all
}

// adviseOnLimit returns advice on how to raise a limit. The advice depends on the limit, because ledger
// limits take effect with `effectd policy apply`, whereas other limits require a restart.
func (v *View) adviseOnLimit(l Limit, r Reader) string {
	raise := fmt.Sprintf("; free up space (see %s), or raise the limit in effectd.yaml and run %s", usageCommand, applyCommand)
	switch l.Name {
	case "prepared_per_principal":
		return "; " + r.command(l.User.Tenant, attentionCommand) + " shows what fills a full quota; to raise it, edit effectd.yaml and run " + applyCommand.String()
	case "effect_records", "live_bytes":
		if slices.ContainsFunc(v.State.Operations(), func(o *aggregate.Operation) bool { return o.Contract.HasReturnRule() }) {
			return raise + fmt.Sprintf("; a success that can be returned is kept for %d days, even if its task has ended", aggregate.ReturnRetention/day)
		}
		return raise
	case "log_bytes":
		return raise + v.Space.adviseOnArchive()
	}
	return "; free up space, or change the limit in effectd.yaml and restart the node"
}

// waitFindings reports effects that cannot be sent, or have been in one state for too long.
func (v *View) waitFindings(r Reader) (all []Finding) {
	if age, tenant := v.oldestAge(r, wire.StateAdmitted); age > maxSendDelay {
		all = append(all, Finding{Tenant: tenant, Alert: "EffectdNothingSent", Message: "an effect was admitted at least " + formatDuration(age) + " ago and has not been sent; run " +
			r.command(tenant, hint.New("list", "--state admitted"))})
	}
	if age, tenant := v.oldestAge(r, wire.StateUnknown); age > maxUnknownAge {
		list := r.command(tenant, hint.New("list", "--state unknown"))
		brief := "the outcome of an effect has been unknown for " + formatDuration(age)
		all = append(all, Finding{Tenant: tenant, Alert: "EffectdUnknownForLong", Warning: true, Listed: true, Remedy: list,
			brief: brief, Message: brief + ", and its budget is still reserved; run " + list})
	}
	if age, tenant := v.oldestAge(r, wire.StatePrepared); age > maxApprovalWait {
		pending := r.command(tenant, hint.New("pending", ""))
		all = append(all, Finding{Tenant: tenant, Alert: "EffectdApprovalWaits", Warning: true, Listed: true, Remedy: pending, Message: "an effect has been awaiting approval for " + formatDuration(age) + "; run " + pending})
	}
	for _, held := range v.Backlog {
		if held.HeldBy == wire.HeldByUnreachable { // no alert, because EffectdNothingSent fires if the wait lasts
			all = append(all, Finding{Tenant: r.user.Tenant, ID: "service_unreachable", Operation: held.Operation, Warning: true, Listed: true,
				Message: fmt.Sprintf("cannot connect to the service for operation %s, so its effects are waiting and may expire: %s", held.Operation, held.Detail)})
		}
		if held.HeldBy == wire.HeldByFailing {
			all = append(all, v.holdFinding(r, held))
		}
	}
	return all
}

// isNearlySpent reports whether at most a tenth of a budget is left.
func isNearlySpent(used, budget int64) bool { return budget-used <= budget/10 }

// budgetFindings reports the open root tasks that have nearly spent a budget.
func (v *View) budgetFindings(r Reader) (all []Finding) {
	v.eachBudget(func(t *aggregate.Task, unit events.Unit, used, budget int64) {
		if !isNearlySpent(used, budget) || !r.maySeeTask(v.State, t) {
			return
		}
		task, left := string(t.Tenant)+"/"+string(t.ID), fmt.Sprintf("has %d of %d %s left", max(0, budget-used), budget, unit)
		if _, isMoney := v.Units.Currency(unit); isMoney {
			left = "has " + v.Units.Format(unit, max(0, budget-used)) + " of " + v.Units.Format(unit, budget) + " left"
		}
		all = append(all, Finding{Tenant: t.Tenant, Alert: "EffectdBudgetNearlySpent", Warning: true, Listed: true,
			Message: fmt.Sprintf("task %s %s; to raise its budget, run %s", t.ID, left, r.command(t.Tenant, attention.BudgetCommand(v.Units, t.ID, unit, 0))),
			Notice:  &Notice{On: home.NotifyBudget, Subject: task + " " + string(unit), Title: "A budget is nearly spent", Path: "/tasks", Text: "Task " + task + " " + left + "."}})
	})
	return all
}

func formatTime(t time.Time) string { return t.UTC().Format(time.RFC3339) }

func formatDuration(d time.Duration) string { return d.Truncate(time.Second).String() }
