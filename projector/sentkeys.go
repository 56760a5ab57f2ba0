package projector

import (
	"errors"
	"sync"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
)

// An OpenKey is an idempotency key that is recorded as already sent, and may need attention.
type OpenKey struct {
	aggregate.ListedKey
	Use aggregate.KeyUse
}

// openKeys remembers the listed keys that may still need attention, so that a report does not read all of them.
type openKeys struct {
	mu      sync.Mutex
	changes int64 // the value of [aggregate.Head.SentKeyChanges] that the lists reflect
	format  int
	lists   map[events.OperationName][]aggregate.ListedKey
}

// OpenKeys returns an operation's listed keys that were listed or reported after a time. It omits those that
// a successful effect has, unless they were reported.
func (p *Projection) OpenKeys(o events.OperationName, after events.Instant) (open []OpenKey, err error) {
	p.openKeys.mu.Lock()
	defer p.openKeys.mu.Unlock()
	s := p.State().Reading()
	candidates := p.openKeys.load(s, o)
	remaining := make([]aggregate.ListedKey, 0, len(candidates))
	for _, key := range candidates {
		if max(key.ListedAt, key.ReportedAt) > after {
			use, err := p.useOfKey(s, key)
			if err != nil {
				return nil, err
			}
			hasSucceeded := use == aggregate.KeySucceeded || use == aggregate.KeyUndone
			if hasSucceeded && key.ReportedAt == 0 { // no later event takes a success back
				continue
			}
			open = append(open, OpenKey{key, use})
		}
		remaining = append(remaining, key)
	}
	if err := s.Unread(); err != nil {
		return nil, err
	}
	p.openKeys.lists[o] = remaining
	return open, nil
}

func (k *openKeys) load(s *aggregate.State, o events.OperationName) (all []aggregate.ListedKey) {
	if k.lists == nil || k.changes != s.Head().SentKeyChanges || k.format != s.Format() {
		k.changes, k.format, k.lists = s.Head().SentKeyChanges, s.Format(), map[events.OperationName][]aggregate.ListedKey{}
	}
	if known, isKnown := k.lists[o]; isKnown {
		return known
	}
	for key := range s.ListedKeys(o) {
		all = append(all, key)
	}
	return all
}

func (p *Projection) useOfKey(s *aggregate.State, key aggregate.ListedKey) (aggregate.KeyUse, error) {
	first, err := p.EffectOfIdempotencyKey(events.IdempotencyKey(key.Fingerprint))
	if first == "" {
		return aggregate.KeyUnsent, err
	}
	name, nameErr := p.NameOf(first)
	c := s.Causal(name.Tenant, name.RunID, name.CausalID)
	if c == nil { // the effect is newer than s
		return aggregate.KeyInDoubt, errors.Join(err, nameErr)
	}
	return s.UseOfKey(c), err
}
