package worldsim

import (
	"fmt"
	"testing"
	"time"
)

// In a general outage, all customers fail, so no task may be held or tested on its own. The bounds are
// the figures of version 0.8.0 with one task.
func TestAGeneralOutageCostsNoMoreWithTasks(t *testing.T) {
	const (
		firstFailures = defaultSlots + defaultHoldAfter - 1
		backlogTakes  = 7 * time.Second
	)
	for _, o := range []struct {
		name          string
		hasRecipients bool
		failsWith     int
		lasts         time.Duration
		restarts      bool
		taskCounts    []int
		failedTests   int
		answeredAt    time.Duration // the first test after the outage
	}{
		{"short", true, 500, 20 * time.Second, false, []int{1, crowdSize}, 2, 36500 * time.Millisecond},
		{"long", true, 500, 2 * time.Minute, false, []int{1, 3, crowdSize}, 4, 157500 * time.Millisecond},
		{"restart", true, 500, 2 * time.Minute, true, []int{1, 3}, 4, 157500 * time.Millisecond},
		{"hanging", true, noReply, 2 * time.Minute, false, []int{1, crowdSize}, 4, 205 * time.Second},
		{"accounts", false, 500, 2 * time.Minute, false, []int{1}, 4, 157500 * time.Millisecond},
	} {
		for _, tasks := range o.taskCounts {
			p := crowdPlot{tasks: tasks, slots: defaultSlots, hasRecipients: o.hasRecipients, failing: crowdSize, failsWith: o.failsWith}
			t.Run(fmt.Sprint(o.name, "/", tasks), func(t *testing.T) {
				runCrowd(t, p, func(c *crowd) {
					c.queueBacklogs(0, crowdSize, 2, true)
					if o.restarts {
						time.Sleep(o.lasts / 2)
						c.replaceLeader(c.newSuccessor())
					}
					time.Sleep(time.Until(c.began.Add(o.lasts)))
					c.repairService()
					c.judgeEnding()

					requests := c.requestsOf(c.isFailing)
					heldAt := c.began.Add(c.failureTakes() + time.Second)
					first, tests := countBetween(requests, c.began, heldAt), countBetween(requests, heldAt, c.repairedAt)
					if first > firstFailures || tests > o.failedTests {
						c.t.Errorf("%d sends and %d tests failed, want at most %d and %d", first, tests, firstFailures, o.failedTests)
					}
					answered, ended := requests[first+tests].Sub(c.began), requests[len(requests)-1].Sub(c.began)
					if answered > o.answeredAt+noticeableDelay || ended > o.answeredAt+backlogTakes {
						c.t.Errorf("the backlog was sent from %v to %v, want from %v and within %v", answered, ended, o.answeredAt, backlogTakes)
					}
				})
			})
		}
	}
}
