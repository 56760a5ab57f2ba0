package wire

import "time"

// DefaultWait is how long a request waits if it does not set timeout_ms. The value is shorter than
// the 5 s timeout of standard NATS clients, so that those clients get a reply.
const DefaultWait = 4 * time.Second

// MaxWait is the maximum time that a request waits.
const MaxWait = 10 * time.Minute

// Awaited returns a function that reports whether an effect has satisfied the given `wait` value.
// The value "none" is always satisfied, and "" is equivalent to "admitted". Any wait is also
// satisfied if the effect becomes `unknown` or its admission fails, because the effect will not
// make further progress automatically.
func Awaited(wait string) func(*Effect) bool {
	return func(e *Effect) bool {
		switch {
		case wait == WaitNone, e.AdmitError != nil:
			return true
		case wait == WaitTerminal:
			return e.State.Terminal() || e.State == StateUnknown
		}
		return e.State != StatePrepared && e.State != StatePermitted
	}
}

// WaitFor converts a request's `timeout_ms` value to a duration. It returns [DefaultWait] if ms is
// not positive, and never returns more than [MaxWait].
func WaitFor(ms int64) time.Duration {
	if ms <= 0 {
		return DefaultWait
	}
	return time.Duration(min(ms, int64(MaxWait/time.Millisecond))) * time.Millisecond
}
