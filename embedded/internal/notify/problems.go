package notify

import (
	"slices"
	"strings"
	"sync"

	"github.com/effectd/effectd/embedded/internal/monitor"
)

// A problemBoard combines the subscribers' problems into one for each check, so that a receiver that
// works does not clear the problem of one that fails.
type problemBoard struct {
	to *monitor.Problems

	mu     sync.Mutex
	raised map[problemKey]monitor.Problem
}

type problemKey struct {
	by    *subscriber
	check string
}

func (b *problemBoard) raise(by *subscriber, p monitor.Problem) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.raised == nil {
		b.raised = map[problemKey]monitor.Problem{}
	}
	b.raised[problemKey{by, p.Check}] = p
	b.publish(p.Check)
}

func (b *problemBoard) clear(by *subscriber, check string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.raised, problemKey{by, check})
	b.publish(check)
}

// publish raises or clears a check. The caller must hold the lock.
func (b *problemBoard) publish(check string) {
	var combined monitor.Problem
	var messages []string
	for key, p := range b.raised {
		if key.check == check {
			combined, messages = p, append(messages, p.Message)
		}
	}
	if len(messages) == 0 {
		b.to.Clear(check)
		return
	}
	slices.Sort(messages)
	combined.Message = strings.Join(slices.Compact(messages), "; ")
	b.to.Raise(combined)
}
