package attention

import (
	"cmp"
	"context"
	"net/http"
	"slices"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/projector"
)

// A Send is an effect whose send has a result that says something about its service.
type Send struct {
	*aggregate.Effect
	// HasFailed is set if the send became unknown or retryable, so that it counts toward a hold.
	HasFailed   bool
	IsThrottled bool
}

// RecentSends returns a sample of an operation's sends in a tenant, in the order of their claims. It
// has the unknown ones, and those of [projector.Projection.SettledSends].
func RecentSends(ctx context.Context, p *projector.Projection, s *aggregate.State, t events.Tenant, name events.OperationName, perResource int) ([]Send, error) {
	effects, err := p.SettledSends(ctx, t, name, perResource)
	if err != nil {
		return nil, err
	}
	for _, e := range findUnknown(s, scope{t, name}) {
		if e.Claim != nil {
			effects = append(effects, e)
		}
	}
	var all []Send
	for _, e := range effects {
		if x, isResult := classifySend(e); isResult {
			all = append(all, x)
		}
	}
	slices.SortFunc(all, func(a, b Send) int {
		return cmp.Or(cmp.Compare(a.Claim.Position.Seq, b.Claim.Position.Seq), cmp.Compare(a.Claim.Position.Index, b.Claim.Position.Index))
	})
	return all, nil
}

// nodeFaults end a send without information about the service.
var nodeFaults = []events.Reason{events.ReasonDispatcherLost, events.ReasonShutdown, events.ReasonHistoryMissing}

func classifySend(e *aggregate.Effect) (_ Send, isResult bool) {
	if u := e.Unknown; u != nil {
		isThrottled := u.Evidence != nil && u.Evidence.Status == http.StatusTooManyRequests
		return Send{Effect: e, HasFailed: true, IsThrottled: isThrottled}, !slices.Contains(nodeFaults, u.Reason)
	}
	d := e.Settled
	result := aggregate.Result{Retry: d.Retry, RetryAfterMS: d.RetryAfterMS, Evidence: d.Evidence}
	return Send{Effect: e, HasFailed: d.Retry || d.Reason == events.ReasonNotSent, IsThrottled: result.IsThrottled()}, true
}

// findRecentSends returns the sends that the reader may see. It returns none if they cannot be read,
// because an item is valid without them.
func (b *builder) findRecentSends(ctx context.Context, of scope) []Send {
	all, _ := RecentSends(ctx, b.Projection, b.state, of.tenant, of.operation, 1)
	return slices.DeleteFunc(all, func(x Send) bool { return !b.maySee(x.Effect) })
}

// maySee reports whether the reader may see an effect. It evaluates the policy for each effect only
// if the answer depends on the request.
func (b *builder) maySee(e *aggregate.Effect) bool {
	if b.caller == nil {
		return true
	}
	key := versionKey{e.Operation(), e.Prepared.Binding.OperationVersion}
	coverage, isKnown := b.coverage[key]
	if !isKnown {
		user, _ := b.state.User(b.caller.Actor())
		coverage = b.state.Observable(user, key.operation, key.version, "")
		b.coverage[key] = coverage
	}
	return coverage == policy.CoversAll || b.state.MaySee(*b.caller, e)
}

type versionKey struct {
	operation events.OperationName
	version   int64
}

// latestFailures returns the sends after the last one that did not fail.
func latestFailures(sends []Send) []Send {
	i := len(sends)
	for i > 0 && sends[i-1].HasFailed {
		i--
	}
	return sends[i:]
}

// distinct returns the different keys of some sends.
func distinct[K comparable](sends []Send, key func(Send) K) map[K]bool {
	keys := map[K]bool{}
	for _, x := range sends {
		keys[key(x)] = true
	}
	return keys
}

func (x Send) couldNotConnect() bool {
	return x.Unknown == nil && x.Settled.Reason == events.ReasonNotSent
}

func (x Send) run() events.RunID { return x.Prepared.Context.RunID }

func (x Send) resource() string { return x.Prepared.Binding.Resource }

func where(sends []Send, keep func(Send) bool) []Send {
	return slices.DeleteFunc(slices.Clone(sends), func(x Send) bool { return !keep(x) })
}
