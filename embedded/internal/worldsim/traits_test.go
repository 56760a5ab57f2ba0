package worldsim

import "time"

// traits are the properties that are fixed for a run. Each seed leaves out some faults and actions
// and exaggerates others, because a uniform mix rarely produces a long chain of rare events.
type traits struct {
	theme    theme
	contract contractTraits
	service  serviceTraits
	restore  restoreTraits
	faults   [faultCount]float64
	actions  int           // the number of actions before the faults stop
	pace     time.Duration // the longest time between two actions
	taskLife time.Duration // the usual lifetime of a root task
	jobTime  time.Duration // the usual limit on the duration of a job
	reuse    float64       // the probability that a new step pays an invoice that was requested before

	hasRefunds      bool
	hasLongWaits    bool
	hasRepairs      bool // see repairActions
	hasReplacements bool
	hasQueue        bool
	isUnattended    bool // see leaveUnattended
	hasRetryLoops   bool
	hasLosses       bool // see runLosses
	hasReturns      bool // see runReturns
	isCareless      bool // see addCarelessOperators
	// hasFixedNames is set if the producers name each step after its invoice. A new step then needs
	// a person, who gets involved only if there is a cause to fix.
	hasFixedNames bool
	permitTTL     time.Duration // as the owner chose it; zero leaves the product's default

	unclearReturns float64    // the probability that a return misstates its fee
	formerRule     returnRule // of the versions that cannot have a rule for returns

	// isUpgraded is set if the ledger was created in formerFormat. It is upgraded at its first start,
	// or after the number of actions in switchesAfter if this version still writes that format.
	isUpgraded    bool
	formerFormat  int
	switchesAfter int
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
		theme: pick(w, noTheme, outage, dishonesty, slowJobs, congestion, delegation),
		contract: contractTraits{isProtected: w.chance(0.3), statesCost: w.chance(0.5), isAutomatic: w.chance(0.4), within: pick(w, 0, 0, 0, 30*time.Second),
			expires: 40 * time.Second, keyRetention: 100 * time.Second},
		service:       serviceTraits{lateness: settlingWindow},
		actions:       90,
		hasFixedNames: w.chance(0.5),
		pace:          pick(w, 300*time.Millisecond, time.Second, 2*time.Second),
		jobTime:       pick(w, 20*time.Second, 5*time.Minute),
		taskLife:      time.Hour,
		reuse:         pick(w, 0.1, 0.4, 0.7),
		isUpgraded:    pick(w, false, false, false, false, true, true),
		formerFormat:  pick(w, 3, 4),
	}
	for f := range t.faults {
		t.faults[f] = pick(w, 0, 0, 0.1, 0.35)
	}
	for _, f := range faultsByTheme[t.theme] {
		t.faults[f] = pick(w, 0.3, 0.6)
	}
	switch t.theme {
	case noTheme:
		t.contract.holdAfter = pick(w, 0, 2)
	case outage:
		t.reuse, t.pace = 0.6, 500*time.Millisecond
	case dishonesty:
		t.contract.isProtected = w.chance(0.6)
	case slowJobs:
		t.taskLife, t.jobTime = time.Minute, 10*time.Minute
	}
	return t
}

// addLongWaits gives a run the lifetimes of a real installation, so that its payments wait for
// minutes: behind a rate, through an outage, or for an approver. Idle time is costly to simulate,
// so the run has fewer actions.
func (w *world) addLongWaits() {
	t := &w.traits
	t.hasLongWaits, t.actions = true, 40
	t.taskLife, t.jobTime = pick(w, day, day, 8*time.Minute), 20*time.Second
	t.permitTTL = pick(w, 0, 0, 0, 2*time.Minute)
	t.contract.expires, t.contract.keyRetention = pick(w, day, day, 0), day
	t.contract.isPaced, t.contract.waitsIfUnreachable = w.chance(0.6), w.chance(0.7)
	t.contract.holdAfter = pick(w, 0, 2, 2, 3)
	t.faults[paymentReturned] = pick(w, 0.1, 0.35)
}

// addRefunds adds refunds to a run, and makes it likely that some of them have to be retried.
func (t *traits) addRefunds() {
	t.hasRefunds, t.faults[rateLimit] = true, max(t.faults[rateLimit], 0.25)
}
