package prooftest

import "time"

// Soon runs a call that must make some progress before its deadline. On a busy machine the deadline
// may come first, so Soon doubles the timeout and retries until `reached` returns true.
func Soon[A any](call func(within time.Duration) A, reached func(A) bool) A {
	for within := 300 * time.Millisecond; ; within *= 2 {
		if a := call(within); reached(a) || within > time.Minute {
			return a
		}
	}
}
