package monitor

import (
	"fmt"
	"slices"
	"time"

	"github.com/effectd/effectd/events/wire"
)

// Finding is one thing that is wrong with a ledger, or with the node that says so.
type Finding struct {
	Alert   string // the alert that fires for it; empty: none does
	Says    string // what is wrong, and what to do
	Warning bool   // nothing has stopped yet
	Unready bool   // this node does not do its part
	Apart   bool   // ledger.status has a member of its own for it
	Local   bool   // only this node can observe it
	Listed  bool   // it is about effects or operations, which the console lists
}

// From when on something is wrong. The alert rules name the same numbers.
const (
	nearly  = 0.8                 // of a limit
	silence = 5 * time.Second     // of the log
	sentBy  = time.Minute         // an admitted effect
	fedBy   = time.Minute         // an event
	waits   = time.Hour           // an unknown effect
	approve = 5 * time.Minute     // half of the default expiry of an effect
	renewal = 14 * 24 * time.Hour // before a certificate ends
)

// Findings are what is wrong. Whoever tells that, tells of these (O3).
func (v *View) Findings() []Finding {
	all := v.ofNode()
	for i := range all {
		all[i].Local = true
	}
	if v.feedLate() {
		all = append(all, Finding{Alert: "EffectdFeedBehind", Warning: true, Apart: true, Says: "the feed is behind: " + v.FeedReason()})
	}
	all = append(all, v.ofLimits()...)
	for _, f := range Failing(v.State, v.Now) {
		all = append(all, Finding{Alert: "EffectdOperationFails", Listed: true,
			Says: fmt.Sprintf("%s: the last %d sends have failed, since %s: %s", f.Operation, f.Sends, moment(f.Since.Time()), f.Detail)})
	}
	return append(all, v.ofEffects()...)
}

// Ready reports whether the node does its part.
func (v *View) Ready() bool {
	for _, f := range v.Findings() {
		if f.Unready {
			return false
		}
	}
	return true
}

// ExplainsAppends reports whether a finding already gives a reason why appends fail.
func (v *View) ExplainsAppends() bool {
	return v.Distrusted != "" || v.LogSilent > silence || v.Held != ""
}

// ExplainsRefusals reports whether a finding already gives a reason why requests are refused.
func (v *View) ExplainsRefusals() bool {
	return v.ExplainsAppends() || !v.ClockTrusted || v.Leaderless ||
		slices.ContainsFunc(v.Limits, func(l Limit) bool { return l.Ratio() >= 1 }) ||
		slices.ContainsFunc(v.Problems, func(p Problem) bool { return p.Unready || p.Check == "projection" })
}

func (v *View) ofNode() (all []Finding) {
	if v.Distrusted != "" {
		all = append(all, Finding{Alert: "EffectdNotTrusted", Unready: true, Apart: true, Says: "the ledger is not trusted: " + v.Distrusted})
	}
	if !v.ClockTrusted {
		all = append(all, Finding{Alert: "EffectdClockNotTrusted", Unready: true, Apart: true,
			Says: "the clock is not trusted: set it right, or if it is: effectd ledger confirm-clock"})
	}
	if v.LogSilent > silence {
		all = append(all, Finding{Alert: "EffectdLogSilent", Unready: true,
			Says: "the log has not answered for " + rounded(v.LogSilent) + ": nothing is decided or sent until it does; see that most NATS servers of it run"})
	}
	if v.Leaderless && v.Distrusted == "" && v.ClockTrusted {
		all = append(all, Finding{Alert: "EffectdNoLeader", Unready: true, Says: "no node leads, and no command is decided: the output of effectd serve says why this one does not"})
	}
	if v.Held != "" {
		all = append(all, Finding{Alert: "EffectdNothingSent", Unready: true, Says: v.Held})
	}
	for _, p := range v.Problems {
		all = append(all, p.finding())
	}
	if v.BackupLate > 0 {
		all = append(all, Finding{Alert: "EffectdBackupFails", Warning: true, Says: "the backup could not be written for " + rounded(v.BackupLate) + ": " + v.Backup.Error()})
	}
	if left := v.Certificate.Sub(v.Now.Time()); !v.Certificate.IsZero() && left < renewal {
		f := Finding{Alert: "EffectdCertificateEnds", Warning: true, Says: "the certificate of this node ends at " + moment(v.Certificate) + ": renew it, then: effectd policy apply"}
		if left <= 0 {
			f = Finding{Alert: "EffectdCertificateEnded", Unready: true, Says: "the certificate of this node has ended at " + moment(v.Certificate) + ": renew it, then: effectd policy apply"}
		}
		all = append(all, f)
	}
	return all
}

func (v *View) feedLate() bool { return v.FeedLate > fedBy }

// FeedReason says why the feed does not have every event; empty while there is nothing to say.
func (v *View) FeedReason() string {
	if v.Feed.Reason == "" && v.feedLate() {
		return "it has lacked an event for " + rounded(v.FeedLate)
	}
	return v.Feed.Reason
}

func (v *View) ofLimits() (all []Finding) {
	for _, l := range v.Limits {
		if r := l.Ratio(); r >= 1 {
			all = append(all, Finding{Alert: "EffectdLimitReached", Unready: l.Own, Local: l.Own, Says: l.Stops + ": " + l.Says + l.remedy()})
		} else if r >= nearly {
			all = append(all, Finding{Alert: "EffectdNearLimit", Warning: true, Local: l.Own, Says: fmt.Sprintf("%d %% of the way to where %s: %s%s", int(100*r), l.Stops, l.Says, l.remedy())})
		}
	}
	return all
}

// remedy says what to do about a limit: the owner's limits hold once they are applied, all others
// from the next start on.
func (l Limit) remedy() string {
	switch l.Name {
	case "effect_records", "live_bytes", "prepared_per_principal":
		return "; make room, as effectd ledger usage shows, or raise it in effectd.yaml, then: effectd policy apply"
	}
	return "; make room, or change it in effectd.yaml and start the node again"
}

// ofEffects are the effects that have been in a state for too long.
func (v *View) ofEffects() (all []Finding) {
	if age := v.oldest(wire.StateAdmitted); age > sentBy {
		all = append(all, Finding{Alert: "EffectdNothingSent", Says: "an effect was admitted " + rounded(age) + " ago and is not sent: effectd list --state admitted"})
	}
	if age := v.oldest(wire.StateUnknown); age > waits {
		all = append(all, Finding{Alert: "EffectdUnknownForLong", Warning: true, Listed: true,
			Says: "an effect has been unknown for " + rounded(age) + ", and holds its budget: effectd list --state unknown, then effectd reconcile"})
	}
	if age := v.oldest(wire.StatePrepared); age > approve {
		all = append(all, Finding{Alert: "EffectdApprovalWaits", Warning: true, Listed: true, Says: "an effect has waited for a person for " + rounded(age) + ": effectd pending"})
	}
	return all
}

func moment(t time.Time) string { return t.UTC().Format(time.RFC3339) }

func rounded(d time.Duration) string { return d.Truncate(time.Second).String() }
