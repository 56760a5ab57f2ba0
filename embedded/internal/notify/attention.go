package notify

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/attention"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/wire"
)

// This file chooses and words the notifications of the kind "attention" (invariant N10).

const (
	attentionInterval = time.Hour
	// absenceGrace gives a node time to restart.
	absenceGrace    = 30 * time.Second
	outageKeyPrefix = "outage "
)

// outageCauses are the causes that waiting effects can go through during one outage.
var outageCauses = []wire.AttentionCause{wire.AttentionRetrying, wire.AttentionStalled, wire.AttentionCause(wire.HeldByUnreachable),
	wire.AttentionCause(wire.HeldByFailing), wire.AttentionCause(wire.HeldByRetryAfter), wire.AttentionCause(wire.HeldByCredential)}

// mayBeBrief reports whether a finding is about failed sends that are throttled, or that the node retries.
func mayBeBrief(v *monitor.View, f monitor.Finding) bool {
	if f.Failure == nil {
		return false
	}
	o := v.State.Operation(f.Failure.Operation, 0)
	keepsTrying := o != nil && o.Contract.KeepTrying
	return keepsTrying || v.State.Head().Failing[f.Failure.Operation].Status == http.StatusTooManyRequests
}

func (n *subscriber) isFailureReportedAtOnce(v *monitor.View, f monitor.Finding) bool {
	return f.Failure != nil && n.isEnabled(monitor.NotifyFailing) && !mayBeBrief(v, f)
}

func (n *subscriber) itemConditions(v *monitor.View, items []attention.Item, findings []monitor.Finding) (all []condition) {
	for _, item := range items {
		if v.Now.Sub(item.Since) < time.Duration(n.MinAge) || n.isItemReported(v, item, findings) {
			continue
		}
		notice := &Notice{On: home.NotifyAttention, Title: "Work needs attention", Operation: item.Operation, Cause: item.Cause,
			Count: int(item.Count), Link: n.Link("/"), At: v.Now,
			Text: fmt.Sprintf("In tenant %s, %s", item.Tenant, describeItem(item))}
		if amounts := item.DescribeAmounts(n.Units); n.Details && amounts != "" {
			notice.Amount = n.Units.FormatCost(item.Amounts)
			notice.Text += "\nAmount: " + amounts
		}
		c := condition{notice: notice, key: fmt.Sprintf("item %s %s %s", item.Tenant, item.Cause, cmp.Or(string(item.Operation), string(item.Producer))), every: attentionInterval}
		if item.Absent != nil && *item.Absent {
			c.key += " absent"
		}
		if slices.Contains(outageCauses, item.Cause) {
			c.outage = outageKeyPrefix + string(item.Operation)
		}
		all = append(all, c)
	}
	return all
}

func describeItem(item attention.Item) string {
	item = item.ForOwner()
	return fmt.Sprintf("%s: %s. Run: %s", item.Subject(), item.Message, nextCommand(item))
}

// nextCommand returns the item's remedy. If the first choice is its producer's correction, the remedy
// would send a refused request again unchanged, so the reader is sent to the list.
func nextCommand(item attention.Item) string {
	list := slices.IndexFunc(item.Choices, func(c wire.AttentionChoice) bool { return c.Verb == wire.EffectList })
	if list < 0 || item.Choices[0].Verb != wire.EffectSubmit || !item.Choices[0].Replace {
		return item.Remedy
	}
	return item.Choices[list].Command
}

// isItemReported reports whether another of the receiver's kinds is known to report all of an item.
func (n *subscriber) isItemReported(v *monitor.View, item attention.Item, findings []monitor.Finding) bool {
	switch {
	case item.HasQuota: // no other kind reports the quota
		return false
	case item.IsDropped && n.isEnabled(home.NotifyDropped):
		return true
	case item.Cause == wire.AttentionCause(events.ReasonSuperseded): // no other kind reports the correction
		return false
	case item.Cause == wire.AttentionUnknown:
		return n.isEnabled(home.NotifyUnknown) && !hasDeferredReturn(v.State, item)
	case item.Cause == wire.AttentionContradicted: // no other kind reports evidence that could not be applied
		isReported := n.isEnabled(home.NotifyContradicted)
		v.State.EachUnapplied(func(u *aggregate.Unapplied) bool {
			if u.Tenant == item.Tenant && u.Operation == item.Operation {
				isReported = false
			}
			return isReported
		})
		return isReported
	case slices.Contains(outageCauses, item.Cause):
		return slices.ContainsFunc(findings, func(f monitor.Finding) bool {
			return n.isFailureReportedAtOnce(v, f) && f.Failure.Operation == item.Operation
		})
	}
	s := v.State.Reading()
	return item.Count == int64(len(item.Samples)) && !slices.ContainsFunc(item.Samples, func(id events.EffectID) bool {
		return !n.isEffectReported(s, s.Effect(id))
	})
}

// hasDeferredReturn reports whether a return waits for an operator among an item's unknown effects. No other kind
// reports that.
func hasDeferredReturn(s *aggregate.State, item attention.Item) (isFound bool) {
	s.Longest(wire.StateUnknown, func(e *aggregate.Effect, _ events.Instant) bool {
		isFound = e.Tenant == item.Tenant && e.Operation() == item.Operation && len(e.Deferred) > 0 && e.Acknowledged == nil
		return !isFound
	})
	return isFound
}

// isEffectReported reports whether the receiver is told that e, which may be nil, was refused or not sent.
func (n *subscriber) isEffectReported(s *aggregate.State, e *aggregate.Effect) bool {
	switch {
	case e == nil:
		return false
	case e.Settled != nil:
		return e.Settled.Outcome == events.OutcomeNoEffect && n.describeEffect(s, e, events.TypeSettled) != nil
	}
	return n.describeEffect(s, e, events.TypeRefused) != nil || n.describeEffect(s, e, events.TypeAdmissionRefused) != nil
}

// isFindingReported reports whether an item or another of the receiver's kinds stands for a finding.
func (n *subscriber) isFindingReported(v *monitor.View, f monitor.Finding) bool {
	if f.HasItem {
		return true
	}
	switch f.Name() {
	case "nothing_sent", "backlog": // the item is named after what holds the effects
		return !f.Local
	case "steps_dropped", "contradicted", "evidence":
		return true
	case "unknown_for_long":
		return n.isEnabled(home.NotifyUnknown)
	case "approval_waits":
		return n.isEnabled(home.NotifyApproval)
	case "stopping": // the owner has asked for it
		return true
	case "paused":
		return n.isEnabled(home.NotifyPause)
	case receiverCheckName: // it would arrive only when it is no longer true
		return n.to.failureCause() != nil
	}
	return false
}

// findingCondition waits for a second poll, because a start or a failover causes findings that pass.
func (n *subscriber) findingCondition(v *monitor.View, f monitor.Finding) condition {
	level := wire.SeverityFault
	if f.Warning {
		level = wire.SeverityWarning
	}
	notice := &Notice{On: home.NotifyAttention, Title: fmt.Sprintf("The status has a %s", level), Text: f.Line(), Operation: f.Operation, Link: n.Link("/"), At: v.Now}
	switch {
	case f.Notice != nil:
		notice.Title, notice.Text, notice.Operation = f.Notice.Title, f.Notice.Text, f.Notice.Operation
	case f.IsPlain:
		notice.Title = cmp.Or(findingTitles[f.Name()], notice.Title)
		notice.Text = fmt.Sprintf("%s. Node %s reports: %s", notice.Title, n.Node, f.Line())
	case f.Local, f.Name() == "task_refuses" && !n.Details: // the message can have an error's text, or an amount (invariant N3)
		notice.Title = cmp.Or(findingTitles[f.Name()], notice.Title)
		notice.Text = fmt.Sprintf("%s. Node %s reports this as the %s %q. To see the cause, run %q.", notice.Title, n.Node, level, f.Name(),
			attention.SelectTenant(f.Tenant, hint.New("ledger status", "")))
	}
	after := pollInterval
	if f.Name() == "attention_uncounted" { // a node that starts reads all stored denials first
		after = aggregate.AttentionGrace
	}
	return condition{notice: notice, key: fmt.Sprintf("%s %s %s %s", level, f.Name(), f.Tenant, cmp.Or(f.Subject, string(notice.Operation))), after: after, every: attentionInterval}
}

// absenceConditions are repeated only daily, because a node that was removed stays in the status for a week.
func (n *subscriber) absenceConditions(v *monitor.View) (all []condition) {
	if n.AbsentNodes == nil || !n.isEnabled(home.NotifyAttention) {
		return nil
	}
	for _, name := range n.AbsentNodes() {
		all = append(all, condition{key: "absent " + name, after: absenceGrace, every: repeatInterval,
			notice: &Notice{On: home.NotifyAttention, Title: "A standby is not reporting", Link: n.Link("/"), At: v.Now,
				Text: "Node " + name + ` is not reporting, so it may be unable to take over. To see the nodes, run "effectd ledger status".`}})
	}
	return all
}
