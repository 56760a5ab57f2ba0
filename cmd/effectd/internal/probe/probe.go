package probe

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events/base/wait"
)

// A Verdict is the result of testing one guarantee.
type Verdict string

// Possible verdicts.
const (
	Holds        Verdict = "holds"
	DoesNotHold  Verdict = "does not hold"
	CannotBeTold Verdict = "cannot be told"
)

// A Result is the verdict on one guarantee that the operation file declares.
type Result struct {
	Promise string  `json:"promise"`
	Verdict Verdict `json:"verdict"`
	// Detail gives the evidence for the verdict, or explains why the test was inconclusive.
	Detail string `json:"detail"`
}

// A Report has one result for each guarantee that the operation file declares.
type Report struct {
	Operation string   `json:"operation"`
	Promises  []Result `json:"promises"`
	// Sends is the number of requests that may have had an effect. Queries are not counted.
	Sends int `json:"sends"`
}

// IsBroken reports whether the service violates any guarantee.
func (r Report) IsBroken() bool {
	return slices.ContainsFunc(r.Promises, func(p Result) bool { return p.Verdict == DoesNotHold })
}

// IsInconclusive reports whether the file declares guarantees and none of them could be tested.
func (r Report) IsInconclusive() bool {
	return len(r.Promises) > 0 && !slices.ContainsFunc(r.Promises, func(p Result) bool { return p.Verdict != CannotBeTold })
}

// MaxSends is the largest number of requests, other than queries, that [Run] sends.
const MaxSends = 6 + concurrentSends

// Options configure [Run].
type Options struct {
	Contract *operation.Contract
	// Input is the effect to test. If it includes a precondition, that precondition must match the
	// current state of the service.
	Input operation.Input
	// Other is an effect with a different payload. If Other is nil, the probe does not test reusing
	// an idempotency key with a different payload.
	Other *operation.Input
	// Wait is how long the probe polls for an effect before giving up. This limit applies even if
	// the contract's settling window is longer.
	Wait time.Duration
	// Do sends one request. It is called concurrently.
	Do func(context.Context, operation.Call) (operation.Response, error)
}

// A prober holds the state of one call to [Run].
type prober struct {
	Options
	ctx   context.Context
	sends int
	found bool // whether the contract's query has found the effect created by the first request

	// Each of these functions sends its request on the first call, and returns the cached attempt
	// on later calls.
	first   func() attempt // sends Input with a new key
	control func() attempt // sends Input again after the first attempt, with a different new key
}

// A check tests one guarantee.
type check struct {
	promise  string
	declared bool
	run      func(*prober) (Verdict, string)
}

// listChecks returns the checks in the order in which they must run. The check for stale
// preconditions runs first, because any successful request modifies the target. The query checks
// run before any request is repeated, which ensures that the query has only one record to find,
// even if the service ignores idempotency keys.
func listChecks(c *operation.Contract) []check {
	key := cmp.Or(c.Idempotency, &operation.Idempotency{})
	hasQuery := c.Reconcile != nil && c.Reconcile.Query
	// An `idempotency` section that specifies only a header or a key format does not declare any
	// guarantee.
	promisesKey := key.Scope != "" || key.Retention > 0 || key.Concurrent || key.MismatchHarmless()
	return []check{
		{"precondition", c.Precondition != nil, (*prober).checkStalePrecondition},
		{"query_finds_effect", hasQuery, (*prober).checkQueryFindsEffect},
		{"query_ignores_others", hasQuery, (*prober).checkQueryIgnoresOtherEffects},
		{"same_key", promisesKey, (*prober).checkSameKey},
		{"concurrent_key", key.Concurrent, (*prober).checkConcurrentKey},
		{"key_mismatch", key.MismatchHarmless(), (*prober).checkKeyMismatch},
		{"key_retention", key.Retention > 0, func(*prober) (Verdict, string) {
			return CannotBeTold, fmt.Sprintf("not tested, because the probe would have to wait for the idempotency key's "+
				"retention period (%s) to end", key.Retention)
		}},
	}
}

// Run tests every guarantee of the contract by sending real requests. It validates the options
// before sending anything. After that, it returns an error only if ctx is canceled.
func Run(ctx context.Context, o Options) (Report, error) {
	if err := o.validate(); err != nil {
		return Report{}, err
	}
	p := &prober{Options: o, ctx: ctx}
	sendNew := func() attempt { return p.send(WithNewKey(p.Input)) }
	p.first, p.control = sync.OnceValue(sendNew), sync.OnceValue(sendNew)
	report := Report{Operation: string(o.Contract.Name), Promises: []Result{}}
	for _, c := range listChecks(o.Contract) {
		if c.declared {
			verdict, detail := c.run(p)
			report.Promises = append(report.Promises, Result{c.promise, verdict, detail})
		}
	}
	report.Sends = p.sends
	return report, ctx.Err()
}

func (o Options) validate() error {
	if o.Input.Precondition != nil {
		if err := o.Contract.CheckPrecondition(o.Input.Precondition); err != nil {
			return fmt.Errorf("--precondition: %w", err)
		}
	}
	if o.Other == nil {
		return nil
	}
	// To make the two requests comparable, render both with the same idempotency key and a sample
	// precondition, even if the caller did not provide a precondition.
	bodyAndURL := func(in, like operation.Input) (string, error) {
		in.EffectID, in.IdempotencyKey = like.EffectID, like.IdempotencyKey
		in.Precondition = o.Contract.SamplePrecondition("x")
		r, err := Render(o.Contract, in)
		return r.URL + "\n" + r.Body, err
	}
	like := WithNewKey(o.Input)
	first, firstErr := bodyAndURL(o.Input, like)
	other, otherErr := bodyAndURL(*o.Other, like)
	if firstErr == nil && otherErr == nil && first == other {
		return errors.New("--other-payload produces the same URL and body as --payload, so it cannot be used to test a payload mismatch")
	}
	return nil
}

// send sends one request, first waiting as long as the contract's rate limit requires.
func (p *prober) send(in operation.Input) attempt {
	if err := p.Contract.CheckPrecondition(in.Precondition); errors.Is(err, operation.ErrNoPrecondition) {
		return attempt{err: errors.New("this test requires --precondition")}
	}
	p.waitForRateLimit(1)
	return p.roundTrip(in)
}

// waitForRateLimit records n sends, and blocks until the contract's rate limit allows them.
func (p *prober) waitForRateLimit(n int) {
	if p.sends > 0 {
		wait.For(p.ctx, time.Duration(n)*p.Contract.Rate.Interval())
	}
	p.sends += n
}
