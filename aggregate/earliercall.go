package aggregate

import (
	"cmp"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

const (
	// maxEarlierCalls and earlierCallWindow limit the earlier calls that an approver sees.
	maxEarlierCalls   = 3
	earlierCallWindow = 24 * time.Hour
)

// earlierCalls returns the recent tool calls that the pending effect e repeats, or may be meant to
// correct.
func (s *State) earlierCalls(c Caller, e *Effect, at events.Instant) (calls []wire.EarlierCall) {
	var found []*Effect
	contract := s.contract(&e.Prepared.Binding).Contract
	if contract.Guarded {
		found = s.repeatedCalls(e, at)
	} else if contract.Kind == operation.KindMCP {
		found = s.correctedCalls(e)
	}
	for _, x := range found[:min(len(found), maxEarlierCalls)] {
		call := wire.EarlierCall{EffectID: x.ID, Operation: x.Operation(), At: cmp.Or(x.stateEnteredAt(), x.UpdatedAt)}
		if contract.Guarded {
			call.State = x.State
		} else if s.MaySee(c, x) {
			call.Exposed = exposedFields(s.policyContext(x, s.contract(&x.Prepared.Binding).Contract))
		}
		calls = append(calls, call)
	}
	return calls
}

// repeatedCalls returns the guarded calls with e's tool and arguments that are open, or that were open
// or had a lost result when e was requested, and have been performed. The most advanced come first.
func (s *State) repeatedCalls(e *Effect, at events.Instant) (found []*Effect) {
	if x := s.lostCall(e); x != nil && x.Settled != nil && !slices.Contains(e.SameCalls, x.ID) {
		found = append(found, x)
	} else if x != nil && x.State == wire.StateUnknown && e.CreatedAt.Sub(x.Unknown.Since) >= earlierCallWindow {
		found = append(found, x)
	}
	for _, id := range e.SameCalls {
		if x := s.Effect(id); x != nil && x.Settled != nil && x.finalOutcome() != events.OutcomeNoEffect {
			found = append(found, x)
		}
	}
	for _, id := range s.openSameCalls(e, e.CreatedAt) {
		x := s.Effect(id)
		isLaterRequest := x.State == wire.StatePrepared && !slices.Contains(e.SameCalls, id)
		if !isLaterRequest && !s.HasLapsed(x, at) {
			found = append(found, x)
		}
	}
	return found
}

// correctedCalls returns the recent tool errors that concern e: those of its own operation first,
// and then the newest. A corrected call may use another tool of the same run.
func (s *State) correctedCalls(e *Effect) []*Effect {
	var own, others []*Effect
	s.Longest(wire.StateUnknown, func(x *Effect, since events.Instant) bool {
		isRelated := x.Operation() == e.Operation() || x.Prepared.Context.RunID == e.Prepared.Context.RunID
		isRecentError := e.CreatedAt.Sub(since) < earlierCallWindow && s.allowsCorrectedCall(x)
		switch {
		case !isRelated || !isRecentError || x.Actor() != e.Actor() || !s.mayCorrect(e, x):
		case x.Operation() == e.Operation():
			own = append(own, x)
		default:
			others = append(others, x)
		}
		return true
	})
	found := slices.Concat(others, own)
	slices.Reverse(found)
	return found
}

// mayCorrect reports whether the call e may be meant to correct the call x. A call of the same tool
// counts, unless both its targets and its other arguments differ.
func (s *State) mayCorrect(e, x *Effect) bool {
	targets, rest := s.splitTargets(e)
	earlierTargets, earlierRest := s.splitTargets(x)
	if slices.ContainsFunc(targets, func(t string) bool { return slices.Contains(earlierTargets, t) }) {
		return true
	}
	if x.Operation() != e.Operation() {
		return false
	}
	return len(targets) == 0 || len(earlierTargets) == 0 || reflect.DeepEqual(rest, earlierRest)
}

// targetName matches the names of the arguments that usually identify the object of a call.
var targetName = regexp.MustCompile(`(?i:path|file|filename|url|uri)$|(^|_)id$|[a-z]I[dD]$|^(source|destination|to)$`)

// splitTargets returns the values of a call's target arguments as JSON, and its other arguments.
func (s *State) splitTargets(e *Effect) (targets []string, rest map[string]any) {
	rest = map[string]any{}
	for name, value := range s.contract(&e.Prepared.Binding).Contract.ExposedOf(e.Prepared) {
		if targetName.MatchString(name) {
			targets = append(targets, string(events.CanonicalOf(value)))
		} else {
			rest[name] = value
		}
	}
	return targets, rest
}

// describeEarlierCalls returns one reason for each earlier call of a pending effect.
func describeEarlierCalls(p *wire.Pending) string {
	reasons := make([]string, len(p.Earlier))
	for i, x := range p.Earlier {
		which := "of " + string(x.Operation)
		if p.Guarded {
			which = "with the same tool and arguments"
		}
		reasons[i] = "an earlier call " + which + " (effect " + string(x.EffectID) + ") " + x.Describe()
	}
	return strings.Join(reasons, "; ")
}
