package console

import (
	"cmp"
	"crypto/rand"
	"crypto/subtle"
	"slices"
	"sync"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire/endpoint"
)

// These constants limit the lifetime and the number of sessions, links and challenges. When the
// maximum number is reached, new requests fail until old entries expire.
const (
	sessionTTL        = 12 * time.Hour
	linkTTL           = time.Minute
	challengeTTL      = 30 * time.Second
	maxSessionEntries = 10_000
)

// A session represents one user signed in from one browser. A browser can have several sessions,
// but only one is active at a time.
type session struct {
	secret  string // cookie value
	browser string
	who     endpoint.Caller
	key     string // public key or passkey ID that the user signed in with
	token   string // CSRF token (invariant C2)
	until   time.Time

	mu     sync.Mutex
	notice *notice // flash message for the next page
}

// name returns the user's tenant and principal.
func (s *session) name() events.Actor { return events.ActorOf(s.who.Tenant, s.who.Principal) }

// setNotice stores a flash message for the next page.
func (s *session) setNotice(n *notice) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.notice = n
}

// takeNotice returns and clears the flash message.
func (s *session) takeNotice() *notice {
	s.mu.Lock()
	defer s.mu.Unlock()
	n := s.notice
	s.notice = nil
	return n
}

// hasToken reports whether token is the session's CSRF token.
func (s *session) hasToken(token string) bool {
	return subtle.ConstantTimeCompare([]byte(s.token), []byte(token)) == 1
}

// A signInLink is an unused sign-in link.
type signInLink struct {
	who   endpoint.Caller
	key   string
	until time.Time
}

// sessionStore stores sessions, sign-in links and challenges in memory. They do not survive a
// restart.
type sessionStore struct {
	now func() time.Time

	mu         sync.Mutex
	open       map[string]*session   // keyed by cookie value
	offers     map[string]signInLink // keyed by link secret
	challenges map[string]time.Time  // expiry time of each unused challenge
}

func newSessionStore(now func() time.Time) *sessionStore {
	return &sessionStore{now: now, open: map[string]*session{}, offers: map[string]signInLink{}, challenges: map[string]time.Time{}}
}

// putWithRandomSecret stores v under a new random secret. It fails if the map is full of unexpired
// entries. The caller must hold the lock.
func putWithRandomSecret[T any](all map[string]T, v T, expired func(T) bool) (secret string, ok bool) {
	if len(all) >= maxSessionEntries {
		for k, old := range all {
			if expired(old) {
				delete(all, k)
			}
		}
	}
	if len(all) >= maxSessionEntries {
		return "", false
	}
	secret = rand.Text()
	all[secret] = v
	return secret, true
}

// newChallenge creates a single-use challenge.
func (s *sessionStore) newChallenge() (string, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := s.now()
	return putWithRandomSecret(s.challenges, now.Add(challengeTTL), func(until time.Time) bool { return now.After(until) })
}

// consumeChallenge deletes a challenge and reports whether it was valid.
func (s *sessionStore) consumeChallenge(challenge string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	until, known := s.challenges[challenge]
	delete(s.challenges, challenge)
	return known && !s.now().After(until)
}

// newSignInLink creates a sign-in link for a user.
func (s *sessionStore) newSignInLink(who endpoint.Caller, key string) (link string, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := s.now()
	return putWithRandomSecret(s.offers, signInLink{who, key, now.Add(linkTTL)}, func(o signInLink) bool { return now.After(o.until) })
}

// peekSignInLink looks up a sign-in link without consuming it (invariant C3).
func (s *sessionStore) peekSignInLink(link string) (signInLink, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	o, known := s.offers[link]
	return o, known && !s.now().After(o.until)
}

// startSession consumes a sign-in link and starts a session. Any other users who are signed in from
// the same browser stay signed in.
func (s *sessionStore) startSession(link, cookie string) (secret string, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	o, known := s.offers[link]
	delete(s.offers, link)
	now := s.now()
	if !known || now.After(o.until) {
		return "", false
	}
	x := &session{browser: rand.Text(), who: o.who, key: o.key, token: rand.Text(), until: now.Add(sessionTTL)}
	if before := s.open[cookie]; before != nil && !now.After(before.until) {
		x.browser = before.browser
	}
	for k, sibling := range s.open {
		if sibling.browser == x.browser && sibling.who == x.who {
			delete(s.open, k)
		}
	}
	x.secret, ok = putWithRandomSecret(s.open, x, func(x *session) bool { return now.After(x.until) })
	return x.secret, ok
}

// siblings returns the other sessions that belong to the same browser as the given session, sorted
// by user.
func (s *sessionStore) siblings(of *session) (all []*session) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, x := range s.open {
		if x.browser == of.browser && x != of && !s.now().After(x.until) {
			all = append(all, x)
		}
	}
	slices.SortFunc(all, func(a, b *session) int { return cmp.Compare(a.name(), b.name()) })
	return all
}

// lookup returns the session for a cookie, or nil if it does not exist or has expired.
func (s *sessionStore) lookup(secret string) *session {
	s.mu.Lock()
	defer s.mu.Unlock()
	x := s.open[secret]
	if x != nil && s.now().After(x.until) {
		delete(s.open, secret)
		return nil
	}
	return x
}

func (s *sessionStore) endSession(secret string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.open, secret)
}
