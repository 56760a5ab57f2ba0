package aggregate

import (
	"bytes"
	"cmp"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file has the rules for the calls of guarded and wrapped tools: which earlier calls an
// approver sees, when a repeated call needs a person, and how a tool's error counts.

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
// counts, unless both its targets and its other arguments differ. A call of another tool counts if it
// has the same target, or if a protected payload may hide that.
func (s *State) mayCorrect(e, x *Effect) bool {
	targets, rest := s.splitTargets(e)
	earlierTargets, earlierRest := s.splitTargets(x)
	if slices.ContainsFunc(targets, func(t string) bool { return slices.Contains(earlierTargets, t) }) {
		return true
	}
	if x.Operation() != e.Operation() {
		return len(targets) == 0 && e.Prepared.PayloadRef != "" || len(earlierTargets) == 0 && x.Prepared.PayloadRef != ""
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

// argumentsMember begins the digest of the arguments in the payload of a guarded call.
const argumentsMember = `"arguments_sha256":"`

// openSameCalls returns up to maxEarlierCalls other open effects that have the tool and arguments of
// the guarded call e, and entered their state no earlier than a day before `at`. The most advanced
// come first. It returns nil if e is not a guarded call.
func (s *State) openSameCalls(e *Effect, at events.Instant) []events.EffectID {
	if !s.isGuarded(e) {
		return nil
	}
	member := sync.OnceValue(func() []byte {
		call := guardedCallOf(e) // an empty digest matches no guard's call
		// The payload is canonical, and a quote inside its arguments is escaped.
		return []byte(argumentsMember + call.ArgumentsSHA256 + `"`)
	})
	return s.openCalls(e, at, func(x *Effect) bool { return bytes.Contains(loggedFields(x), member()) })
}

// openCalls is like [State.openSameCalls], but isSame compares the arguments.
func (s *State) openCalls(e *Effect, at events.Instant, isSame func(*Effect) bool) (found []events.EffectID) {
	for _, state := range slices.Backward(wire.States()) {
		s.longestInMemory(state, 0, func(x *Effect, since events.Instant) bool {
			if len(found) == maxEarlierCalls {
				return false
			}
			if callsSameTool(x, e) && at.Sub(since) < earlierCallWindow && isSame(x) {
				found = append(found, x.ID)
			}
			return true
		})
	}
	return found
}

// lostCall returns the same call whose result, according to e's guard, did not reach the client.
func (s *State) lostCall(e *Effect) *Effect {
	if x := s.markedCall(e); x != nil && guardedCallOf(x).ArgumentsSHA256 == guardedCallOf(e).ArgumentsSHA256 {
		return x
	}
	return nil
}

// markedCall is like [State.lostCall], but does not compare the arguments.
func (s *State) markedCall(e *Effect) *Effect {
	_, id, isRepeat := strings.Cut(guardedCallOf(e).Session, " repeats ")
	if !isRepeat {
		return nil
	}
	if x := s.Effect(events.EffectID(id)); x != nil && callsSameTool(x, e) {
		return x
	}
	return nil
}

func callsSameTool(x, e *Effect) bool {
	return x.ID != e.ID && x.Prepared.Binding.Resource == e.Prepared.Binding.Resource && x.Actor() == e.Actor()
}

func guardedCallOf(e *Effect) (call wire.GuardedCall) {
	_ = json.Unmarshal(loggedFields(e), &call) // another payload leaves the members empty
	return call
}

// loggedFields returns e's payload or, if that is protected, its exposed fields.
func loggedFields(e *Effect) events.Raw {
	if e.Prepared.PayloadRef != "" {
		return e.Prepared.Exposed
	}
	return e.Prepared.Payload
}

// toolOf returns "SERVER/TOOL" if e is the call of a guarded or wrapped tool, and otherwise "".
func (s *State) toolOf(e *Effect) (name string, isGuarded bool) {
	switch op := s.contract(&e.Prepared.Binding); {
	case op == nil:
	case op.Contract.Guarded:
		return e.Prepared.Binding.Resource, true
	case op.Contract.Wrapped != nil && op.Contract.MCP != nil:
		return op.Contract.Wrapped.Server + "/" + op.Contract.MCP.Tool, false
	}
	return "", false
}

// isGuarded reports whether e is a tool call of `effectd guard`.
func (s *State) isGuarded(e *Effect) bool {
	op := s.contract(&e.Prepared.Binding)
	return op != nil && op.Contract.Guarded
}

// checkUnreviewedCall refuses to let the policy permit a guarded call while the same call is open under
// another step. The guard then asks a person. Only the writer can decide this for two guards at once.
//
// An open call of the same tool counts as the same if a protected payload hides one of the two digests, or
// if the key of its digest may be missing.
func (tx *draft) checkUnreviewedCall(e *Effect, sealing Sealing) *wire.Error {
	if !tx.s.isGuarded(e) {
		return nil
	}
	if earlier := tx.s.openSameCalls(e, tx.in.At); len(earlier) > 0 {
		return wire.NewError(wire.DuplicateEffect, "the same call is waiting, running or unknown as the effect "+string(earlier[0])+", so this one needs approval")
	}
	hidesDigest := func(x *Effect) bool {
		return x.Prepared.PayloadRef != "" && CallDigestIn(x.Prepared.Exposed) == "" && tx.s.isGuarded(x)
	}
	isBlind := hidesDigest(e) || sealing.lacksKey(tx.s.head.Keys)
	if earlier := tx.s.openCalls(e, tx.in.At, func(x *Effect) bool { return isBlind || hidesDigest(x) }); len(earlier) > 0 {
		return wire.NewError(wire.DuplicateEffect, "the arguments cannot be compared with those of the open effect "+string(earlier[0])+", so this call needs approval")
	}
	return nil
}

const (
	maxShortArgumentRunes = 200
	maxShortArguments     = 32
)

// secretName matches the path of an argument that probably holds a credential.
var secretName = regexp.MustCompile(`(?i)passw|pwd($|/)|passphrase|secret|credential|authorization|cookie|token($|/)|(api|access|private)[-_]?key`)

// secretValue matches a URL with a password, or the value of an Authorization header.
var secretValue = regexp.MustCompile(`(?i)://[^/@\s]*:[^/@\s]+@|\bbearer \S{12}`)

// ListedView is like [State.View], and adds the directory and the short arguments of a guarded call,
// if its contract exposes them. Other views lack them, because feeds carry those to other systems.
func (s *State) ListedView(e *Effect, at events.Instant) *wire.Effect {
	v := s.View(e, at)
	if v.Guarded {
		exposed := s.contract(&e.Prepared.Binding).Contract.ExposedOf(e.Prepared)
		arguments, _ := exposed["arguments"].(string)
		v.Directory, _ = exposed["directory"].(string)
		v.ShortArguments = shortArguments(arguments)
	}
	return v
}

// shortArguments lists the one-line values in a JSON object. Names and paths come before prose, so that
// they survive truncation.
func shortArguments(object string) string {
	var names, prose []string
	d := jsontext.NewDecoder(strings.NewReader(object), jsontext.AllowInvalidUTF8(true))
	for len(names)+len(prose) < maxShortArguments {
		token, err := d.ReadToken()
		if err != nil {
			break
		}
		container, count := d.StackIndex(d.StackDepth())
		isKey := container == '{' && count%2 == 1
		if isKey || strings.ContainsRune("{}[]n", rune(token.Kind())) {
			continue
		}
		value, path := token.String(), d.StackPointer()
		label := strings.Join(slices.Collect(path.Tokens()), ".")
		switch {
		case !isShortText(label), !isShortText(value):
		case secretName.MatchString(string(path)), secretValue.MatchString(value):
			prose = append(prose, label+" (hidden)")
		case strings.Contains(value, " "):
			prose = append(prose, label+" "+value)
		default:
			names = append(names, label+" "+value)
		}
	}
	return strings.Join(append(names, prose...), ", ")
}

func isShortText(text string) bool {
	return text != "" && utf8.RuneCountInString(text) <= maxShortArgumentRunes && !strings.Contains(text, "\n")
}

// allowsCorrectedCall reports whether e is unknown only because its MCP tool returned an error, and
// its producer may look at what happened and request a corrected call. That is safe only if a
// person stands between the two calls, and neither money nor a business key is at stake.
func (s *State) allowsCorrectedCall(e *Effect) bool {
	if e.State != wire.StateUnknown || e.Permit == nil || e.wasResubmitted() {
		return false
	}
	op := s.contract(&e.Prepared.Binding)
	if op == nil || len(op.Contract.Units) > 0 || s.unique(e) != nil || e.BusinessKey() != "" {
		return false
	}
	u := e.Unknown
	if !u.isErrorResponse() {
		return false
	}
	if op.Contract.Guarded { // the guard asks a person before it repeats the call, even an allowed one
		return true
	}
	// A JSON-RPC error has the same reason and status, but no rule is applied to it.
	return op.Contract.Kind == operation.KindMCP && e.Permit.Authorization.Kind == events.AuthorizationApproval &&
		strings.HasPrefix(u.Evidence.Detail, operation.Verdict{}.NoMatch())
}

// IsGuardedToolError reports whether e is unknown only because a guarded tool returned an error.
// That is an everyday event which the agent handles, so it raises no alarm.
func (s *State) IsGuardedToolError(e *Effect) bool {
	return s.allowsCorrectedCall(e) && s.isGuarded(e)
}

// countToolError makes a guarded tool's error count toward limits only in the window of its claim. Such a
// call has ended, and is rarely settled. The caller must own the record e.
func (s *State) countToolError(e *Effect) {
	if s.isHeldToolError(e) {
		old := *e
		e.CountsAsSent = true
		s.countUsage(&old, e, events.Amounts{UnitEffects: 1}, nil)
	}
}

func (s *State) isHeldToolError(e *Effect) bool {
	if e.State != wire.StateUnknown || e.CountsAsSent || s.Format() < formatWithHeldToolErrors {
		return false
	}
	return e.Unknown.isErrorResponse() && len(e.Prepared.Binding.MaxCost) == 0 && s.isGuarded(e)
}

// countEarlierToolErrors applies [State.countToolError] at the upgrade to log format 6.
func (s *State) countEarlierToolErrors() {
	s.Longest(wire.StateUnknown, func(e *Effect, _ events.Instant) bool {
		if s.isHeldToolError(e) {
			s.markEffect(e.ID, s.countToolError)
		}
		return true
	})
}

func (u *Unknown) isErrorResponse() bool {
	return u != nil && u.Reason == events.ReasonUnclassified && u.Evidence != nil && u.Evidence.Status == 1
}
