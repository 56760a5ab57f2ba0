package console

import (
	"cmp"
	"crypto/rand"
	"crypto/subtle"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/effectd/effectd/events"
)

// These constants limit the lifetime and the number of sessions, links and challenges. When the
// maximum number is reached, new requests fail until old entries expire.
const (
	sessionTTL        = 12 * time.Hour
	linkTTL           = time.Minute
	challengeTTL      = 30 * time.Second
	maxSessionEntries = 10_000
	// One user must not be able to use up the sessions. A further
	// sign-in ends the user's oldest session.
	maxSessionsPerUser = 100
)

// A grant records who has signed in, and how. A session lasts only while its grant is valid
// (invariant C4).
type grant struct {
	Tenant    events.Tenant    `json:"tenant"`
	Principal events.Principal `json:"principal"`
	Key       string           `json:"key"` // the user's public key at that time, however the user signed in
	Seq       uint64           `json:"seq"` // last log entry at that time
	// At most one of the following is set. If none is, the user signed in with Key.
	Passkey string         `json:"passkey,omitzero"`
	Account events.Account `json:"account,omitzero"`
	IsLocal bool           `json:"local,omitzero"` // signed in with Key, provably on the node's machine
}

// name returns the user's tenant and principal.
func (g grant) name() events.Actor { return events.ActorOf(g.Tenant, g.Principal) }

func (g grant) isFromSSO() bool { return g.Account != events.Account{} }

// A session represents one user signed in from one browser. A browser can have several sessions,
// but only one is active at a time. The exported fields are saved, and do not suffice to use the
// session.
type session struct {
	grant
	Browser string    `json:"browser"`
	Token   string    `json:"token"` // CSRF token (invariant C2)
	Until   time.Time `json:"until"`

	// The store's lock guards these two fields.
	ID      events.Digest `json:"id"`      // digest of the cookie's value
	Checked time.Time     `json:"checked"` // when the user's identity was last confirmed

	triedCheck atomic.Pointer[time.Time] // when the latest early check began

	mu     sync.Mutex
	notice *notice // flash message for the next page
}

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
	return subtle.ConstantTimeCompare([]byte(s.Token), []byte(token)) == 1
}

// A signInLink is an unused sign-in link.
type signInLink struct {
	grant
	until time.Time
}

// sessionStore stores sessions, sign-in links and challenges. Only the sessions survive a restart.
type sessionStore struct {
	now    func() time.Time
	file   string // if empty, the sessions are kept only in memory
	logger *slog.Logger

	mu         sync.Mutex
	open       map[events.Digest]*session // keyed by ID
	offers     map[string]signInLink      // keyed by link secret
	challenges map[string]time.Time       // expiry time of each unused challenge
}

func newSessionStore(now func() time.Time, file string, logger *slog.Logger) *sessionStore {
	s := &sessionStore{now: now, file: file, logger: logger, open: map[events.Digest]*session{}, offers: map[string]signInLink{}, challenges: map[string]time.Time{}}
	s.load()
	return s
}

// sessionIDOf returns the ID of the session that a cookie's value opens.
func sessionIDOf(secret string) events.Digest { return events.DigestBytes([]byte(secret)) }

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
func (s *sessionStore) newSignInLink(g grant) (link string, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := s.now()
	return putWithRandomSecret(s.offers, signInLink{g, now.Add(linkTTL)}, func(o signInLink) bool { return now.After(o.until) })
}

// peekSignInLink looks up a sign-in link without consuming it (invariant C3).
func (s *sessionStore) peekSignInLink(link string) (signInLink, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	o, known := s.offers[link]
	return o, known && !s.now().After(o.until)
}

// consumeSignInLink deletes a sign-in link, and returns its grant if the link was valid.
func (s *sessionStore) consumeSignInLink(link string) (grant, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	o, known := s.offers[link]
	delete(s.offers, link)
	return o.grant, known && !s.now().After(o.until)
}

// startSession starts a session in the browser whose active session is `before`, and returns its
// cookie's value. Any other users who are signed in from that browser stay signed in. It fails if
// there are too many sessions.
func (s *sessionStore) startSession(g grant, before events.Digest) (secret string, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	defer s.save()
	now := s.now()
	secret = rand.Text()
	x := &session{grant: g, ID: sessionIDOf(secret), Browser: rand.Text(), Token: rand.Text(), Until: now.Add(sessionTTL), Checked: now}
	if active := s.open[before]; active != nil && !now.After(active.Until) {
		x.Browser = active.Browser
	}
	var own []*session
	for id, other := range s.open {
		switch isOwn := other.name() == x.name(); {
		case now.After(other.Until), isOwn && other.Browser == x.Browser:
			delete(s.open, id)
		case isOwn:
			own = append(own, other)
		}
	}
	if len(own) >= maxSessionsPerUser {
		delete(s.open, slices.MinFunc(own, func(a, b *session) int { return a.Until.Compare(b.Until) }).ID)
	}
	if len(s.open) >= maxSessionEntries {
		return "", false
	}
	s.open[x.ID] = x
	return secret, true
}

// reissue returns a new cookie value for a session, which replaces the previous one. It fails if the
// session has ended.
func (s *sessionStore) reissue(x *session) (secret string, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.open[x.ID] != x {
		return "", false
	}
	delete(s.open, x.ID)
	secret = rand.Text()
	x.ID = sessionIDOf(secret)
	s.open[x.ID] = x
	s.save()
	return secret, true
}

// sinceCheck returns the time since the user's identity was last confirmed.
func (s *sessionStore) sinceCheck(x *session) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.now().Sub(x.Checked)
}

// confirm records that the provider has just confirmed the user's identity.
func (s *sessionStore) confirm(x *session) {
	s.mu.Lock()
	defer s.mu.Unlock()
	x.Checked = s.now()
	s.save()
}

// siblings returns the other sessions that belong to the same browser as the given session, sorted
// by user.
func (s *sessionStore) siblings(of *session) (all []*session) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, x := range s.open {
		if x.Browser == of.Browser && x != of && !s.now().After(x.Until) {
			all = append(all, x)
		}
	}
	slices.SortFunc(all, func(a, b *session) int { return cmp.Compare(a.name(), b.name()) })
	return all
}

// lookup returns the session with an ID, or nil if it does not exist or has expired.
func (s *sessionStore) lookup(id events.Digest) *session {
	s.mu.Lock()
	defer s.mu.Unlock()
	if x := s.open[id]; x != nil && !s.now().After(x.Until) {
		return x
	}
	return nil
}

func (s *sessionStore) endSessions(all ...*session) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, x := range all {
		delete(s.open, x.ID)
	}
	s.save()
}
