package console

import (
	"testing"
	"time"

	"github.com/effectd/effectd/events/wire/endpoint"
)

// Links expire after a minute, and sessions after twelve hours.
func TestLinksAndSessionsExpire(t *testing.T) {
	now := time.Now()
	s := newSessionStore(func() time.Time { return now })
	who := endpoint.Caller{Tenant: "main", Principal: "operator"}
	late, _ := s.newSignInLink(who, "key")
	now = now.Add(time.Minute + 1)
	if _, ok := s.peekSignInLink(late); ok {
		t.Error("a link older than a minute is offered")
	}
	if _, ok := s.startSession(late, ""); ok {
		t.Error("a link older than a minute signs in")
	}
	link, _ := s.newSignInLink(who, "key")
	now = now.Add(time.Minute)
	secret, ok := s.startSession(link, "")
	if !ok {
		t.Fatal("a link that is a minute old does not sign in")
	}
	now = now.Add(12 * time.Hour)
	if s.lookup(secret) == nil {
		t.Error("the session expired early")
	}
	now = now.Add(1)
	if s.lookup(secret) != nil {
		t.Error("a session outlives twelve hours")
	}
	challenge, _ := s.newChallenge()
	if now = now.Add(time.Minute); s.consumeChallenge(challenge) {
		t.Error("the challenge did not expire")
	}
}
