package worldsim

// The test of the bystanders checks that work is not refused, lost or held because of the trouble of another
// resource, task or operation. It runs the same healthy work with and without each trouble, and compares.

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

const (
	// noticeableDelay allows for one send of a neighbor to end, and for the intake's next poll.
	noticeableDelay = serviceLatency + 200*time.Millisecond
	// mostUnknowns is what a failing resource may lose in two minutes.
	mostUnknowns = 25
)

func TestBystandersAreUnharmed(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(600)) // as in TestTheBooksMatchTheWorld
	quietDays := map[shopSettings][]orderFate{}
	for _, tr := range neighborTroubles() {
		for _, n := range tr.neighbors {
			t.Run(strings.TrimSpace(fmt.Sprint(tr.symptom, " ", tr.variant))+"/"+n.kind, func(t *testing.T) {
				settings := shopSettings{isLongDay: tr.isLong || tr.exception.relieve != nil, mail: tr.contract}
				if n.operation == payOperation {
					settings.pay, settings.mail = tr.contract, ""
				}
				if quietDays[settings] == nil {
					runShop(t, settings, n, func(s *shop) { quietDays[settings] = s.spendQuietDay() })
				}
				runShop(t, settings, n, func(s *shop) {
					tr.cause(s)
					s.spendDay()
					s.checkNeighbor(tr.symptom)
					s.checkBystanders(quietDays[settings], tr.exception)
				})
			})
		}
	}
}

func TestEveryRefusalAndHoldIsATrouble(t *testing.T) {
	var all []symptom
	declaration := regexp.MustCompile(`\bHeldBy(?: += |\()"(\w+)"`)
	for _, path := range must(filepath.Glob("../../../events/wire/*.go")) {
		for _, match := range declaration.FindAllSubmatch(must(os.ReadFile(path)), -1) {
			all = append(all, holdSymptom(wire.HeldBy(match[1])))
		}
	}
	for code := range wire.Codes() {
		all = append(all, symptom(code))
	}
	isCaused := map[symptom]bool{}
	for _, tr := range neighborTroubles() {
		isCaused[tr.symptom] = true
		if !slices.Contains(all, tr.symptom) {
			t.Errorf("%s was not found in package wire, want every declaration found", tr.symptom)
		}
	}
	for _, s := range all {
		if reason := notANeighborsTrouble[wire.Code(s)]; isCaused[s] == (reason != "") {
			t.Errorf("%s: want either a row in neighborTroubles or a reason in notANeighborsTrouble", s)
		}
	}
}

// A healthyOrder is a request of a bystander.
type healthyOrder struct {
	step     string
	placedAt time.Time
	isQueued bool
}

// An orderFate is what became of a [healthyOrder].
type orderFate struct {
	orderEnding
	delay time.Duration // until the service received it
}

type orderEnding struct {
	refusal wire.Code
	outcome events.Outcome
	sends   int
}

var paidOnce = orderEnding{outcome: events.OutcomeSucceeded, sends: 1}

// spendDay places the orders of ten healthy customers, two of three through the queue. A long day has two minutes.
func (s *shop) spendDay() {
	count := 3
	if s.settings.isLongDay {
		count = 39
	}
	time.Sleep(serviceLatency * 3 / 2)
	for i := range count {
		s.stuckRequests() // a node also watches whether the queue moves
		if i%10 == 0 {
			s.noteHolds()
		}
		o := healthyOrder{step: fmt.Sprint("order-", i), placedAt: time.Now(), isQueued: i%3 != 1}
		s.orders = append(s.orders, o)
		r := shopRequest(sharedTask, payOperation, fmt.Sprint("c", i%10), healthyRun, o.step)
		if o.isQueued {
			s.enqueue(r)
		} else {
			s.askAsProducer(wire.EffectSubmit, r)
		}
		time.Sleep(3 * time.Second)
	}
	time.Sleep(2 * time.Second)
	s.noteDenials()
}

func (s *shop) spendQuietDay() []orderFate {
	s.spendDay()
	fates := s.fates()
	for i, f := range fates {
		if f.orderEnding != paidOnce || f.delay > noticeableDelay {
			s.t.Fatalf("without any trouble, order %d has the fate %+v, want it paid once and at once", i, f)
		}
	}
	return fates
}

func (s *shop) fates() (all []orderFate) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, o := range s.orders {
		f := orderFate{orderEnding: orderEnding{refusal: s.refusals[o.step], sends: len(s.arrivals[o.step])}}
		if v := s.viewOfStep(healthyRun, o.step); v != nil {
			f.outcome = v.Outcome
		}
		if f.sends > 0 {
			f.delay = s.arrivals[o.step][0].Sub(o.placedAt)
		}
		all = append(all, f)
	}
	return all
}

// describeHarm returns how the orders fared worse than on the quiet day, or "". They may wait during the first
// part of the day, which is excused.
func (s *shop) describeHarm(quiet []orderFate, excused time.Duration) string {
	counts, longest := map[string]int{}, time.Duration(0)
	for i, f := range s.fates() {
		allowed := max(0, excused-s.orders[i].placedAt.Sub(s.orders[0].placedAt))
		if f.orderEnding != quiet[i].orderEnding {
			counts[fmt.Sprintf("end with %+v", f.orderEnding)]++
		} else if delay := f.delay - quiet[i].delay; delay > allowed+noticeableDelay {
			counts["are late"]++
			longest = max(longest, delay)
		}
	}
	var harms []string
	for _, harm := range slices.Sorted(maps.Keys(counts)) {
		harms = append(harms, fmt.Sprintf("%d of %d healthy orders %s", counts[harm], len(quiet), harm))
	}
	if longest > 0 {
		harms = append(harms, fmt.Sprint("the longest delay is ", longest))
	}
	return strings.Join(harms, "; ")
}

func (s *shop) checkBystanders(quiet []orderFate, x listedException) {
	switch harm := s.describeHarm(quiet, 0); {
	case x.name == "":
		if harm != "" {
			s.t.Errorf("%s; want the same as without the trouble", harm)
		}
	case harm == "":
		s.t.Errorf("the bystanders are unharmed, want the exception %q removed from this trouble", x.name)
	case x.relieve == nil:
		if harm := s.describeHarm(quiet, x.delay); harm != "" {
			s.t.Errorf("%s; want a delay only in the first %v, for %s", harm, x.delay, x.name)
		}
	default:
		s.checkRelief(x)
	}
}

// checkRelief checks an exception that lasts until a person acts: its cause is reported, and nothing is lost.
func (s *shop) checkRelief(x listedException) {
	if messages := s.readAttention(); !regexp.MustCompile(x.reportedAs).MatchString(messages) {
		s.t.Errorf("attention reports %q, want %q as the cause of %s", messages, x.reportedAs, x.name)
	}
	x.relieve(s)
	time.Sleep(10 * time.Second)
	for i, f := range s.fates() {
		wasTold := !s.orders[i].isQueued && f.refusal != "" && f.sends == 0
		f.refusal = ""
		if f.orderEnding != paidOnce && !wasTold {
			s.t.Fatalf("after the end of %s, order %d has the fate %+v, want it paid once", x.name, i, f)
		}
	}
}

// checkNeighbor checks that the trouble has occurred, and that the healthy work has not made it worse.
func (s *shop) checkNeighbor(want symptom) {
	unknowns := map[string]int{}
	for _, v := range s.neighborViews() {
		if v.State == wire.StateUnknown {
			unknowns[v.Resource]++
		}
	}
	for resource, n := range unknowns {
		if n > mostUnknowns {
			s.t.Errorf("%s has %d unknown effects, want at most %d", resource, n, mostUnknowns)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, hasOccurred := s.symptoms[want]; !hasOccurred {
		s.t.Errorf("the neighbor met %q, want %s", s.symptoms, want)
	}
	for met := range s.symptoms {
		if reason := notANeighborsTrouble[wire.Code(met)]; reason != "" {
			s.t.Errorf("the neighbor met %s, want that impossible, because %s", met, reason)
		}
	}
}
