package notify

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/attention"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
)

// No event records that a step was dropped, so the notifier watches each tenant's total. It posts one
// summary when the total has gained steps and then stayed quiet for a poll (invariant N9).
const (
	// maxDropBurstAge is how long a summary waits for a burst that does not end.
	maxDropBurstAge = time.Minute
	// The pause after a summary doubles from minDropPause to maxDropPause while steps keep being dropped.
	minDropPause = 10 * time.Second
	maxDropPause = time.Hour
)

// droppedKeyPrefix begins the keys of a [notificationHistory] that hold a [aggregate.DropMark].
const droppedKeyPrefix = "dropped "

func (n notificationHistory) dropMark(t events.Tenant) (m aggregate.DropMark) {
	if at, ok := n[droppedKeyPrefix+string(t)]; ok {
		m.DroppedAt, m.Since = events.InstantOf(at), events.InstantOf(n[droppedKeyPrefix+string(t)+" since"])
	}
	return m
}

func (n notificationHistory) setDropMark(t events.Tenant, m aggregate.DropMark) {
	n[droppedKeyPrefix+string(t)], n[droppedKeyPrefix+string(t)+" since"] = m.DroppedAt.Time(), m.Since.Time()
}

// isOutdated reports whether an entry of a [notificationHistory] can be forgotten.
func isOutdated(key string, at time.Time) bool {
	return !strings.HasPrefix(key, droppedKeyPrefix) && !strings.HasPrefix(key, onceKeyPrefix) && time.Since(at) >= repeatInterval
}

// A dropBurst tracks the newly dropped steps of one tenant.
type dropBurst struct {
	seen   aggregate.DropMark // at the previous poll
	began  time.Time          // zero if nothing is waiting to be reported
	posted time.Time
	pause  time.Duration
}

// isDue records a poll that found unreported steps, and reports whether to post their summary now.
func (b *dropBurst) isDue(latest aggregate.DropMark) bool {
	if b.began.IsZero() {
		b.began = time.Now()
	}
	isOver := latest == b.seen || time.Since(b.began) >= maxDropBurstAge
	b.seen = latest
	return isOver && time.Since(b.posted) >= b.pause
}

func (b *dropBurst) markPosted() {
	if b.began.Sub(b.posted) > maxDropPause {
		b.pause = 0
	}
	b.began, b.posted, b.pause = time.Time{}, time.Now(), min(max(2*b.pause, minDropPause), maxDropPause)
}

// dropReporter posts the summaries of dropped steps to one receiver.
type dropReporter struct {
	notice func(aggregate.DroppedSteps) *Notice
	post   func(context.Context, *Notice) error
	bursts map[events.Tenant]*dropBurst
}

// poll posts the summaries that are due, and reports whether it has changed the history.
func (r *dropReporter) poll(ctx context.Context, totals []aggregate.DroppedSteps, notified notificationHistory) (changed bool) {
	waiting := map[events.Tenant]bool{}
	for _, d := range totals {
		reported := notified.dropMark(d.Tenant)
		next := reported.Max(d.Latest)
		if next == reported {
			continue
		}
		waiting[d.Tenant] = true
		if r.bursts[d.Tenant] == nil {
			r.bursts[d.Tenant] = &dropBurst{}
		}
		if b := r.bursts[d.Tenant]; b.isDue(d.Latest) && r.post(ctx, r.notice(d)) == nil {
			b.markPosted()
			notified.setDropMark(d.Tenant, next)
			changed = true
		}
	}
	for t, b := range r.bursts {
		if !waiting[t] {
			b.began = time.Time{}
		}
	}
	return changed
}

// droppedTotals returns the totals that this node has to report to the receiver.
func (n *subscriber) droppedTotals() []aggregate.DroppedSteps {
	if v := n.View(); n.isEnabled(home.NotifyDropped) && v.Leads && v.Distrusted == "" {
		return v.DroppedSteps(monitor.Owner()).Totals
	}
	return nil
}

func (n *subscriber) noticeForDropped(d aggregate.DroppedSteps) *Notice {
	notice := &Notice{On: home.NotifyDropped, Title: words.Count(int(d.Count), "step was", "steps were") + " dropped", Count: int(d.Count),
		At: d.Latest.DroppedAt, Link: n.Link("/effects?not_done=dropped")}
	notice.Text = fmt.Sprintf("In tenant %s, %s: %s. A dropped step expired or was not retried, so its action did not happen. "+
		"To see the steps, run %q.", d.Tenant, notice.Title, describeCounts(d.ByOperation), attention.SelectTenant(d.Tenant, hint.New("list", "--not-done --dropped")))
	notice.Text += n.describeDroppedItems(d.Tenant)
	if len(d.ByOperation) == 1 {
		for name := range d.ByOperation {
			notice.Operation = name
		}
	}
	if n.Details {
		notice.Amount = n.Units.FormatCost(d.Requested)
		notice.Text += "\nAmount: " + notice.Amount
	}
	return notice
}

// maxDroppedItems keeps a summary within [maxTextBytes].
const maxDroppedItems = 2

// describeDroppedItems returns a line with the remedy of each item that a tenant's summary stands for.
func (n *subscriber) describeDroppedItems(t events.Tenant) (text string) {
	v := n.View()
	_, items := v.Assess(monitor.Owner())
	items = slices.DeleteFunc(items, func(item attention.Item) bool { return item.Tenant != t || !item.IsDropped })
	for i, item := range items {
		if i == maxDroppedItems {
			return text + "\nFor the others, run: " + attention.SelectTenant(t, hint.New("attention", "")).String()
		}
		text += "\n" + describeItem(item)
	}
	return text
}
