package monitor

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/embedded/internal/attention"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

const alertNeedsAttention = "EffectdNeedsAttention"

// Assess returns the result of [View.Findings], and the items that need the reader's attention. Each item
// has a finding, unless a more specific one reports it.
func (v *View) Assess(r Reader) ([]Finding, []attention.Item) {
	all := v.specificFindings(r)
	if v.FindAttention == nil || v.State.Format() < 6 || !r.mayReadAttention() {
		return all, nil
	}
	report, err := v.FindAttention(r.Caller())
	var more []Finding
	for _, item := range report.Items {
		if i := slices.IndexFunc(all, func(f Finding) bool { return f.reports(item) }); i >= 0 {
			all[i].adopt(r, item, v.describeItem(r, item))
		} else {
			more = append(more, v.itemFinding(r, item))
		}
	}
	for _, l := range report.Losses {
		more = append(more, lossFinding(l))
	}
	if report.Restricted {
		more = append(more, Finding{Tenant: r.user.Tenant, Alert: alertNeedsAttention, Warning: true, Listed: true,
			Message: "work that you may not be allowed to read needs attention; an operator who may read it can run " + attentionCommand.String()})
	}
	if err != nil && !v.ExplainsRefusals() {
		more = append(more, Finding{ID: "attention_uncounted", Warning: true, Remedy: attentionCommand.String(),
			Message: "the node could not read everything that may need attention; run " + attentionCommand.String()})
	}
	return append(all, more...), report.Items
}

// adopt makes the finding stand for an item, and gives it the item's remedy.
func (f *Finding) adopt(r Reader, item attention.Item, description string) {
	switch {
	case f.HasItem:
		return
	case item.IsThrottled:
		f.Message = description
	case f.brief != "":
		f.Message = f.brief + "; " + description
	case item.IsRunnable && f.Name() != "sends_held": // a hold names its own remedy
		f.appendToMessage(r.seeAttention(item.Tenant))
	}
	f.HasItem, f.Remedy = true, r.remedy(item)
}

// reports reports whether the finding is about the work of an item.
func (f Finding) reports(item attention.Item) bool {
	if f.Local || cmp.Or(f.Tenant, item.Tenant) != item.Tenant || cmp.Or(f.Operation, item.Operation) != item.Operation {
		return false
	}
	if f.HasItem && f.brief != "" {
		return false
	}
	switch f.Name() {
	case "steps_dropped":
		return item.IsDropped
	case "contradicted", "evidence":
		return item.Cause == wire.AttentionContradicted
	case "unknown_for_long":
		return item.Cause == wire.AttentionUnknown
	case "nothing_sent":
		return item.Cause == wire.AttentionStalled
	case "backlog":
		return item.Cause == wire.AttentionExpiring
	case "service_unreachable":
		return wire.HeldBy(item.Cause) == wire.HeldByUnreachable
	case "sends_held":
		return wire.HeldBy(item.Cause) == wire.HeldByFailing
	}
	return false
}

func (r Reader) seeAttention(t events.Tenant) string {
	return "; run " + r.command(t, attentionCommand)
}

func (v *View) describeItem(r Reader, item attention.Item) string {
	about := item.Subject()
	if amounts := item.DescribeAmounts(v.Units); amounts != "" {
		about += " (" + amounts + ")"
	}
	return about + ": " + item.Summary + r.seeAttention(item.Tenant)
}

func (v *View) itemFinding(r Reader, item attention.Item) Finding {
	f := Finding{Tenant: item.Tenant, Operation: item.Operation, Alert: alertNeedsAttention, Warning: true, Listed: true, HasItem: true,
		Message: v.describeItem(r, item), Remedy: r.remedy(item)}
	if item.IsOverdue {
		f.Check = queueCheck
	}
	return f
}

func lossFinding(l attention.Loss) Finding {
	f := Problem{Check: "denials_lost", Warning: true, Message: fmt.Sprintf("the denial stream reached a limit, and discarded %s that nobody "+
		"had dismissed (%s); have the producers check which of their steps have no effect",
		words.Count(l.Count, "denial of a queued request", "denials of queued requests"), cmp.Or(l.Operation, "no registered operation"))}.toFinding()
	f.Tenant, f.Operation = l.Tenant, l.Operation
	return f
}

// countItems adds up the items of all tenants, by cause and operation.
func countItems(items []attention.Item) map[[2]string]int64 {
	counts := map[[2]string]int64{}
	for _, item := range items {
		counts[[2]string{string(item.Cause), string(item.Operation)}] += item.Count
	}
	return counts
}
