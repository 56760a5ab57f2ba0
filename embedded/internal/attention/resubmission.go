package attention

import (
	"cmp"
	"slices"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/wire"
)

// This file finds until when unknown effects can be resubmitted. The verdicts of a group's samples cannot
// tell that, because they miss the other effects, and offer no resubmission while a query is running.

// A Resubmission is the offer to resubmit the unknown effects of one operation in one tenant.
type Resubmission struct {
	Tenant    events.Tenant
	Operation events.OperationName
	// Deadline is the earliest time at which one of the effects can no longer be resubmitted.
	Deadline    events.Instant
	IsKeyExpiry bool // the idempotency key sets the deadline, rather than a task or a user
	// HalfTime is the earliest time at which an effect has half of its time left, and UnknownSince is when
	// that effect became unknown.
	HalfTime, UnknownSince events.Instant
	// Condition is the start of a sentence that tells what the command needs first, or "".
	Condition string
	Command   hint.Command

	selectsAll bool             // the command has --all, and does not name the first effect
	count      int64            // an upper bound on the number of effects
	pause      *wire.PauseScope // the pause that must be lifted first
}

// A candidate is an unknown effect whose time for a resubmission has not run out.
type candidate struct {
	*aggregate.Effect
	deadline    events.Instant
	isKeyExpiry bool
}

func (c candidate) endTime() events.Instant { return c.deadline }

func (c candidate) halfTime() events.Instant { return c.Claim.At.Add(c.deadline.Sub(c.Claim.At) / 2) }

// A resubmissionSearch is one call of [FindResubmissions].
type resubmissionSearch struct {
	state      *aggregate.State
	now        events.Instant
	reader     *aggregate.Caller
	credential func(events.EffectID) events.Digest
	isExcluded map[claimKind]bool
}

// A claimKind groups the effects that share a contract and the secrets with which they were sent.
type claimKind struct{ contract, credential events.Digest }

// FindResubmissions returns the offers that an operator or auditor may see, or all of them if the reader is nil.
// They are sorted by tenant and operation. `credential` is as in [Sources].
func FindResubmissions(s *aggregate.State, now events.Instant, reader *aggregate.Caller,
	credential func(events.EffectID) events.Digest) (all []Resubmission) {
	if !slices.ContainsFunc(s.Operations(), func(o *aggregate.Operation) bool {
		return o.Contract.Reconcile != nil && o.Contract.Reconcile.ResubmitSameKey
	}) {
		return nil
	}
	x := resubmissionSearch{state: s, now: now, reader: reader, credential: credential, isExcluded: map[claimKind]bool{}}
	candidates, hasAccepted := map[scope][]candidate{}, map[scope]bool{}
	s.Longest(wire.StateUnknown, func(e *aggregate.Effect, _ events.Instant) bool {
		if reader != nil && reader.Tenant != e.Tenant {
			return true
		}
		deadline, isKeyExpiry := s.ResubmissionDeadline(e, now)
		switch of := (scope{e.Tenant, e.Operation()}); {
		case deadline == 0 || x.excludes(e):
		case e.Acknowledged != nil || e.Dismissed != nil || s.IsGuardedToolError(e):
			hasAccepted[of] = true
		default:
			candidates[of] = append(candidates[of], candidate{e, deadline, isKeyExpiry})
		}
		return true
	})
	for of, own := range candidates {
		if r, isPossible := x.offer(of, own); isPossible {
			if len(own) > 1 && !hasAccepted[of] { // --all could perform an action that nobody is waiting for
				r.Command, r.selectsAll = reconcileAll(of.operation, events.MethodResubmitSameKey), true
			}
			all = append(all, r)
		}
	}
	slices.SortFunc(all, func(a, b Resubmission) int {
		return cmp.Or(cmp.Compare(a.Tenant, b.Tenant), cmp.Compare(a.Operation, b.Operation))
	})
	return all
}

// excludes reports whether e's secrets have changed, or the reader may see no effect of its version.
func (x resubmissionSearch) excludes(e *aggregate.Effect) bool {
	b := &e.Prepared.Binding
	kind := claimKind{b.OperationDigest, e.Claim.CredentialSHA256}
	isExcluded, isKnown := x.isExcluded[kind]
	if isKnown {
		return isExcluded
	}
	if x.reader != nil {
		user, _ := x.state.User(x.reader.Actor())
		isExcluded = x.state.Observable(user, b.Operation, b.OperationVersion, "") == policy.CoversNone
	}
	if !isExcluded && x.credential != nil {
		isExcluded = cmp.Or(x.credential(e.ID), kind.credential) != kind.credential
	}
	x.isExcluded[kind] = isExcluded
	return isExcluded
}

// offer prefers the effects that the policy permits an operator to resubmit. If it permits none, the offer
// tells what the policy lacks.
func (x resubmissionSearch) offer(of scope, all []candidate) (r Resubmission, isPossible bool) {
	var operators []aggregate.Caller
	for _, u := range x.state.Users() {
		if u.Tenant == of.tenant && u.Role == events.RoleOperator {
			operators = append(operators, aggregate.Caller{Tenant: u.Tenant, Principal: u.Principal})
		}
	}
	for _, by := range [][]aggregate.Caller{operators, nil} {
		counts := func(c candidate) bool {
			if x.reader != nil && !x.state.MaySee(*x.reader, c.Effect) {
				return false
			}
			after, isAuthorized := x.state.ResubmissionPrerequisites(c.Effect, by, x.now)
			return isAuthorized && (by == nil || !slices.Contains(after, wire.AfterPolicy))
		}
		first, bound := findEarliest(all, candidate.endTime, counts)
		if first.Effect == nil {
			continue
		}
		r = Resubmission{Tenant: of.tenant, Operation: of.operation, Deadline: bound.deadline, IsKeyExpiry: bound.isKeyExpiry,
			Command: command(resubmit, first.ID), count: int64(len(all))}
		x.addCondition(&r, first.Effect, operators)
		if _, half := findEarliest(all, candidate.halfTime, counts); half.Effect != nil {
			bound = half
		}
		r.HalfTime, r.UnknownSince = bound.halfTime(), bound.Unknown.Since
		return r, true
	}
	return r, false
}

// maxChecks limits each of the two passes of [findEarliest], because a check evaluates the policy.
const maxChecks = 128

// findEarliest returns the earliest candidate that counts, as both results, or zero values. If the first
// maxChecks do not count, it checks only a sample of the rest. `bound` is then the first of that rest, so its
// time can be too early, but never too late.
func findEarliest(all []candidate, timeOf func(candidate) events.Instant, counts func(candidate) bool) (found, bound candidate) {
	slices.SortFunc(all, func(a, b candidate) int {
		if order := cmp.Compare(timeOf(a), timeOf(b)); order != 0 {
			return order
		}
		return cmp.Compare(a.ID, b.ID)
	})
	checked := min(len(all), maxChecks)
	if i := slices.IndexFunc(all[:checked], counts); i >= 0 {
		return all[i], all[i]
	}
	rest := all[checked:]
	for i := len(rest) - 1; i >= 0; i -= 1 + len(rest)/maxChecks {
		if counts(rest[i]) {
			return rest[i], rest[0]
		}
	}
	return found, bound
}

const resubmitActions = `Action::"reconcile" and Action::"resubmit"`

// addCondition tells what the reader needs before it can resubmit e.
func (x resubmissionSearch) addCondition(r *Resubmission, e *aggregate.Effect, operators []aggregate.Caller) {
	isDenied := func(by ...aggregate.Caller) bool {
		after, _ := x.state.ResubmissionPrerequisites(e, by, x.now)
		return slices.Contains(after, wire.AfterPolicy)
	}
	if pause := x.state.PauseOf(e); pause != nil {
		r.pause, r.Condition = &pause.PauseScope, "once the pause is lifted, "
	}
	switch {
	case isDenied(operators...):
		r.Condition += "once the policy permits " + resubmitActions + " to an operator, "
	case x.reader != nil && slices.Contains(operators, *x.reader) && isDenied(*x.reader):
		r.Condition += "as another operator, to whom the policy permits " + resubmitActions + ", "
	}
}

var resubmit = wire.Remedy{Who: events.RoleOperator, Verb: wire.EffectReconcile, Method: events.MethodResubmitSameKey}

// findResubmission returns the offer for a group, or nil. It searches once for the whole report.
func (b *builder) findResubmission(of scope) *Resubmission {
	if !b.hasSearched {
		b.resubmissions, b.hasSearched = FindResubmissions(b.state, b.Now, b.caller, b.Credential), true
	}
	i := slices.IndexFunc(b.resubmissions, func(r Resubmission) bool { return scope{r.Tenant, r.Operation} == of })
	if i < 0 {
		return nil
	}
	return &b.resubmissions[i]
}

// addResubmission replaces the resubmission that the samples recommend with the operation's offer. If they
// recommend none, the offer precedes the settlement.
func (b *builder) addResubmission(a groupAdvice, choices []choice) []choice {
	if a.group.Cause != wire.AttentionUnknown {
		return choices
	}
	recommendation := a.command(sample{}, resubmit)
	isReplaced := func(c choice) bool { return c.Command == recommendation }
	at := slices.IndexFunc(choices, func(c choice) bool { return isReplaced(c) || c.Verb == wire.EffectSettle })
	choices = slices.DeleteFunc(choices, isReplaced)
	r := a.resubmission()
	if r == nil {
		return choices
	}
	if at < 0 {
		at = len(choices)
	}
	text := r.Condition + inflect(a.group.Count, words.RemedyPurpose(resubmit))
	if r.count < a.group.Count {
		text = "for some, " + text
	}
	if r.count > 1 {
		text += ", the first"
	}
	text += " before " + formatTime(b.state.Head().Clock.WallTime(r.Deadline))
	offer := []choice{suggestVerb(wire.EffectReconcile, text, r.Command)}
	if r.pause != nil {
		offer = append(offer, suggest(toLiftPause, words.SuggestRemedy(wire.Remedy{Verb: wire.LedgerResume, Pause: r.pause}, "")))
	}
	return slices.Insert(choices, at, offer...)
}
