package worldsim

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

// A world is one run of the simulation.
type world struct {
	t            *testing.T
	random       *rand.Rand
	entropy      *rand.ChaCha8 // for the writer's IDs
	traits       traits
	began        time.Time
	setBack      atomic.Int64 // the total duration by which the clock was corrected
	agenda       []appointment
	isCalm       bool     // the faults have stopped
	hasAmpleRoom bool     // see makeRoom
	judged       []string // the invariants that apply to the run, unless all do

	site    *site
	node    *node
	service service
	rules   rules
	people  []*person
	tasks   []*task

	invoices  []*invoice
	steps     []*step
	keys      []*callKey
	effects   []*effect
	byID      map[events.EffectID]*effect
	endedRuns map[events.RunID]events.RunOutcome
	queues    map[events.Principal]*queue
	denials   []*denial
	reader    *reader
	history   *history // nil unless the run has restores
	pacing    pacing
	observed  int // number of log entries that have been observed
	offered   int // the value of observed at the last call of checkOffers
	moment    int // orders admissions, departures and changes of limits

	result
}

// A result is the record of a run.
type result struct {
	violations []string
	story      []string
	counts     map[situation]int
	commands   map[string]bool // names of the command types that were decided
	head       events.Digest
}

// simulate runs the world of one seed.
func simulate(t *testing.T, seed uint64, plot func(*world)) result {
	var w *world
	r := startReader()
	defer r.stop()
	tiertest.Bubble(t, func(t *testing.T) {
		w = newWorld(t, seed)
		w.reader = r
		defer func() { w.node.stop() }()
		plot(w)
		w.checkLog()
	})
	return w.result
}

// runSends is the plot of a run in which the node sends the payments.
func (w *world) runSends() {
	w.found()
	next := w.newActionPicker()
	for i := range w.traits.actions {
		next()(w)
		if i >= w.traits.switchesAfter {
			w.switchFormat()
		}
		w.pass(w.upTo(w.traits.pace))
	}
	if w.traits.theme == slowJobs || w.chance(0.3) { // the last jobs and webhooks arrive overnight
		w.pass(2 * time.Minute)
		w.collect()
	}
	if w.traits.hasLosses {
		w.loseLastRequests()
	}
	w.stopFaults()
	w.awaitLostRequests()
	if w.traits.hasReturns {
		w.awaitQueries()
	}
	w.listUnaccounted()
	if w.traits.isUnattended {
		w.finishUnattended()
		w.repairBooks()
	} else {
		w.checkAttention()
		w.repairBooks()
		w.listNotDone()
		w.finishWork()
		w.checkAttention()
	}
	w.closeBooks()
}

func newWorld(t *testing.T, seed uint64) *world {
	var key [32]byte
	binary.BigEndian.PutUint64(key[:], seed)
	w := &world{t: t, random: rand.New(rand.NewPCG(seed, 0)), entropy: rand.NewChaCha8(key), began: time.Now(),
		byID: map[events.EffectID]*effect{}, endedRuns: map[events.RunID]events.RunOutcome{}, queues: map[events.Principal]*queue{},
		result: result{counts: map[situation]int{}, commands: map[string]bool{}}}
	w.chooseTraits(seed)
	return w
}

// chooseTraits draws the traits, and adds the features that the seed selects.
func (w *world) chooseTraits(seed uint64) {
	w.traits = w.randomTraits()
	if seed%5 == 0 {
		w.addLongWaits()
	}
	if seed%3 == 0 {
		w.traits.addRefunds()
	}
	w.traits.hasRepairs = seed%11 == 0
	if seed%2 == 0 {
		w.traits.addReplacements()
	}
	if seed%4 == 0 {
		w.traits.formerFormat = pick(w, 5, 6)
	}
	if seed%6 == 3 || seed%6 == 4 {
		w.traits.isUpgraded, w.traits.formerFormat, w.traits.switchesAfter = true, events.OldestWrittenLogFormat, w.random.IntN(w.traits.actions)
	}
	if seed%7 == 0 {
		w.traits.addQueue()
	}
	w.traits.contract.keepsTrying = seed%13 == 0
	if seed%17 == 0 {
		w.addCarelessOperators()
	}
	if seed%4 == 1 {
		w.leaveUnattended()
	}
}

// epoch is the time at which every run begins. The calendar hour ends during most runs.
var epoch = time.Date(2026, 1, 1, 0, 59, 20, 0, time.UTC)

func (w *world) now() time.Time {
	return epoch.Add(time.Since(w.began))
}

func (w *world) nextMoment() int {
	w.moment++
	return w.moment
}

// An appointment is something that the driver does at a given time.
type appointment struct {
	at  time.Time
	run func()
}

// after schedules f. Appointments for the same time are kept in the order in which they were made.
func (w *world) after(d time.Duration, f func()) {
	at := w.now().Add(d)
	i, _ := slices.BinarySearchFunc(w.agenda, at, func(a appointment, at time.Time) int { return cmp.Or(a.at.Compare(at), -1) })
	w.agenda = slices.Insert(w.agenda, i, appointment{at, f})
}

// pass lets time pass, and keeps the appointments that become due.
func (w *world) pass(d time.Duration) {
	for end := w.now().Add(d); ; {
		w.catchUp()
		for _, c := range w.node.gate.takeArrivals() {
			c.handle()
		}
		now, wake := w.now(), end
		if len(w.agenda) > 0 && !w.agenda[0].at.After(now) {
			due := w.agenda[0]
			w.agenda = w.agenda[1:]
			due.run()
			continue
		}
		if w.history == nil {
			w.checkBooks()
			w.checkOffers()
		} else {
			w.checkInvitations()
		}
		if !now.Before(end) {
			return
		}
		if len(w.agenda) > 0 && w.agenda[0].at.Before(end) {
			wake = w.agenda[0].at
		}
		w.node.gate.await(wake.Sub(now))
	}
}

// catchUp waits until the node is idle, and then observes the new entries of its log.
func (w *world) catchUp() {
	synctest.Wait()
	for _, entry := range w.site.log.since(w.observed) {
		w.observed++
		for i := range entry.Events {
			w.observe(&entry.Events[i])
		}
	}
}

// tell adds a line to the story that is printed if the run fails.
func (w *world) tell(format string, args ...any) {
	w.story = append(w.story, fmt.Sprintf("%8.3f ", w.now().Sub(epoch).Seconds())+fmt.Sprintf(format, args...))
}

// violate records that an invariant does not hold.
func (w *world) violate(invariant, format string, args ...any) {
	text := invariant + ": " + fmt.Sprintf(format, args...)
	if !slices.Contains(w.violations, text) && (w.judged == nil || slices.Contains(w.judged, invariant)) {
		w.violations = append(w.violations, text)
		w.tell("VIOLATION of %s", text)
	}
}

func (w *world) chance(p float64) bool { return w.random.Float64() < p }

// strays reports whether a person leaves the plainest path, as nobody does after the faults stop.
func (w *world) strays(p float64) bool { return !w.isCalm && w.chance(p) }

// upTo returns a positive whole number of milliseconds that is at most d.
func (w *world) upTo(d time.Duration) time.Duration {
	return time.Duration(1+w.random.Int64N(d.Milliseconds())) * time.Millisecond
}

func pick[T any](w *world, from ...T) T { return from[w.random.IntN(len(from))] }

// pickRecent returns one of the last few elements that satisfy ok, or nil if none does.
func pickRecent[T any](w *world, from []*T, ok func(*T) bool) *T {
	found := filter(from, ok)
	if len(found) == 0 {
		return nil
	}
	return pick(w, found[max(0, len(found)-pick(w, 1, 3, 3, 20)):]...)
}

func filter[T any](from []T, ok func(T) bool) (found []T) {
	for _, x := range from {
		if ok(x) {
			found = append(found, x)
		}
	}
	return found
}

func always[T any](T) bool { return true }

// must returns v, and panics if the simulation itself is broken.
func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}
