package monitor

import (
	"fmt"
	"slices"
	"time"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events/wire"
)

// A Finding is one problem with a ledger or with the reporting node.
type Finding struct {
	Alert     string // name of the corresponding alert, if any
	Message   string // the problem and its remedy
	Warning   bool   // true if the problem has not interrupted service yet
	Unready   bool   // the problem makes this node unready
	Dedicated bool   // ledger.status has a dedicated field for the problem
	Local     bool   // only this node can observe the problem
	Listed    bool   // true if the console already lists the affected effects or operations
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
	// how long before a certificate expires to start warning
	certRenewalWindow = 14 * 24 * time.Hour
)

// Findings returns all current problems. Every health report is derived from these findings
// (invariant O3).
func (v *View) Findings() []Finding {
	all := v.nodeFindings()
	for i := range all {
		all[i].Local = true
	}
	if v.isFeedLate() {
		all = append(all, Finding{Alert: "EffectdFeedBehind", Warning: true, Dedicated: true, Message: "the feed is behind: " + v.FeedReason()})
	}
	all = append(all, v.limitFindings()...)
	for _, f := range Failing(v.State, v.Now) {
		since := formatTime(f.Since.Time())
		sends := fmt.Sprintf("the last %d sends (since %s) did not receive a usable response", f.Sends, since)
		if f.Sends == 1 {
			sends = "the last send, at " + since + ", did not receive a usable response"
		}
		all = append(all, Finding{Alert: "EffectdOperationFails", Listed: true,
			Message: fmt.Sprintf("%s: %s: %s; %s", f.Operation, sends, f.Detail, words.AfterFailingSends)})
	}
	for _, p := range v.State.AllPauses() {
		all = append(all, Finding{Alert: "EffectdPaused", Warning: true, Dedicated: true, Listed: true,
			Message: fmt.Sprintf("in tenant %s, %s has been paused since %s: %s; to lift the pause, run effectd resume", p.Tenant, p.Describe(), formatTime(p.Since.Time()), p.Reason)})
	}
	return append(all, v.effectFindings()...)
}

// Ready reports whether the node is ready, which is the case unless one of its findings has
// [Finding.Unready] set.
func (v *View) Ready() bool {
	for _, f := range v.Findings() {
		if f.Unready {
			return false
		}
	}
	return true
}

// ExplainsAppends reports whether an existing finding explains why appends are failing.
func (v *View) ExplainsAppends() bool {
	return v.Distrusted != "" || v.LogSilent > maxLogSilence || v.Held != ""
}

// ExplainsRefusals reports whether an existing finding explains why requests are being refused.
func (v *View) ExplainsRefusals() bool {
	return v.ExplainsAppends() || !v.ClockTrusted || v.Leaderless ||
		slices.ContainsFunc(v.Limits, func(l Limit) bool { return l.Ratio() >= 1 }) ||
		slices.ContainsFunc(v.Problems, func(p Problem) bool { return p.Unready || p.Check == "projection" })
}

func (v *View) nodeFindings() (all []Finding) {
	if v.Distrusted != "" {
		all = append(all, Finding{Alert: "EffectdNotTrusted", Unready: true, Dedicated: true, Message: "the ledger is not trusted: " + v.Distrusted})
	}
	if !v.ClockTrusted {
		all = append(all, Finding{Alert: "EffectdClockNotTrusted", Unready: true, Dedicated: true,
			Message: "the clock is not trusted; correct the system time, or confirm that it is correct by running effectd " +
				"ledger confirm-clock"})
	}
	if v.LogSilent > maxLogSilence {
		all = append(all, Finding{Alert: "EffectdLogSilent", Unready: true,
			Message: "the log has not responded for " + formatDuration(v.LogSilent) + ", so the ledger cannot process requests or send effects; check that a majority of the log's NATS servers are running"})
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
	if left := v.Certificate.Sub(v.Now.Time()); !v.Certificate.IsZero() && left < certRenewalWindow {
		f := Finding{Alert: "EffectdCertificateEnds", Warning: true, Message: "this node's certificate expires at " + formatTime(v.Certificate) + "; renew it, then run effectd policy apply"}
		if left <= 0 {
			f = Finding{Alert: "EffectdCertificateEnded", Unready: true, Message: "this node's certificate expired at " + formatTime(v.Certificate) + "; renew it, then run effectd policy apply"}
		}
		all = append(all, f)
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

func (v *View) limitFindings() (all []Finding) {
	for _, l := range v.Limits {
		if r := l.Ratio(); r >= 1 {
			all = append(all, Finding{Alert: "EffectdLimitReached", Unready: l.PerNode, Local: l.PerNode, Message: l.Consequence + ": " + l.Usage + l.remedy()})
		} else if r >= nearLimitRatio {
			all = append(all, Finding{Alert: "EffectdNearLimit", Warning: true, Local: l.PerNode, Message: fmt.Sprintf("usage has reached %d%% of the limit at which %s: %s%s", int(100*r), l.Consequence, l.Usage, l.remedy())})
		}
	}
	return all
}

// remedy returns advice on how to raise the limit. The advice depends on the limit, because ledger
// limits take effect with `effectd policy apply`, whereas other limits require a restart.
func (l Limit) remedy() string {
	switch l.Name {
	case "effect_records", "live_bytes", "prepared_per_principal":
		return "; free up space (see effectd ledger usage), or raise the limit in effectd.yaml and run effectd policy apply"
	}
	return "; free up space, or change the limit in effectd.yaml and restart the node"
}

// effectFindings reports effects that have been in one state for too long.
func (v *View) effectFindings() (all []Finding) {
	if age := v.oldestAge(wire.StateAdmitted); age > maxSendDelay {
		all = append(all, Finding{Alert: "EffectdNothingSent", Message: "an effect was admitted " + formatDuration(age) + " ago and has not been sent; run effectd list --state admitted"})
	}
	if age := v.oldestAge(wire.StateUnknown); age > maxUnknownAge {
		all = append(all, Finding{Alert: "EffectdUnknownForLong", Warning: true, Listed: true,
			Message: "the outcome of an effect has been unknown for " + formatDuration(age) + ", and its budget is still reserved; run effectd list --state unknown, then effectd reconcile"})
	}
	if age := v.oldestAge(wire.StatePrepared); age > maxApprovalWait {
		all = append(all, Finding{Alert: "EffectdApprovalWaits", Warning: true, Listed: true, Message: "an effect has been awaiting approval for " + formatDuration(age) + "; run effectd pending"})
	}
	return all
}

func formatTime(t time.Time) string { return t.UTC().Format(time.RFC3339) }

func formatDuration(d time.Duration) string { return d.Truncate(time.Second).String() }
