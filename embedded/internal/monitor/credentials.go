package monitor

import (
	"maps"
	"sync"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
)

// CredentialTimes has the facts about users and tokens that the ledger's state lacks, in ledger time.
type CredentialTimes struct {
	// Issued has the time at which each token was added, by its ID, and at which each user's expiry
	// was set, by [userKey].
	Issued map[string]events.Instant `json:"issued,omitempty"`
	// Used has the time of each token's latest request.
	Used map[string]events.Instant `json:"used,omitempty"`
}

func userKey(u events.User) string {
	return string(events.ActorOf(u.Tenant, u.Principal)) + " " + u.ExpiresAt.String()
}

// Credentials collects the [CredentialTimes]. Facts can arrive repeatedly, and in any order. The zero
// value is ready for use, and safe for concurrent use.
type Credentials struct {
	mu    sync.Mutex
	times CredentialTimes
	// hasNews is set if a use was recorded that a restart should not forget.
	hasNews bool
}

// usePrecision is how far the saved time of a token's use may lag.
const usePrecision = time.Hour

// Observe records the users' expiries and the tokens that an entry adds. A node passes it the entries
// that it applies or scrubs, and saves the result.
func (c *Credentials) Observe(e *events.Stored) {
	for i := range e.Events {
		switch d := e.Events[i].Data.(type) {
		case events.TokenAdded:
			c.recordIssue(d.Token.ID, e.Time)
		case events.AccessChanged:
			for _, u := range d.Users {
				if u.ExpiresAt != 0 {
					c.recordIssue(userKey(u), e.Time)
				}
			}
		default:
		}
	}
}

func (c *Credentials) recordIssue(key string, at events.Instant) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.times.Issued == nil {
		c.times.Issued = map[string]events.Instant{}
	}
	if known := c.times.Issued[key]; known == 0 || at < known {
		c.times.Issued[key] = at
	}
}

// RecordUse records that a token has authenticated a request.
func (c *Credentials) RecordUse(id string, at events.Instant) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.times.Used == nil {
		c.times.Used = map[string]events.Instant{}
	}
	known := c.times.Used[id]
	c.hasNews = c.hasNews || at.Sub(known) > usePrecision
	c.times.Used[id] = max(known, at)
}

// Merge adds the facts from a file or from another node.
func (c *Credentials) Merge(t CredentialTimes) {
	for key, at := range t.Issued {
		c.recordIssue(key, at)
	}
	for id, at := range t.Used {
		c.RecordUse(id, at)
	}
}

// HasNews reports whether an idle token has been used since the last call of [Credentials.Snapshot].
func (c *Credentials) HasNews() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.hasNews
}

// Snapshot forgets the users and tokens that are gone, and returns a copy of the rest.
func (c *Credentials) Snapshot(s *aggregate.State) CredentialTimes {
	exists := map[string]bool{}
	for _, t := range s.Tokens() {
		exists[t.ID] = true
	}
	for _, u := range s.Users() {
		exists[userKey(u)] = true
	}
	// The state may not have the newest entries yet.
	isGone := func(key string, at events.Instant) bool { return !exists[key] && at < s.Head().Time }
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.times.Issued, isGone)
	maps.DeleteFunc(c.times.Used, isGone)
	c.hasNews = false
	return CredentialTimes{maps.Clone(c.times.Issued), maps.Clone(c.times.Used)}
}

// lookup returns zero for a time that is unknown. c may be nil.
func (c *Credentials) lookup(key string) (issued, used events.Instant) {
	if c == nil {
		return 0, 0
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.times.Issued[key], c.times.Used[key]
}
