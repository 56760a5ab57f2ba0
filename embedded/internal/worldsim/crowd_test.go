package worldsim

// This file widens the test of the bystanders to 100 customers, of which many are in trouble at once.
// A seed chooses the set-up, the troubles and the moment at which the leader stops. It does not
// determine the order of the goroutines. The invariants are judged from the service's record:
//
//	B1  A message is received again only after an answer which proves that it was not sent.
//	B2  Healthy work waits only for the first holds of the version, and not at all once the failing
//	    customers are held. A stop changes that only if it loses the result of the version's probe.
//	B3  A failing customer is held after a bounded number of failures, and then gets only tests, with
//	    a doubling delay. A new leader adds at most one.
//	B4  A customer who loops stays within its limit, and none of its requests is lost in silence. No
//	    other customer's request is denied.
//	B5  Customers who share a task and have no resources of their own keep their order.
//	B6  `attention` names the task or the run that is in trouble, and no healthy one.
//	B7  When the service is repaired, all waiting work is sent without a command.

import (
	"fmt"
	"math/rand/v2"
	"runtime/debug"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

const (
	crowdSize    = 100
	crowdDay     = 150 * time.Second
	allowedLoops = 10
	// sendsPerResource is the concurrency of each resource, in a plot that limits it.
	sendsPerResource = 4
	// A busy day begins with a backlog of healthy work, whose answers keep the version from being held.
	busyCustomers, busyBacklog = 4, 40
	// coveringCrowds is the number of consecutive seeds in which every situation occurs.
	coveringCrowds = 15
)

func TestACrowdOfBystandersIsUnharmed(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(600)) // as in TestTheBooksMatchTheWorld
	first, size := tiertest.Seed(t), tiertest.Pick[uint64](3, coveringCrowds, 300)
	counts := map[crowdSituation]int{}
	for i := range size {
		t.Run(fmt.Sprint(first+i), func(t *testing.T) {
			p := newCrowdPlot(first + i)
			t.Logf("EFFECTD_TEST_SEED=%d: %+v", first+i, p)
			checkCrowd(t, p, counts)
		})
	}
	if size < coveringCrowds {
		return
	}
	for _, s := range crowdSituations {
		if t.Logf("%4d times, %s", counts[s.name], s.name); counts[s.name] == 0 {
			t.Errorf("%q never occurred in %d runs, want it at least once", s.name, size)
		}
	}
}

// Few seeds choose these moments for a crash.
func TestACrashAtARareMomentHarmsNoCrowd(t *testing.T) {
	tiertest.System(t)
	for situation, p := range map[crowdSituation]crowdPlot{
		lostProbe: {tasks: crowdSize, hasRecipients: true, slots: 8, failing: 1, failsWith: 500, startsLate: true,
			stops: true, failsOver: true, stopAt: 5830 * time.Millisecond},
		lostSharedProbe: {tasks: 1, slots: defaultSlots, failing: 15, failsWith: 500, isInterleaved: true, isBusy: true, startsLate: true,
			stops: true, failsOver: true, stopAt: 5954 * time.Millisecond},
		lostBesideCampaign: {tasks: 1, hasRecipients: true, slots: defaultSlots, failing: 1, failsWith: noReply, trickles: true,
			stops: true, stopAt: 6038 * time.Millisecond},
	} {
		t.Run(string(situation), func(t *testing.T) {
			counts := map[crowdSituation]int{}
			checkCrowd(t, p, counts)
			if counts[situation] == 0 {
				t.Error("the situation did not occur, want it to")
			}
		})
	}
}

func checkCrowd(t *testing.T, p crowdPlot, counts map[crowdSituation]int) {
	runCrowd(t, p, func(c *crowd) {
		c.spendDay()
		if c.stopsQueue() {
			return
		}
		c.judgeDay()
		c.repairService()
		c.judgeEnding()
		c.countSituations(counts)
	})
}

// A crowdPlot is what a seed chooses.
type crowdPlot struct {
	tasks         int  // the number of child tasks, among which the customers are divided
	hasRecipients bool // each effect has a new resource; otherwise the resource is the customer
	perResource   bool
	slots         int

	failing       int  // the number of customers
	failsWith     int  // the status
	isInterleaved bool // their backlogs are queued in turns, and not one after the other
	trickles      bool // they have no backlogs, but a message every two seconds
	hasPast       bool // every customer has had an answer before the day
	isBusy        bool
	// startsLate omits the first healthy message, which races with the backlogs, and can prevent the version's hold.
	startsLate bool

	loopsPast string // the member of the task that a customer exceeds, or ""
	loopAt    time.Duration

	stops, stopsCleanly, failsOver bool
	stopAt                         time.Duration
}

// newCrowdPlot cycles through the set-ups and the kinds of stop, so that few seeds have them all.
func newCrowdPlot(seed uint64) crowdPlot {
	r := rand.New(rand.NewPCG(seed, 0))
	upTo := func(d time.Duration) time.Duration {
		return time.Duration(r.Int64N(d.Milliseconds())) * time.Millisecond
	}
	p := crowdPlot{tasks: crowdSize, hasRecipients: true, failing: []int{1, 15, 15}[seed%3], failsWith: []int{500, 500, 401, noReply}[seed%4],
		isInterleaved: r.IntN(2) == 0, isBusy: r.IntN(2) == 0}
	switch seed % 7 {
	case 2:
		p.hasRecipients = false
	case 4:
		// Within a task, resources that fail one after the other cannot be told from an outage.
		p.tasks, p.hasRecipients, p.isInterleaved = 1, false, true
	case 6:
		p.tasks, p.failing = 1, 1
	}
	p.perResource = !p.hasRecipients && r.IntN(2) == 0
	if p.tasks > 1 {
		p.loopsPast, p.loopAt = []string{"", "limits", "budgets"}[r.IntN(3)], upTo(crowdDay/2)
	}
	kind := seed % 5
	p.stops, p.stopsCleanly, p.failsOver, p.stopAt = kind > 0, kind%2 == 1, kind > 2, upTo(crowdDay*2/3)
	if r.IntN(3) == 0 {
		p.stopAt = upTo(8 * time.Second)
	}
	p.trickles, p.hasPast, p.slots = r.IntN(4) == 0, r.IntN(2) == 0, defaultSlots
	if p.tasks > 1 && p.failsWith != noReply && r.IntN(2) == 0 {
		p.slots = 8 // fewer than the failing customers, as in the bundled SMS contract
	}
	return p
}

func (p crowdPlot) isIsolated() bool { return p.tasks > 1 || !p.hasRecipients }

// failureTakes returns the time from a failing request to its result.
func (p crowdPlot) failureTakes() time.Duration {
	if p.failsWith == noReply {
		return serviceTimeout
	}
	return serviceLatency
}

// A crowd is a shop whose customers are numbered. The failing ones come first, and the last one loops.
type crowd struct {
	*shop
	crowdPlot
	messages                                       []message
	began, stopBegan, stopped, resumed, repairedAt time.Time
	holdAtStop                                     aggregate.Hold
}

const loopingCustomer = crowdSize - 1

type message struct {
	customer int
	step     string
	placedAt time.Time
	isQueued bool
}

func runCrowd(t *testing.T, p crowdPlot, day func(*crowd)) {
	settings := shopSettings{stopsCleanly: p.stopsCleanly, pay: fmt.Sprintln("concurrency:", p.slots)}
	if p.perResource {
		settings.pay += fmt.Sprintf("per_resource: {concurrency: %d}", sendsPerResource)
	}
	runShop(t, settings, neighbor{}, func(s *shop) {
		c := &crowd{shop: s, crowdPlot: p}
		c.openTasks()
		if p.hasPast {
			c.spendPast()
		}
		c.answerNeighborWith(p.failsWith)
		c.began = time.Now()
		day(c)
	})
}

func (c *crowd) taskOf(customer int) string { return fmt.Sprintf("customer-%02d", customer%c.tasks) }

// runOf returns a run for which the service fails, if the customer is a failing one.
func (c *crowd) runOf(customer int) string {
	if c.isFailing(customer) {
		return fmt.Sprintf("campaign-%02d", customer)
	}
	return healthyRun
}

func (c *crowd) resourceOf(customer int, step string) string {
	if c.hasRecipients {
		return "recipient-of-" + step
	}
	return fmt.Sprintf("account-%02d", customer)
}

func (c *crowd) isFailing(customer int) bool { return customer < c.failing }

func (c *crowd) isHealthy(customer int) bool {
	return !c.isFailing(customer) && (customer != loopingCustomer || c.loopsPast == "")
}

func (c *crowd) openTasks() {
	for customer := range c.tasks {
		r := members{"task_id": c.taskOf(customer), "parent": sharedTask, "budgets": members{"usd_cents": 1e9, "effects": 1e6},
			"holders": []events.Actor{rehearsal.Producer.Actor()}, "expires_in_ms": (47 * time.Hour).Milliseconds()}
		switch {
		case customer != loopingCustomer:
		case c.loopsPast == "limits":
			r["limits"] = []members{{"unit": "effects", "max": allowedLoops, "window": "24h"}}
		case c.loopsPast == "budgets":
			r["budgets"] = members{"usd_cents": 1e9, "effects": allowedLoops}
		}
		if refusal := c.ask(rehearsal.Producer, wire.TaskOpen, r); refusal != nil {
			c.t.Fatalf("opening a child task: %v, want it accepted", refusal)
		}
	}
}

func (c *crowd) place(customer int, isQueued bool) {
	m := message{customer: customer, step: fmt.Sprint("message-", len(c.messages)), placedAt: time.Now(), isQueued: isQueued}
	c.messages = append(c.messages, m)
	r := shopRequest(c.taskOf(customer), payOperation, c.resourceOf(customer, m.step), c.runOf(customer), m.step)
	if isQueued {
		c.enqueue(r)
	} else if refusal := c.ask(rehearsal.Producer, wire.EffectSubmit, r); refusal != nil {
		c.t.Errorf("B2: a request of the healthy customer %d is refused with %v, want it accepted", customer, refusal)
	}
}

// queueBacklogs queues `each` messages for each of `count` customers, beginning with `first`.
func (c *crowd) queueBacklogs(first, count, each int, isInterleaved bool) {
	for i := range count * each {
		if isInterleaved {
			c.place(first+i%count, true)
		} else {
			c.place(first+i/each, true)
		}
	}
}

// spendPast lets the service answer all but the looping customer, and the failing ones last.
func (c *crowd) spendPast() {
	for customer := loopingCustomer - 1; customer >= 0; customer-- {
		step := fmt.Sprint("earlier-", customer)
		c.enqueue(shopRequest(c.taskOf(customer), payOperation, c.resourceOf(customer, step), healthyRun, step))
	}
	time.Sleep(20 * serviceLatency)
}

// spendDay queues the backlogs, and then places one healthy message every two seconds.
func (c *crowd) spendDay() {
	successor := c.newSuccessor()
	each := max(100/c.failing, 24)
	if !c.trickles {
		c.queueBacklogs(0, c.failing, each, c.isInterleaved)
	}
	if c.isBusy {
		c.queueBacklogs(c.failing, busyCustomers, busyBacklog, true)
	}
	const every = 2 * time.Second
	for i := range int(crowdDay / every) {
		at := time.Duration(i) * every
		time.Sleep(time.Until(c.began.Add(at)))
		if c.trickles && i < each {
			c.queueBacklogs(0, c.failing, 1, true)
		}
		if c.loopsPast != "" && c.loopAt/every == at/every {
			c.queueBacklogs(loopingCustomer, 1, allowedLoops+3*shopQuota, false)
		}
		if i > 0 || !c.startsLate {
			c.place(c.failing+i%(loopingCustomer-c.failing), i%3 != 1)
		}
		if c.stops && c.stopAt/every == at/every {
			time.Sleep(c.stopAt % every)
			c.replaceLeader(successor)
		}
	}
	time.Sleep(every)
}

// newSuccessor returns the node that leads after the stop. A standby runs from the beginning.
func (c *crowd) newSuccessor() func() *shopNode {
	if !c.failsOver {
		return func() *shopNode { return c.newNode(rehearsal.Node) }
	}
	standby := c.newNode("standby")
	c.startDispatcher(standby)
	return func() *shopNode { return standby }
}

func (c *crowd) replaceLeader(successor func() *shopNode) {
	c.stopBegan = time.Now()
	c.stopLeader()
	c.stopped, c.holdAtStop = time.Now(), c.ledger.State().HoldOf(payOperation)
	time.Sleep(restartDelay)
	c.resumed = time.Now()
	c.startLeader(successor())
}

// repairService lets every request succeed, and waits until the service has had them all, or should have.
func (c *crowd) repairService() {
	c.answerNeighborWith(200)
	c.repairedAt = time.Now()
	for len(c.unsent()) > 0 && time.Since(c.repairedAt) < longestTestDelay+time.Minute {
		time.Sleep(5 * time.Second)
	}
	time.Sleep(serviceTimeout + 2*sweepEvery)
}
