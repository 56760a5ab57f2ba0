package attention

import (
	"slices"
	"sync"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

const (
	// refusalTTL is how long a refusal is reported if nothing removes its cause.
	refusalTTL = time.Hour
	// maxRefusalsPerCause bounds the records of one producer, which can invent any number of operations.
	maxRefusalsPerCause = 5
	// maxRefusals keeps a node's report to the other nodes small.
	maxRefusals = 512
)

// A Refusal counts a producer's direct requests that were refused for one cause. The log does not show them.
type Refusal struct {
	RefusalCause
	Count int64          `json:"count"`
	Since events.Instant `json:"since"`
	At    events.Instant `json:"at"` // the time of the latest
	// Tokens is the number of valid tokens that the producer had then.
	Tokens int `json:"tokens,omitzero"`
}

// A RefusalCause is an expired user ([wire.Forbidden]), a token that the ledger once issued to the user
// ([wire.Unauthenticated]), or an operation ([wire.UnknownOperation]).
type RefusalCause struct {
	Tenant    events.Tenant        `json:"tenant"`
	Principal events.Principal     `json:"principal"`
	Code      wire.Code            `json:"code"`
	TokenID   string               `json:"token_id,omitzero"`
	Operation events.OperationName `json:"operation,omitzero"`
	Version   int64                `json:"version,omitzero"`
}

func (c RefusalCause) actor() events.Actor { return events.ActorOf(c.Tenant, c.Principal) }

// group returns what the causes of one item share.
func (c RefusalCause) group() RefusalCause {
	return RefusalCause{Tenant: c.Tenant, Principal: c.Principal, Code: c.Code}
}

// holds reports whether the ledger would refuse a producer for this cause.
func (c RefusalCause) holds(s *aggregate.State, now events.Instant) bool {
	user, _ := s.User(c.actor())
	if user.Role != events.RoleProducer {
		return false
	}
	switch c.Code {
	case wire.Forbidden:
		return user.Expired(now)
	case wire.Unauthenticated:
		token, exists := s.Token(c.TokenID)
		return !exists || token.Expired(s.Head().Clock.WallTime(now))
	case wire.UnknownOperation:
		return events.ValidToken(string(c.Operation)) && s.Operation(c.Operation, c.Version) == nil
	}
	return false
}

// isOpen reports whether the refusal needs attention. An invalid token stays invalid, so its remedy is a new one.
// Every refusal ends when its user is removed.
func (x Refusal) isOpen(s *aggregate.State, now events.Instant) bool {
	if now.Sub(x.At) >= refusalTTL || !x.holds(s, now) {
		return false
	}
	return x.Code != wire.Unauthenticated || countValidTokens(s, x.actor(), x.At) <= x.Tokens
}

func countValidTokens(s *aggregate.State, user events.Actor, at events.Instant) (n int) {
	wall := s.Head().Clock.WallTime(at)
	for _, t := range s.Tokens() {
		if t.User == user && !t.Expired(wall) {
			n++
		}
	}
	return n
}

// Refusals remembers a node's recent refusals of producers. The zero value is ready for use. It is safe for
// concurrent use.
type Refusals struct {
	mu         sync.Mutex
	byGroup    map[RefusalCause][]Refusal // the least recent first
	usedTokens map[string]bool
}

// Add records a refusal, if its cause holds. The caller must have recognized the user's credential.
func (r *Refusals) Add(s *aggregate.State, c RefusalCause, now events.Instant) {
	if user, _ := s.User(c.actor()); user.Expired(now) { // no other remedy works before this one
		c = RefusalCause{Tenant: c.Tenant, Principal: c.Principal, Code: wire.Forbidden}
	}
	if !c.holds(s, now) {
		return
	}
	x := Refusal{RefusalCause: c, Count: 1, Since: now, At: now}
	if c.Code == wire.Unauthenticated {
		x.Tokens = countValidTokens(s, c.actor(), now)
	}
	r.Restore([]Refusal{x})
}

// Restore adds the result of [Refusals.Open] from before a restart.
func (r *Refusals) Restore(refusals []Refusal) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.byGroup == nil {
		r.byGroup = map[RefusalCause][]Refusal{}
	}
	for _, x := range refusals {
		all := r.byGroup[x.group()]
		i := slices.IndexFunc(all, func(old Refusal) bool { return old.RefusalCause == x.RefusalCause })
		if i < 0 && len(all) == maxRefusalsPerCause {
			i = 0 // the item keeps its total
		}
		if i >= 0 {
			x.Count, x.Since = x.Count+all[i].Count, all[i].Since
			all = slices.Delete(all, i, i+1)
		}
		r.byGroup[x.group()] = append(all, x)
	}
}

// TokenUsed notes a request with a valid token. Its first use shows that the user has switched to it. A later
// use shows nothing, because several programs can share a user.
func (r *Refusals) TokenUsed(user events.User, id string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.usedTokens[id] {
		return
	}
	if r.usedTokens == nil {
		r.usedTokens = map[string]bool{}
	}
	r.usedTokens[id] = true
	delete(r.byGroup, RefusalCause{Tenant: user.Tenant, Principal: user.Principal, Code: wire.Unauthenticated})
}

// Open returns the refusals that need attention, the least recent first, and forgets the others.
func (r *Refusals) Open(s *aggregate.State, now events.Instant) (open []Refusal) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for id := range r.usedTokens {
		if _, exists := s.Token(id); !exists {
			delete(r.usedTokens, id)
		}
	}
	for group, all := range r.byGroup {
		all = slices.DeleteFunc(all, func(x Refusal) bool { return !x.isOpen(s, now) })
		r.byGroup[group] = all
		if len(all) == 0 {
			delete(r.byGroup, group)
		}
		open = append(open, all...)
	}
	slices.SortFunc(open, compareRefusals)
	return open
}

// LatestRefusals returns as many of a node's open refusals as fit in its report to the other nodes.
func LatestRefusals(open []Refusal) []Refusal { return open[max(0, len(open)-maxRefusals):] }
