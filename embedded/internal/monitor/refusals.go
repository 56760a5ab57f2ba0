package monitor

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

const (
	// refusalTTL is how long a refusal continues to be reported as a problem, unless a later
	// request shows that the cause has been resolved.
	refusalTTL = 5 * time.Minute
	// minUnservedRequests is the number of consecutive requests that must fail before a problem is
	// reported. Shorter runs of failures are expected during a normal failover.
	minUnservedRequests = 3
	// suppressionPeriod is how long refusals are ignored after a call to [Refusals.Explain]. It is
	// longer than the interval between such calls.
	suppressionPeriod = 3 * time.Second
	// maxOperations limits the number of operation names that are tracked, because clients can send
	// arbitrary names.
	maxOperations = 32

	capacityCheck = "capacity"
)

// Refusals tracks the replies to real requests, so that it can report a problem whenever requests
// are being refused, whatever the underlying cause (invariant O4). It ignores refusals that are the
// caller's fault.
//
// The zero value is ready for use. Refusals is safe for concurrent use.
type Refusals struct {
	mu       sync.Mutex
	unserved map[wire.Verb]streak
	// the key is "" for requests that do not specify an operation
	full map[events.OperationName]streak
	// ignore refusals until this time, as another finding explains them
	explained time.Time
}

// A streak is a series of consecutive refusals with no success in between.
type streak struct {
	count int
	last  time.Time
	cause *wire.Error
}

func (s streak) isCurrent() bool { return s.count > 0 && time.Since(s.last) < refusalTTL }

func extendStreak[K comparable](streaks *map[K]streak, key K, cause *wire.Error) {
	if *streaks == nil {
		*streaks = map[K]streak{}
	}
	s := (*streaks)[key]
	if !s.isCurrent() {
		s.count = 0
	}
	(*streaks)[key] = streak{s.count + 1, time.Now(), cause}
}

// Replied records the reply to a request. refusal is nil if the request succeeded.
func (r *Refusals) Replied(verb wire.Verb, refusal *wire.Error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case refusal == nil:
		delete(r.unserved, verb)
	case time.Now().Before(r.explained):
	case refusal.Code == wire.LedgerUnavailable, refusal.Code == wire.CommitUnknown:
		extendStreak(&r.unserved, verb, refusal)
	}
}

// Full records that a request was refused because a capacity limit was reached.
func (r *Refusals) Full(operation events.OperationName, refusal *wire.Error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, known := r.full[operation]; !known && len(r.full) >= maxOperations {
		operation = ""
	}
	if !time.Now().Before(r.explained) {
		extendStreak(&r.full, operation, refusal)
	}
}

// Accepted records that there was capacity for a new effect. Do not call Accepted for a retried
// request, because a retry does not consume capacity.
func (r *Refusals) Accepted(operation events.OperationName) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.full, operation)
	delete(r.full, "")
}

// Forget discards all recorded refusals. Call it when the conditions that caused them have changed.
func (r *Refusals) Forget() {
	r.mu.Lock()
	defer r.mu.Unlock()
	clear(r.unserved)
	clear(r.full)
}

// Explain drops all refusals and ignores new ones for a few seconds. Call it every second while
// another finding explains why requests fail, so that stale refusals are not reported once that
// finding clears.
func (r *Refusals) Explain() {
	r.mu.Lock()
	r.explained = time.Now().Add(suppressionPeriod)
	r.mu.Unlock()
	r.Forget()
}

// FullCauses returns the causes for which requests are being refused for lack of capacity.
func (r *Refusals) FullCauses() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Sorted(maps.Keys(r.fullByCause()))
}

// fullByCause returns the latest streak for each cause. That is the first clause of the message,
// because the rest can be about one request. The caller must hold the lock.
func (r *Refusals) fullByCause() map[string]streak {
	latest := map[string]streak{}
	for _, s := range r.full {
		cause, _, _ := strings.Cut(s.cause.Message, ";")
		if s.isCurrent() && s.last.After(latest[cause].last) {
			latest[cause] = s
		}
	}
	return latest
}

// Problems returns a problem for each cause for which requests are being refused for lack of
// capacity, and one if the ledger is failing to serve requests.
func (r *Refusals) Problems() (all []Problem) {
	r.mu.Lock()
	defer r.mu.Unlock()
	full := r.fullByCause()
	for _, cause := range slices.Sorted(maps.Keys(full)) {
		s := full[cause]
		all = append(all, Problem{Check: capacityCheck, Subject: cause, Message: fmt.Sprintf(
			"a new request was refused with %s at %s: %s; to see which limit was reached, run %s", s.cause.Code, formatTime(s.last), s.cause.Message, usageCommand)})
	}
	for _, verb := range slices.Sorted(maps.Keys(r.unserved)) {
		if s := r.unserved[verb]; s.isCurrent() && s.count >= minUnservedRequests {
			return append(all, Problem{Check: "requests", Message: fmt.Sprintf(
				"the last %d %s requests failed, most recently with %s at %s (%s); see the node's log output for the cause",
				s.count, verb, s.cause.Code, formatTime(s.last), s.cause.Message)})
		}
	}
	return all
}
