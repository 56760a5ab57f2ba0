package attention

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/words"
)

// This file recognizes a service that throttles all of its callers' work, and not one customer's.

const (
	minThrottledResources = 3
	// throttledFor is how long a throttled send counts. It covers two tests at their longest delay.
	throttledFor = 10 * time.Minute
	// lastingHold is the time in which two probes of a hold have failed.
	lastingHold = 30 * time.Second
)

// A throttling counts the resources with a send since some time, and those of them that were throttled.
type throttling struct{ throttled, sent int }

// findThrottling returns nil unless most resources, and most tasks, have been throttled since the
// items' effects began to wait.
//
// "Most" is more than half of those with a send: at least minThrottledResources resources, and at least two
// tasks if several have sent. Once the version has been held for lastingHold, only the sends after the last
// answer count.
func (b *builder) findThrottling(c *operation.Contract, sends []Send, waiting []*Item) *throttling {
	since := b.Now
	for _, item := range waiting {
		since = min(since, item.Since)
	}
	window := where(sends, func(x Send) bool { return x.SentAt() >= since })
	hasSeveralTasks := len(distinct(window, Send.TaskID)) > 1
	if h := b.state.HoldOf(c.Name); h.InForce() && b.Now.Sub(h.Since) >= lastingHold {
		window = latestFailures(window) // so few are sent that the earlier answers would outnumber them
	}
	throttled := where(window, func(x Send) bool { return x.IsThrottled && b.Now.Sub(x.SentAt()) <= throttledFor })
	x := throttling{throttled: len(distinct(throttled, Send.resource)), sent: len(distinct(window, Send.resource))}
	tasks := len(distinct(throttled, Send.TaskID))
	switch {
	case x.throttled < minThrottledResources, 2*x.throttled <= x.sent:
		return nil
	case 2*tasks <= len(distinct(window, Send.TaskID)), tasks == 1 && hasSeveralTasks:
		return nil
	}
	return &x
}

// reportThrottling replaces an item's account of failures. It offers no resume, which would only be
// throttled too.
func (b *builder) reportThrottling(item *Item, c *operation.Contract, x *throttling) {
	item.IsThrottled = true
	item.Summary = words.Count(item.Count, "effect", "effects") + " waiting: the service is throttling most resources at once"
	item.dropResources()
	item.Details = slices.Insert(item.Details, 0, fmt.Sprintf("it throttled %d of the %d resources with a recent send, "+
		"which suggests a limit for the whole account", x.throttled, x.sent))
	purpose, limit := "to slow down the waiting effects", "the service's limit"
	if rate := b.state.PacingOf(c).Rate; rate.Interval() > 0 { // it may be newer than the throttled sends
		purpose, limit = "if the throttling goes on", rate.String()
	}
	edit := fmt.Sprintf(`%s, set "version: %d" and a "rate" below %s in %s`,
		purpose, newRegistry(b.state)[c.Name]+1, limit, cmp.Or(b.findFile(c.Name), "the operation's file"))
	if item.Cause == causeFailing && b.Holds != nil {
		item.insertBeforeResume(listHolds)
	}
	item.Choices = slices.Insert(slices.DeleteFunc(item.Choices, isResume), 0, suggest(edit, applyFiles))
}
