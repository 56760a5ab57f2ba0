package audit

import (
	"fmt"
	"slices"
	"time"

	"github.com/effectd/effectd/events"
)

// stage is where an effect stands (SPEC 5).
type stage int

const (
	prepared stage = iota
	permitted
	admitted
	dispatched
	unknown
	settled
	refused
	same // as before
)

var stageNames = [...]string{"prepared", "permitted", "admitted", "dispatched", "unknown", "settled", "refused", "as before"}

func (s stage) String() string { return stageNames[s] }

// life is what the audit keeps of one effect until it is collected.
type life struct {
	ID       events.EffectID          `json:"id"`
	Tenant   events.Tenant            `json:"tenant"`
	Owner    int                      `json:"owner"` // which user of the producer's name
	Stage    stage                    `json:"stage"`
	Prepared events.Prepared          `json:"prepared,omitzero"`
	Since    events.Instant           `json:"since"` // when it was prepared
	Permit   *events.Permit           `json:"permit,omitzero"`
	Lines    []events.ReservationLine `json:"lines,omitempty"`

	Admitted bool               `json:"admitted,omitzero"`
	Intent   events.Digest      `json:"intent,omitzero"`
	Receipt  events.Receipt     `json:"receipt,omitzero"` // of the admission, with its id
	Claim    *events.Dispatched `json:"claim,omitzero"`
	Claimed  events.Instant     `json:"claimed,omitzero"`

	Running    events.AttemptID  `json:"running,omitzero"`    // attempt that has not ended
	Conclusive events.AttemptID  `json:"conclusive,omitzero"` // attempt that ended so and has not settled yet
	Attempts   int               `json:"attempts,omitzero"`   // that count, since it was settled if it is
	Auto       int               `json:"auto,omitzero"`       // of them by the ledger itself
	Settled    *events.Settled   `json:"settled,omitzero"`
	Completed  *events.Completed `json:"completed,omitzero"`
	Charged    events.Amounts    `json:"charged"`
	Acked      bool              `json:"acked,omitzero"`
	Astray     bool              `json:"astray,omitzero"`     // it was open where the history has a gap
	Lost       bool              `json:"lost,omitzero"`       // and is unknown since
	Incomplete bool              `json:"incomplete,omitzero"` // a result has waited outside of the log

	Format      int           `json:"format"`        // of the log when it was prepared
	Gaps        int           `json:"gaps,omitzero"` // in the history when it was prepared
	Refused     events.Reason `json:"refused,omitzero"`
	Resubmitted bool          `json:"resubmitted,omitzero"` // a resubmission may have reached the service
	Method      events.Method `json:"method,omitzero"`      // of the latest reconciliation attempt
	Retried     bool          `json:"retried,omitzero"`     // it has a later attempt

	PollUntil events.Instant `json:"poll_until,omitzero"` // zero if no poll is left
	LastPoll  events.Instant `json:"last_poll,omitzero"`  // or the acceptance
	Polls     int            `json:"polls,omitzero"`
	Polling   bool           `json:"polling,omitzero"` // the running attempt is a poll

	Seen  seen `json:"seen,omitzero"`  // by its run
	Light bool `json:"light,omitzero"` // in the store: see [Audit.lighten]

	fields map[string]any // what policy sees of the payload, once it was read and until a permit is checked

	permitSums permitSums // of Permit; not stored, and made anew when empty

	Refusal  events.AdmissionRefused `json:"refusal,omitzero"` // the last one
	Refusals int                     `json:"refusals,omitzero"`
}

// exposed is what policy sees of the payload.
func (e *life) exposed(c *contract) map[string]any {
	if e.fields == nil {
		e.fields = c.ExposedOf(&e.Prepared)
	}
	return e.fields
}

// resting reports whether nothing happens to an effect any more but what comes late.
func (e *life) resting() bool { return e.Stage == settled || e.Stage == refused && !e.Admitted }

func (e *life) actor() events.Actor { return events.ActorOf(e.Tenant, e.Prepared.Context.Principal) }

// legal names the stages in which an event about an effect may stand, and the
// stage that it leads to.
var legal = map[events.Type]struct {
	from []stage
	to   stage
	once Code // the code if it has happened already
}{
	events.TypePermitted:        {[]stage{prepared}, permitted, DuplicatePermit},
	events.TypeRefused:          {[]stage{prepared, permitted}, refused, ""},
	events.TypeAdmitted:         {[]stage{permitted}, admitted, DuplicateAdmission},
	events.TypeDispatched:       {[]stage{admitted}, dispatched, DuplicateClaim},
	events.TypeUnknown:          {[]stage{dispatched}, unknown, ""},
	events.TypeSettled:          {[]stage{admitted, dispatched, unknown}, settled, DuplicateSettle},
	events.TypeReconcileStarted: {[]stage{unknown, settled}, same, ""},
	events.TypeReconcileEnded:   {[]stage{unknown, settled}, same, ""},
	events.TypeAcknowledged:     {[]stage{unknown}, unknown, ""},
	events.TypeContradicted:     {[]stage{settled}, settled, ""},
	events.TypeAdmissionRefused: {[]stage{permitted}, permitted, ""},
	events.TypeCompleted:        {[]stage{settled}, settled, ""},
	events.TypeSpooled:          {[]stage{unknown, settled}, same, ""},
}

// moves brings an effect to where an event leads it.
func (e *life) moves(t events.Type) {
	if to := legal[t].to; to != same {
		e.Stage = to
	}
}

// happened reports whether the one permit, admission, claim or settle of the
// effect is in the log.
func (e *life) happened(t events.Type) bool {
	switch t {
	case events.TypePermitted:
		return e.Permit != nil
	case events.TypeAdmitted:
		return e.Admitted
	case events.TypeDispatched:
		return e.Claim != nil
	case events.TypeSettled:
		return e.Settled != nil
	}
	return false
}

// effect checks an event about an effect that exists, and moves it on.
func (a *Audit) effect(ev *events.Event, s *sums) {
	e := a.lives.get(string(ev.EffectID))
	if !a.known(ev, e) {
		return
	}
	a.commonFields(ev, e)
	a.transition(ev, e)
	a.result(e, evidenceOf(ev.Data))
	switch d := ev.Data.(type) {
	case events.Permitted:
		a.permitted(ev, e, d)
		e.permitSums = s.permitSums
	case events.Refused:
		a.refused(ev, e, d)
		e.Refused = d.Reason
	case events.Admitted:
		a.admitted(ev, e, d, s)
	case events.Dispatched:
		a.dispatched(ev, e, d)
	case events.Unknown:
		a.lostTrack(e, d)
		e.Incomplete = d.AuditIncomplete
		a.cleanup(d.Evidence)
		a.books.add(e.Tenant, e.Lines, func(c *account, n int64) { c.Unknown += n })
	case events.Settled:
		a.settled(ev, e, d)
	case events.ReconcileStarted:
		a.attemptStarted(ev, e, d)
	case events.ReconcileEnded:
		a.attemptEnded(e, d)
	case events.AdmissionRefused:
		a.admissionRefused(e, d)
	case events.Completed:
		a.completed(ev, e, d)
	case events.Spooled:
		a.since2("a spooled result that decides nothing")
		a.check(ruleTransitions, !e.Incomplete, IllegalTransition, "it is marked already that a result waited outside of the log")
		e.Incomplete = true
	case events.Acknowledged:
		a.check(ruleTransitions, !e.Acked, IllegalTransition, "the risk is accepted already")
		a.overseen(ev, e, "acknowledge")
		e.Acked = true
	case events.Contradicted:
		a.contradicted(e, d)
	default: // not about one effect, or checked by the rule of its transition alone
	}
	if e.moves(ev.Type); e.resting() {
		delete(a.rules.commits, e.ID)
	}
	if r := a.runOf(e); r != nil {
		r.count(e)
		a.runs.used(runKey(e.Tenant, e.Prepared.Context.RunID), r)
	}
	a.lives.used(string(e.ID), e)
	if e.Admitted {
		a.balanced(e)
	}
}

// transition checks that an event may come where the effect stands, and only once.
func (a *Audit) transition(ev *events.Event, e *life) {
	a.check(ruleTransitions, !e.Astray || lostTrack(ev) || a.isInadmissible(e), IllegalTransition, "the effect may have been sent elsewhere, and goes on as if not")
	rule, happened := legal[ev.Type], e.happened(ev.Type)
	if rule.once != "" {
		a.checkLazy(ruleUnique, !happened, rule.once,
			func() string { return fmt.Sprintf("%s for a second time", ev.Type) })
	}
	if !happened || rule.once == "" {
		a.checkLazy(ruleTransitions, slices.Contains(rule.from, e.Stage) || lostTrack(ev), IllegalTransition,
			func() string { return fmt.Sprintf("%s of an effect that is %s", ev.Type, e.Stage) })
	}
}

// known checks that an effect was prepared, and that a result has its intent.
func (a *Audit) known(ev *events.Event, e *life) bool {
	result := ev.Type == events.TypeSettled || ev.Type == events.TypeUnknown || ev.Type == events.TypeDispatched
	if result {
		a.checkLazy(rulePairs, e != nil && (e.Admitted || e.Lost) || lostTrack(ev), ResultNoIntent,
			func() string { return fmt.Sprintf("%s without an admission", ev.Type) })
	}
	return a.check(ruleTransitions, e != nil, IllegalTransition, "the effect is not there: never prepared, or collected")
}

// commonFields holds the envelope of an event against the effect that it is about.
func (a *Audit) commonFields(ev *events.Event, e *life) {
	c, b := &e.Prepared.Context, &e.Prepared.Binding
	a.check(rulePairs, ev.Operation == b.Operation, OperationMismatch, "the event names another operation than the effect's")
	a.check(rulePairs, ev.Tenant == e.Tenant && ev.TaskID == b.TaskID && ev.RunID == c.RunID && ev.CausalID == c.CausalID, EnvelopeMismatch,
		"tenant, task, run or causal id are not the effect's")
	if ev.Type != events.TypeAdmitted {
		a.check(rulePairs, ev.IntentSHA256 == e.Intent, IntentMismatch, "intent_sha256 is not that of the admission")
	}
}

// collected forgets effects, and holds that nothing could still refer to them.
func (a *Audit) collected(d events.Collected) {
	for _, id := range d.Effects {
		e := a.lives.get(string(id))
		if !a.check(ruleCollected, e != nil, IllegalTransition, "what is collected is not there") {
			continue
		}
		a.check(rulePairs, !e.Admitted || e.Stage == settled, IntentNoResult, "an admitted effect is forgotten before it is settled")
		a.check(ruleCollected, e.Stage == settled || e.Stage == refused, IllegalTransition, "an effect is forgotten that is not over")
		horizon := e.Prepared.Binding.ExpiresAt
		if t := a.books[taskKey{e.Tenant, e.Prepared.Binding.TaskID}]; t != nil {
			horizon = max(horizon, t.Expires)
		}
		if e.Claim != nil {
			horizon = max(horizon, e.Claim.IdempotencyUntil, e.Claimed.Add(time.Duration(e.Claim.DeadlineMS)*time.Millisecond))
		}
		a.check(ruleCollected, horizon < a.now && d.Horizon <= a.now, CollectedEarly, "binding, task or service window have not passed")
		if e.PollUntil != 0 {
			a.check(ruleCollected, !e.accepted(), CollectedEarly, "an accepted job is forgotten while it is polled")
		}
		if r := a.runOf(e); r != nil && e.Incomplete && a.head.Format < 2 {
			r.Marked-- // the first format keeps no more of it than its outcome
		}
		a.lives.drop(string(id))
	}
}

// lapsed says what has ended an effect before its claim, without policy, or "".
func (a *Audit) lapsed(e *life) events.Reason {
	b := &e.Prepared.Binding
	expires := b.ExpiresAt
	if e.Permit != nil {
		expires = e.Permit.ExpiresAt
	}
	if a.now >= expires {
		return events.ReasonExpired
	}
	return a.closed(e)
}

// closed is what has ended the authority of an effect whatever time it has itself.
func (a *Audit) closed(e *life) events.Reason {
	b := &e.Prepared.Binding
	_, tasks := a.books.chain(e.Tenant, b.TaskID)
	held := false
	if len(tasks) > 0 {
		_, held = tasks[0].Holders[e.actor()]
	}
	c := a.rules.bound(b)
	r := a.runOf(e)
	switch {
	case !held:
		return events.ReasonTaskClosed
	case alive(tasks, a.now) != "":
		return alive(tasks, a.now)
	case c != nil && c.retired:
		return events.ReasonOperationRetired
	case r != nil && r.Cancelled:
		return events.ReasonRunCancelled
	}
	return ""
}

// disowned reports whether who approved an effect is no approver any more. After its claim that
// does not count: it was sent by then.
func (a *Audit) disowned(e *life) bool {
	if a.rules.format < 2 || e.Permit == nil || e.Claim != nil || e.Permit.Authorization.Kind != events.AuthorizationApproval {
		return false
	}
	u, known := a.rules.users[e.Permit.Authorization.Approver]
	return !known || u.Role != events.RoleApprover || u.Expired(a.now) || !a.rules.signedBy(u, e.Permit)
}

// denied reports whether the logged policy does not allow an effect any more, or its user
// is gone.
func (a *Audit) denied(e *life) bool {
	if !a.owned(e) || a.rules.users[e.actor()].Expired(a.now) || a.disowned(e) {
		return true
	}
	if a.rules.mayCommit(e) {
		return false
	}
	byApproval := e.Permit == nil || e.Permit.Authorization.Kind == events.AuthorizationApproval
	return !(byApproval && a.rules.allows("request_approval", e.actor(), e))
}
