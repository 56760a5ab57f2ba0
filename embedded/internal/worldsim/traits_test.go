package worldsim

import "time"

// traits are the properties that are fixed for a run. Each seed leaves out some faults and actions
// and exaggerates others, because a uniform mix rarely produces a long chain of rare events.
type traits struct {
	theme    theme
	contract contractTraits
	faults   [faultCount]float64
	pace     time.Duration // the longest time between two actions
	taskLife time.Duration // the usual lifetime of a root task
	jobTime  time.Duration // the usual limit on the duration of a job
	reuse    float64       // the probability that a new step pays an invoice that was requested before

	hasRefunds bool

	// upgradeAfter is the number of actions in the former log format. It is zero in most runs.
	upgradeAfter int
}

// A theme makes related faults and actions likely in the same run. It does not order them.
type theme int

const (
	noTheme theme = iota
	outage
	dishonesty
	slowJobs
	congestion
	delegation
	everyTheme // marks the actions that no run leaves out
)

var faultsByTheme = map[theme][]fault{
	outage:     {requestLost, requestDelayed, serverError},
	dishonesty: {rateLimit, decline, chargeDespiteError, webhookDelayed},
	delegation: {connectionRefused},
	slowJobs:   {slowJob},
	congestion: {slowNode, responseDelayed},
}

func (w *world) randomTraits() traits {
	t := traits{
		theme:        pick(w, noTheme, outage, dishonesty, slowJobs, congestion, delegation),
		contract:     contractTraits{isProtected: w.chance(0.3), statesCost: w.chance(0.5), isAutomatic: w.chance(0.4), within: pick(w, 0, 0, 0, 30*time.Second)},
		pace:         pick(w, 300*time.Millisecond, time.Second, 2*time.Second),
		jobTime:      pick(w, 20*time.Second, 5*time.Minute),
		taskLife:     time.Hour,
		reuse:        pick(w, 0.1, 0.4, 0.7),
		upgradeAfter: pick(w, 0, 0, 0, 0, 0, 0, 10, 40),
	}
	for f := range t.faults {
		t.faults[f] = pick(w, 0, 0, 0.1, 0.35)
	}
	for _, f := range faultsByTheme[t.theme] {
		t.faults[f] = pick(w, 0.3, 0.6)
	}
	switch t.theme {
	case outage:
		t.reuse, t.pace = 0.6, 500*time.Millisecond
	case dishonesty:
		t.contract.isProtected = w.chance(0.6)
	case slowJobs:
		t.taskLife, t.jobTime = time.Minute, 10*time.Minute
	}
	return t
}

// addRefunds adds refunds to a run, and makes it likely that some of them have to be retried.
func (t *traits) addRefunds() {
	t.hasRefunds, t.faults[rateLimit] = true, max(t.faults[rateLimit], 0.25)
}
