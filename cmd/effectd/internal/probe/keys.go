package probe

import (
	"fmt"
	"slices"
	"sync"
)

const concurrentSends = 4

// explainUnreliableRefs checks whether getting the same provider reference twice proves that the
// service performed the action only once. If so, it returns "". Otherwise, it returns an
// explanation of why the references are unreliable.
func (p *prober) explainUnreliableRefs() string {
	first := p.first()
	if first.providerRef() == "" {
		return "the success rule does not set provider_ref, so the probe cannot detect a duplicate action"
	}
	switch control := p.control(); control.providerRef() {
	case "":
		return fmt.Sprintf("for comparison, the probe sent the same payload with a different idempotency key, and that request %s", control)
	case first.providerRef():
		return fmt.Sprintf("a request with a different idempotency key also returned the reference %s, so the reference does "+
			"not identify a single action", first.providerRef())
	}
	return ""
}

func (p *prober) explainFirstAttemptFailure() (Verdict, string) {
	return CannotBeTold, fmt.Sprintf("the first request %s", p.first())
}

// createdSecondEffect reports whether both attempts succeeded with different references.
func createdSecondEffect(first, second attempt) bool {
	return first.providerRef() != "" && second.providerRef() != "" && first.providerRef() != second.providerRef()
}

func (p *prober) checkSameKey() (Verdict, string) {
	first := p.first()
	if !first.succeeded() {
		return p.explainFirstAttemptFailure()
	}
	second := p.send(first.in)
	resubmits := p.Contract.Reconcile != nil && p.Contract.Reconcile.ResubmitSameKey
	switch {
	case createdSecondEffect(first, second):
		return DoesNotHold, fmt.Sprintf("the same request was sent twice with the same idempotency key, and succeeded with "+
			"two different references, %s and %s", first.providerRef(), second.providerRef())
	case second.isRefused():
		if v, matched := p.Contract.ClassifyResubmit(second.response, second.in); resubmits && matched && !isSuccess(v) {
			return DoesNotHold, fmt.Sprintf("a successful request was repeated and got status %d; with resubmit_same_key, "+
				"effectd would record that response as %s (rule %s)",
				second.response.Status, v.Outcome, v.Rule)
		}
		if control := p.control(); !control.succeeded() {
			return CannotBeTold, fmt.Sprintf("the repeated request was refused, but a request with the same payload and a "+
				"different idempotency key %s", control)
		}
		return Holds, fmt.Sprintf("the repeated request was refused with status %d, and a request with a different key succeeded", second.response.Status)
	case !second.succeeded() || first.providerRef() != second.providerRef():
		return CannotBeTold, fmt.Sprintf("the repeated request %s", second)
	}
	if doubt := p.explainUnreliableRefs(); doubt != "" {
		return CannotBeTold, doubt
	}
	return Holds, fmt.Sprintf("the repeated request returned the same reference (%s), and a request with a different "+
		"idempotency key returned a new one", first.providerRef())
}

func (p *prober) checkConcurrentKey() (Verdict, string) {
	if !p.first().succeeded() {
		return p.explainFirstAttemptFailure()
	}
	p.waitForRateLimit(concurrentSends)
	in := WithNewKey(p.Input)
	attempts := make([]attempt, concurrentSends)
	var group sync.WaitGroup
	for i := range attempts {
		group.Go(func() { attempts[i] = p.roundTrip(in) })
	}
	group.Wait()

	var refs []string
	for _, a := range attempts {
		if a.providerRef() != "" && !slices.Contains(refs, a.providerRef()) {
			refs = append(refs, a.providerRef())
		}
	}
	if len(refs) > 1 {
		return DoesNotHold, fmt.Sprintf("%d concurrent requests with the same key returned %d different references", concurrentSends, len(refs))
	}
	if doubt := p.explainUnreliableRefs(); doubt != "" {
		return CannotBeTold, doubt
	}
	for _, a := range attempts {
		if a.providerRef() == "" && (len(refs) == 0 || !a.isRefused()) {
			return CannotBeTold, fmt.Sprintf("one of %d concurrent requests %s", concurrentSends, a)
		}
	}
	return Holds, fmt.Sprintf("%d concurrent requests with the same key produced only one reference, %s", concurrentSends, refs[0])
}

func (p *prober) checkKeyMismatch() (Verdict, string) {
	if p.Other == nil {
		return CannotBeTold, "this test requires --other-payload"
	}
	first := p.first()
	if !first.succeeded() {
		return p.explainFirstAttemptFailure()
	}
	other := first.in
	other.Payload, other.Resource = p.Other.Payload, p.Other.Resource
	second := p.send(other)
	promisesRejection := p.Contract.Idempotency.MismatchRejected
	switch {
	case createdSecondEffect(first, second):
		return DoesNotHold, fmt.Sprintf("the first request returned reference %s, and a request with the same key but a "+
			"different payload returned a new reference, %s", first.providerRef(), second.providerRef())
	case second.isRefused():
		if control := p.send(WithNewKey(other)); !control.succeeded() {
			return CannotBeTold, fmt.Sprintf("a request with the same key but a different payload was refused; however, a "+
				"request with that payload and a new key %s", control)
		}
		if !promisesRejection {
			return DoesNotHold, fmt.Sprintf("a request with the same key but a different payload was refused with status %d; declare "+
				"\"mismatch: rejected\" in the operation file", second.response.Status)
		}
		return Holds, fmt.Sprintf("a request with a different payload was refused with status %d when it reused the key, and "+
			"succeeded with a new key", second.response.Status)
	case !second.succeeded():
		return CannotBeTold, fmt.Sprintf("a request with the same key but a different payload %s", second)
	case promisesRejection:
		return DoesNotHold, fmt.Sprintf("a request with the same key but a different payload was not refused: it %s. If the service "+
			"replays its first response without acting again, declare \"mismatch: replayed\"", second)
	case first.providerRef() != second.providerRef():
		return CannotBeTold, fmt.Sprintf("a request with the same key but a different payload %s", second)
	}
	if doubt := p.explainUnreliableRefs(); doubt != "" {
		return CannotBeTold, doubt
	}
	return Holds, fmt.Sprintf("a request with the same key but a different payload returned the first request's reference, %s", first.providerRef())
}
