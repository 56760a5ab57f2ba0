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

// How long things live, and how many there may be: who asks for more waits until others end.
const (
	sessionLife   = 12 * time.Hour
	linkLife      = time.Minute
	challengeLife = 30 * time.Second
	mostKept      = 10_000
)

// session is one user who has signed in with a browser. A browser may have several, and is one of
// them at a time.
type session struct {
	secret  string // of the cookie
	browser string
	who     endpoint.Caller
	key     string // public key, or id of the passkey, that it was opened by
	token   string // that its POSTs name (C2)
	until   time.Time

	mu   sync.Mutex
	said *notice // what the next page tells of the last change
}

// name is the user's.
func (s *session) name() events.Actor { return events.ActorOf(s.who.Tenant, s.who.Principal) }

// tell leaves word for the next page.
func (s *session) tell(n *notice) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.said = n
}

// told takes it.
func (s *session) told() *notice {
	s.mu.Lock()
	defer s.mu.Unlock()
	n := s.said
	s.said = nil
	return n
}

// names reports whether a form has the session's token.
func (s *session) names(token string) bool {
	return subtle.ConstantTimeCompare([]byte(s.token), []byte(token)) == 1
}

// offer is a link that signs a user in.
type offer struct {
	who   endpoint.Caller
	key   string
	until time.Time
}

// sessions are who is signed in, and what lets one sign in. They end with the process.
type sessions struct {
	now func() time.Time

	mu         sync.Mutex
	open       map[string]*session  // by the secret of the cookie
	offers     map[string]offer     // by the secret of the link
	challenges map[string]time.Time // that were not signed yet, and until when they may be
}

func newSessions(now func() time.Time) *sessions {
	return &sessions{now: now, open: map[string]*session{}, offers: map[string]offer{}, challenges: map[string]time.Time{}}
}

// put keeps something under a new secret, if there is room; the caller holds the lock.
func put[T any](all map[string]T, v T, over func(T) bool) (secret string, ok bool) {
	if len(all) >= mostKept {
		for k, old := range all {
			if over(old) {
				delete(all, k)
			}
		}
	}
	if len(all) >= mostKept {
		return "", false
	}
	secret = rand.Text()
	all[secret] = v
	return secret, true
}

// challenge is a text that nobody has signed before.
func (s *sessions) challenge() (string, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := s.now()
	return put(s.challenges, now.Add(challengeLife), func(until time.Time) bool { return now.After(until) })
}

// signed uses a challenge up, and reports whether it was one.
func (s *sessions) signed(challenge string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	until, known := s.challenges[challenge]
	delete(s.challenges, challenge)
	return known && !s.now().After(until)
}

// offer makes a link for a user.
func (s *sessions) offer(who endpoint.Caller, key string) (link string, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := s.now()
	return put(s.offers, offer{who, key, now.Add(linkLife)}, func(o offer) bool { return now.After(o.until) })
}

// offered is whom a link signs in. It uses nothing up (C3).
func (s *sessions) offered(link string) (offer, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	o, known := s.offers[link]
	return o, known && !s.now().After(o.until)
}

// begin uses a link up, and opens a session, beside those that the browser has already.
func (s *sessions) begin(link, cookie string) (secret string, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	o, known := s.offers[link]
	delete(s.offers, link)
	now := s.now()
	if !known || now.After(o.until) {
		return "", false
	}
	x := &session{browser: rand.Text(), who: o.who, key: o.key, token: rand.Text(), until: now.Add(sessionLife)}
	if before := s.open[cookie]; before != nil && !now.After(before.until) {
		x.browser = before.browser
	}
	for k, mate := range s.open {
		if mate.browser == x.browser && mate.who == x.who {
			delete(s.open, k)
		}
	}
	x.secret, ok = put(s.open, x, func(x *session) bool { return now.After(x.until) })
	return x.secret, ok
}

// mates are the other sessions of the same browser, in the order of their users.
func (s *sessions) mates(of *session) (all []*session) {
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

// of is the session of a cookie; nil if there is none any more.
func (s *sessions) of(secret string) *session {
	s.mu.Lock()
	defer s.mu.Unlock()
	x := s.open[secret]
	if x != nil && s.now().After(x.until) {
		delete(s.open, secret)
		return nil
	}
	return x
}

func (s *sessions) end(secret string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.open, secret)
}
