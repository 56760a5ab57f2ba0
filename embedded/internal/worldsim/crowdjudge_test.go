package worldsim

import (
	"fmt"
	"maps"
	"math"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// These are the manual's figures for an operation with `keep_trying`.
const (
	defaultHoldAfter, defaultSlots   = 5, 16
	firstTestDelay, longestTestDelay = 5 * time.Second, 5 * time.Minute
)

// received returns the times at which the service received a message.
func (c *crowd) received(m message) []time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.arrivals[m.step])
}

func (c *crowd) hasFailed(m message, at time.Time) bool {
	return c.isFailing(m.customer) && (c.repairedAt.IsZero() || !at.After(c.repairedAt))
}

// wasCutOff reports whether a crash lost the result of a request.
func (c *crowd) wasCutOff(at time.Time, takes time.Duration) bool {
	return c.stops && !c.stopsCleanly && !at.After(c.stopped) && !at.Add(takes).Before(c.stopBegan)
}

// unsent returns the messages that the service has not received, or has only rejected. It omits the loop.
func (c *crowd) unsent() (all []message) {
	for _, m := range c.messages {
		times := c.received(m)
		isRejected := len(times) > 0 && c.failsWith == 401 && c.hasFailed(m, times[len(times)-1]) && !c.wasCutOff(times[len(times)-1], serviceLatency)
		if (len(times) == 0 || isRejected) && (c.isFailing(m.customer) || c.isHealthy(m.customer)) {
			all = append(all, m)
		}
	}
	return all
}

// requestsOf returns the times of all requests of the selected customers, in order.
func (c *crowd) requestsOf(selects func(customer int) bool) (all []time.Time) {
	for _, m := range c.messages {
		if selects(m.customer) {
			all = append(all, c.received(m)...)
		}
	}
	slices.SortFunc(all, time.Time.Compare)
	return all
}

func only(customer int) func(int) bool { return func(other int) bool { return other == customer } }

func countBetween(times []time.Time, from, until time.Time) int {
	return len(filter(times, func(at time.Time) bool { return !at.Before(from) && at.Before(until) }))
}

// heldAt returns when a customer must be held: enough of its messages have failed, and a healthy one
// has since been answered. The result is the end of the day if that has not happened.
func (c *crowd) heldAt(customer int) time.Time {
	var failures []time.Time
	for _, m := range c.messages {
		if times := c.received(m); m.customer == customer && len(times) > 0 && !c.wasCutOff(times[0], c.failureTakes()) {
			failures = append(failures, times[0].Add(c.failureTakes()))
		}
	}
	slices.SortFunc(failures, time.Time.Compare)
	for _, at := range c.requestsOf(c.isHealthy) {
		if len(failures) >= defaultHoldAfter && at.After(failures[defaultHoldAfter-1]) && !c.wasCutOff(at, serviceLatency) {
			return at.Add(serviceLatency + time.Millisecond)
		}
	}
	return c.began.Add(crowdDay)
}

func (c *crowd) allHeldAt() (last time.Time) {
	for customer := range c.failing {
		if at := c.heldAt(customer); at.After(last) {
			last = at
		}
	}
	return last
}

// stopsQueue reports a listed exception: a crash has left sends of the loop unknown, so its budget
// is reserved and not spent, and its requests wait for an operator ("Quotas" in specification
// section 12).
func (c *crowd) stopsQueue() bool {
	wasCutOff := func(at time.Time) bool { return c.wasCutOff(at, serviceLatency) }
	return c.loopsPast == "budgets" && slices.ContainsFunc(c.requestsOf(only(loopingCustomer)), wasCutOff)
}

func (c *crowd) judgeDay() {
	if c.isIsolated() {
		c.judgeHealthyWork()
		c.judgeFailingCustomers()
	}
	if c.loopsPast != "" {
		c.judgeLoop()
	}
	c.judgeAttention()
	if c.t.Failed() {
		c.t.Log("the service's record, as second: customers\n", c.describeRecord())
	}
}

func (c *crowd) describeRecord() (text string) {
	customers := map[int][]int{}
	for _, m := range c.messages {
		for _, second := range c.offsets(c.received(m)) {
			customers[second] = append(customers[second], m.customer)
		}
	}
	for _, second := range slices.Sorted(maps.Keys(customers)) {
		text += fmt.Sprintf("%d: %v\n", second, customers[second])
	}
	return text
}

// waitOf returns how long a message waited while a node was sending.
func (c *crowd) waitOf(m message) time.Duration {
	at := append(c.received(m), time.Now())[0]
	if c.stops && at.After(c.stopBegan) && m.placedAt.Before(c.resumed) {
		return at.Sub(m.placedAt) - c.resumed.Sub(c.stopBegan)
	}
	return at.Sub(m.placedAt)
}

// haveAllFailedAtOnce reports whether every failing customer was among the first sends.
func (c *crowd) haveAllFailedAtOnce() bool {
	for customer := range c.failing {
		if countBetween(c.requestsOf(only(customer)), c.began, c.began.Add(time.Second)) == 0 {
			return false
		}
	}
	return true
}

// hasLostProbe reports whether a crash cut off the probe for which healthy work waits.
func (c *crowd) hasLostProbe() bool {
	return c.holdAtStop.Untried.Probe != "" || c.hasLostSharedProbe()
}

// hasLostSharedProbe is for customers who share a failing task, and so probe on the main schedule.
func (c *crowd) hasLostSharedProbe() bool {
	return c.tasks == 1 && c.holdAtStop.Probe != "" && c.holdAtStop.Untried.Probe == ""
}

// lostProbeCost returns how much a crash during a probe prolongs the version's hold. The log treats
// the probe like one that has failed, and another node must first wait for its deadline ("Holds" in
// specification section 8).
func (c *crowd) lostProbeCost() time.Duration {
	if !c.hasLostProbe() {
		return 0
	}
	delayMS := c.holdAtStop.Untried.DelayMS
	if c.hasLostSharedProbe() {
		delayMS = c.holdAtStop.DelayMS
	}
	cost := 2 * time.Duration(delayMS) * time.Millisecond
	if c.failsOver {
		cost += serviceTimeout + aggregate.Grace + sweepEvery
	}
	return cost
}

// loopCost returns how long the loop can hold up the queue, beyond the one send in noticeableDelay. Its
// oldest request is tried again within a second, and is denied only once the budget is spent ("Quotas"
// in specification section 12).
func (c *crowd) loopCost() time.Duration {
	switch c.loopsPast {
	case "":
		return 0
	case "limits":
		return time.Second
	}
	atOnce := c.slots
	if c.perResource {
		atOnce = sendsPerResource
	}
	laterRounds := (allowedLoops - 1) / atOnce
	return time.Duration(laterRounds)*serviceLatency + time.Second
}

// judgeHealthyWork checks invariant B2. The first failures look like an outage, and can hold the
// version twice. A test of the version can also meet a customer who has not failed yet, but not
// many in a row ("Holds" in specification section 8).
func (c *crowd) judgeHealthyWork() {
	backlog := time.Duration(0)
	if c.isBusy {
		backlog = busyCustomers * busyBacklog * serviceLatency / time.Duration(c.slots/2)
	}
	firstHolds := 4*firstTestDelay + 3*c.failureTakes() + backlog + c.lostProbeCost()
	if !c.haveAllFailedAtOnce() {
		firstHolds += 6*firstTestDelay + 2*c.failureTakes()
	}
	calmAt := c.allHeldAt().Add(c.failureTakes() + backlog + noticeableDelay)
	whileHeld := noticeableDelay + c.loopCost()
	late := map[string][]time.Duration{}
	for _, m := range c.messages {
		phase, allowed := "before the failing customers were held", firstHolds
		if m.placedAt.After(calmAt) {
			phase, allowed = "while the failing customers were held", whileHeld
		}
		if c.stops && !m.placedAt.Before(c.resumed) {
			phase += ", under a new leader"
		}
		if wait := c.waitOf(m); c.isHealthy(m.customer) && wait > allowed {
			phase = fmt.Sprintf("%s, want at most %v", phase, allowed)
			late[phase] = append(late[phase], wait)
		}
	}
	for phase, waits := range late {
		c.t.Errorf("B2: %d healthy messages waited for up to %v %s", len(waits), slices.Max(waits), phase)
	}
}

// judgeFailingCustomers checks invariant B3. A new leader can repeat a test ("Holds of resources
// and tasks" in specification section 8).
func (c *crowd) judgeFailingCustomers() {
	allHeld, end := c.allHeldAt(), time.Now()
	mostAtFirst, mostTests := mostUnknowns, 1+int(math.Log2(float64(end.Sub(allHeld))/float64(2*firstTestDelay)+1))
	if c.stops {
		mostTests++
	}
	if c.stops && c.stopBegan.Before(allHeld) {
		mostAtFirst += defaultSlots // the sends that it has cut off do not count
	}
	var excesses []string
	for customer := range c.failing {
		requests := c.requestsOf(only(customer))
		exceeds := func(when string, from, until time.Time, most int) {
			if n := countBetween(requests, from, until); n > most {
				excesses = append(excesses, fmt.Sprintf("customer %d had %d failures %s, want at most %d: %v", customer, n, when, most, c.offsets(requests)))
			}
		}
		exceeds("before all were held", c.began, allHeld, mostAtFirst)
		exceeds("after all were held", allHeld, end, mostTests)
		if c.stops && c.stopBegan.After(c.heldAt(customer)) {
			exceeds("at the start of the new leader", c.resumed, c.resumed.Add(firstTestDelay), 1)
		}
	}
	if len(excesses) > 0 {
		c.t.Errorf("B3: %d bounds are exceeded; all were held at %v; for example, %s", len(excesses), allHeld.Sub(c.began), excesses[0])
	}
}

// offsets returns the seconds from the start of the day, for a message.
func (c *crowd) offsets(times []time.Time) (seconds []int) {
	for _, at := range times {
		seconds = append(seconds, int(at.Sub(c.began).Seconds()))
	}
	return seconds
}

func (c *crowd) deniedSteps() map[string]bool {
	denied := map[string]bool{}
	for _, d := range must(c.denials.Read(c.t.Context(), tenant, wire.DenialListRequest{Limit: 100})).Items {
		denied[string(d.CausalID)] = true
	}
	return denied
}

// judgeLoop checks invariant B4.
func (c *crowd) judgeLoop() {
	denied, undecided := c.deniedSteps(), 0
	for _, m := range c.messages {
		switch {
		case m.customer != loopingCustomer && denied[m.step]:
			c.t.Errorf("B4: a request of customer %d was denied, want only those of the loop", m.customer)
		case !denied[m.step] && c.viewOf(m) == nil && m.customer == loopingCustomer:
			undecided++
		}
	}
	if undecided > 0 {
		c.t.Errorf("B4: %d requests of the loop have neither an effect nor a denial, and %d requests are queued, want none", undecided,
			must(c.intake.Waiting(c.t.Context())))
	}
	if sent := len(c.requestsOf(only(loopingCustomer))); sent > allowedLoops {
		c.t.Errorf("B4: the loop had %d sends, want at most %d", sent, allowedLoops)
	}
}

func (c *crowd) viewOf(m message) *wire.Effect {
	return c.viewOfStep(events.RunID(c.runOf(m.customer)), m.step)
}

// judgeAttention checks invariant B6. A long list of customers is cut, so one of them is enough.
func (c *crowd) judgeAttention() {
	report := c.readAttention()
	// A crash also leaves healthy effects unknown.
	withoutUnknowns := regexp.MustCompile(`(?m)^unknown: .*$`).ReplaceAllString(report, "")
	// In their first minute, holds have no item of their own.
	withoutUnknowns += strings.Join(regexp.MustCompile(`tasks are held, including [^;]*`).FindAllString(report, -1), "\n")
	namesFailing := false
	for customer := range crowdSize {
		switch {
		case c.isFailing(customer):
			namesFailing = namesFailing || c.isNamedIn(withoutUnknowns, customer) || !c.isIsolated() && c.isNamedIn(report, customer)
		case c.isHealthy(customer) && c.isNamedIn(withoutUnknowns, customer):
			c.t.Errorf("B6: attention names the healthy customer %d, want only those in trouble:\n%s", customer, report)
		case !c.isHealthy(customer) && !regexp.MustCompile(c.taskOf(customer)+".*publish").MatchString(report):
			c.t.Errorf("B6: attention does not ask for the loop's requests to be published again, want that with its task:\n%s", report)
		}
	}
	if !namesFailing {
		c.t.Errorf("B6: attention names no failing customer, want its task, run or account:\n%s", report)
	}
}

// isNamedIn reports whether a text has a name that belongs to one customer alone.
func (c *crowd) isNamedIn(text string, customer int) bool {
	kinds := "account|campaign"
	if c.tasks == crowdSize {
		kinds += "|customer"
	}
	return regexp.MustCompile(fmt.Sprintf("(%s)-%02d", kinds, customer)).MatchString(text)
}

// judgeEnding checks the invariants B1, B5 and B7.
func (c *crowd) judgeEnding() {
	if unsent := c.unsent(); len(unsent) > 0 {
		c.t.Errorf("B7: %d messages are unsent %v after the repair, want none; the first is of customer %d", len(unsent),
			time.Since(c.repairedAt).Round(time.Second), unsent[0].customer)
		return
	}
	var queued []time.Time
	for _, m := range c.messages {
		times := c.received(m)
		for _, at := range times[:max(len(times)-1, 0)] {
			if c.failsWith != 401 || !c.hasFailed(m, at) || c.wasCutOff(at, serviceLatency) {
				c.t.Errorf("B1: %s was received at the seconds %v, want it once", m.step, c.offsets(times))
			}
		}
		if c.isHealthy(m.customer) && !c.wasCutOff(times[0], serviceLatency) && c.viewOf(m).Outcome != events.OutcomeSucceeded {
			c.t.Errorf("B2: %s has the outcome %q, want it succeeded", m.step, c.viewOf(m).Outcome)
		}
		if !c.isIsolated() && m.isQueued {
			// Effects that have their slots at the same time can pass each other.
			if ahead := len(queued) - defaultSlots; ahead >= 0 && times[0].Before(queued[ahead]) {
				c.t.Errorf("B5: %s was received %v before a message far ahead of it, want their order kept", m.step, queued[ahead].Sub(times[0]))
			}
			queued = append(queued, times[0])
		}
	}
}

type crowdSituation string

// These situations are too rare to occur in every sample.
const (
	lostProbe          crowdSituation = "a crash cut off a probe"
	lostSharedProbe    crowdSituation = "a crash cut off a probe of a shared task"
	lostBesideCampaign crowdSituation = "a crash cut off a healthy send beside a failing campaign"
)

// crowdSituations must all occur in a sample of runs for its success to mean anything.
var crowdSituations = []struct {
	name   crowdSituation
	occurs func(*crowd) bool
}{
	{"15 tasks with a new resource for each effect were held", func(c *crowd) bool { return c.holdsTasks() && c.failing == 15 }},
	{"15 accounts were held", func(c *crowd) bool { return c.isCalmAt(crowdDay/2) && !c.hasRecipients && c.failing == 15 }},
	{"a task was held beside a healthy backlog", func(c *crowd) bool { return c.holdsTasks() && c.isBusy }},
	{"failing tasks were queued one after the other", func(c *crowd) bool { return c.holdsTasks() && c.failing > 1 && !c.isInterleaved && !c.trickles }},
	{"failing tasks had no backlog at first", func(c *crowd) bool { return c.holdsTasks() && c.trickles }},
	{"failing tasks had been answered last", func(c *crowd) bool { return c.holdsTasks() && c.hasPast }},
	{"more tasks failed than there are slots", func(c *crowd) bool { return c.holdsTasks() && c.failing > c.slots }},
	{"a campaign failed in a shared task", func(c *crowd) bool { return !c.isIsolated() }},
	{"failing sends hung", func(c *crowd) bool { return c.isIsolated() && c.failsWith == noReply }},
	{"failing sends were retryable", func(c *crowd) bool { return c.isIsolated() && c.failsWith == 401 }},
	{"a loop past a limit was denied", func(c *crowd) bool { return c.loopsPast == "limits" && c.hasDeniedLoop() }},
	{"a loop past a budget was denied", func(c *crowd) bool { return c.loopsPast == "budgets" && c.hasDeniedLoop() }},
	{"the leader stopped with a full quota", func(c *crowd) bool { return c.stops && c.loopsPast != "" && c.loopAt < c.stopAt }},
	{"the leader stopped before the holds", func(c *crowd) bool { return c.stops && c.isIsolated() && !c.isCalmAt(c.stopAt) }},
	{"the node restarted with held tasks", func(c *crowd) bool { return c.stopsWithHolds() && c.hasRecipients && !c.failsOver }},
	{"a standby took over held tasks", func(c *crowd) bool { return c.stopsWithHolds() && c.hasRecipients && c.failsOver }},
	{"a new leader met held accounts", func(c *crowd) bool { return c.stopsWithHolds() && !c.hasRecipients }},
	{"a crash cut off a send", func(c *crowd) bool {
		return slices.ContainsFunc(c.requestsOf(c.isFailing), func(at time.Time) bool { return c.wasCutOff(at, c.failureTakes()) })
	}},
}

func (c *crowd) hasDeniedLoop() bool {
	denied := c.deniedSteps()
	return slices.ContainsFunc(c.messages, func(m message) bool { return denied[m.step] && c.viewOf(m) == nil })
}

func (c *crowd) isCalmAt(d time.Duration) bool {
	return c.isIsolated() && c.allHeldAt().Before(c.began.Add(d))
}

func (c *crowd) holdsTasks() bool     { return c.hasRecipients && c.isCalmAt(crowdDay/2) }
func (c *crowd) stopsWithHolds() bool { return c.stops && c.isCalmAt(c.stopAt) }

func (c *crowd) countSituations(counts map[crowdSituation]int) {
	for _, s := range crowdSituations {
		if s.occurs(c) {
			counts[s.name]++
		}
	}
	if c.hasLostProbe() {
		counts[lostProbe]++
	}
	if c.hasLostSharedProbe() {
		counts[lostSharedProbe]++
	}
	wasCutOff := func(at time.Time) bool { return c.wasCutOff(at, serviceLatency) }
	if !c.isIsolated() && slices.ContainsFunc(c.requestsOf(c.isHealthy), wasCutOff) {
		counts[lostBesideCampaign]++
	}
}
