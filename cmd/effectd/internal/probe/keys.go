package probe

import (
	"fmt"
	"slices"
	"sync"
)

const concurrentSends = 4

// unreliableRefsReason explains why matching provider references would not prove that the service
// acted only once. It returns "" if the references are reliable.
func (p *prober) unreliableRefsReason() string {
	first := p.first()
	if first.ref() == "" {
		return "the success rule has no provider_ref, so a duplicate action cannot be detected"
	}
	switch control := p.control(); control.ref() {
	case "":
		return fmt.Sprintf("as a control, the payload was sent with a different key, and that request %s", control)
	case first.ref():
		return fmt.Sprintf("a request with a different key also returned the reference %s, so the reference does not identify an action", first.ref())
	}
	return ""
}

func (p *prober) firstAttemptFailure() (Verdict, string) {
	return CannotBeTold, fmt.Sprintf("the first request %s", p.first())
}

// createdSecondEffect reports whether both attempts succeeded with different references.
func createdSecondEffect(first, second attempt) bool {
	return first.ref() != "" && second.ref() != "" && first.ref() != second.ref()
}

func (p *prober) checkSameKey() (Verdict, string) {
	first := p.first()
	if !first.succeeded() {
		return p.firstAttemptFailure()
	}
	second := p.send(first.in)
	resubmits := p.Contract.Reconcile != nil && p.Contract.Reconcile.ResubmitSameKey
	switch {
	case createdSecondEffect(first, second):
		return DoesNotHold, fmt.Sprintf("the same request with the same key succeeded twice, as %s and %s", first.ref(), second.ref())
	case second.isRefused():
		if v, matched := p.Contract.ClassifyResubmit(second.response, second.in); resubmits && matched && !isSuccess(v) {
			return DoesNotHold, fmt.Sprintf("repeating a successful request returned status %d, which resubmit_same_key "+
				"would record as %s by %s",
				second.response.Status, v.Outcome, v.Rule)
		}
		if control := p.control(); !control.succeeded() {
			return CannotBeTold, fmt.Sprintf("the repeated request was refused, but the same payload with a different key %s", control)
		}
		return Holds, fmt.Sprintf("the repeated request was refused with status %d, and a request with a different key succeeded", second.response.Status)
	case !second.succeeded() || first.ref() != second.ref():
		return CannotBeTold, fmt.Sprintf("the repeated request %s", second)
	}
	if doubt := p.unreliableRefsReason(); doubt != "" {
		return CannotBeTold, doubt
	}
	return Holds, fmt.Sprintf("the repeated request returned the same reference, %s, and a different key returned a new reference", first.ref())
}

func (p *prober) checkConcurrentKey() (Verdict, string) {
	if !p.first().succeeded() {
		return p.firstAttemptFailure()
	}
	p.pace(concurrentSends)
	in := WithNewKey(p.Input)
	attempts := make([]attempt, concurrentSends)
	var group sync.WaitGroup
	for i := range attempts {
		group.Go(func() { attempts[i] = p.exchange(in) })
	}
	group.Wait()

	var refs []string
	for _, a := range attempts {
		if a.ref() != "" && !slices.Contains(refs, a.ref()) {
			refs = append(refs, a.ref())
		}
	}
	if len(refs) > 1 {
		return DoesNotHold, fmt.Sprintf("%d concurrent requests with the same key returned %d different references", concurrentSends, len(refs))
	}
	if doubt := p.unreliableRefsReason(); doubt != "" {
		return CannotBeTold, doubt
	}
	for _, a := range attempts {
		if a.ref() == "" && (len(refs) == 0 || !a.isRefused()) {
			return CannotBeTold, fmt.Sprintf("one of %d concurrent requests %s", concurrentSends, a)
		}
	}
	return Holds, fmt.Sprintf("%d concurrent requests with the same key returned only the reference %s", concurrentSends, refs[0])
}

func (p *prober) checkKeyMismatch() (Verdict, string) {
	if p.Other == nil {
		return CannotBeTold, "this test requires --other-payload"
	}
	first := p.first()
	if !first.succeeded() {
		return p.firstAttemptFailure()
	}
	other := first.in
	other.Payload, other.Resource = p.Other.Payload, p.Other.Resource
	second := p.send(other)
	promisesRejection := p.Contract.Idempotency.MismatchRejected
	switch {
	case createdSecondEffect(first, second):
		return DoesNotHold, fmt.Sprintf("a different payload with the same key as %s succeeded as %s", first.ref(), second.ref())
	case second.isRefused():
		if control := p.send(WithNewKey(other)); !control.succeeded() {
			return CannotBeTold, fmt.Sprintf("the other payload was refused, but with a new key it %s", control)
		}
		if !promisesRejection {
			return DoesNotHold, fmt.Sprintf("a different payload with a reused key was refused with status %d; declare "+
				"\"mismatch: rejected\"", second.response.Status)
		}
		return Holds, fmt.Sprintf("a different payload was refused with status %d with a reused key, and succeeded with a new key", second.response.Status)
	case !second.succeeded():
		return CannotBeTold, fmt.Sprintf("a different payload with a reused key %s", second)
	case promisesRejection:
		return DoesNotHold, fmt.Sprintf("a different payload with a reused key was not refused: it %s. If the service "+
			"replays its first response without acting, declare \"mismatch: replayed\"", second)
	case first.ref() != second.ref():
		return CannotBeTold, fmt.Sprintf("a different payload with a reused key %s", second)
	}
	if doubt := p.unreliableRefsReason(); doubt != "" {
		return CannotBeTold, doubt
	}
	return Holds, fmt.Sprintf("a different payload with a reused key returned the first reference, %s", first.ref())
}
