package aggregate

import (
	"sync"

	"github.com/effectd/effectd/events"
)

// A stepMemo keeps the facts about steps that a read-only view of the state has computed. Each takes a read of
// every attempt, so a page that shows all attempts of a step would otherwise need a quadratic number of reads.
type stepMemo struct {
	mu    sync.Mutex
	facts map[stepFact]any
}

type stepFact struct {
	name    string
	attempt events.EffectID
	at      events.Instant
}

// maxStepFacts bounds the memory of a view that scans the whole state.
const maxStepFacts = 1024

// recall returns the result of `compute`, which a view from [State.Reading] does not compute again.
func recall[T any](s *State, fact stepFact, compute func() T) T {
	m := s.memo
	if m == nil {
		return compute()
	}
	m.mu.Lock()
	result, isKnown := m.facts[fact].(T)
	m.mu.Unlock()
	if isKnown {
		return result
	}
	result = compute()
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.facts == nil || len(m.facts) == maxStepFacts {
		m.facts = map[stepFact]any{}
	}
	m.facts[fact] = result
	return result
}
