package console

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

var operatorGrant = grant{Tenant: "main", Principal: "operator", Key: "key"}

// Links expire after a minute, and sessions after twelve hours.
func TestLinksAndSessionsExpire(t *testing.T) {
	now, file := time.Now(), filepath.Join(t.TempDir(), "sessions.json")
	restart := func() *sessionStore {
		return newSessionStore(func() time.Time { return now }, file, slog.New(slog.DiscardHandler))
	}
	s := restart()
	late, _ := s.newSignInLink(operatorGrant)
	now = now.Add(time.Minute + 1)
	if _, ok := s.peekSignInLink(late); ok {
		t.Error("a link older than a minute is offered")
	}
	if _, ok := s.consumeSignInLink(late); ok {
		t.Error("a link older than a minute signs in")
	}
	link, _ := s.newSignInLink(operatorGrant)
	now = now.Add(time.Minute)
	g, ok := s.consumeSignInLink(link)
	if !ok {
		t.Fatal("a link that is a minute old does not sign in")
	}
	secret, _ := s.startSession(g, "")
	if saved, err := os.ReadFile(file); err != nil || strings.Contains(string(saved), secret) {
		t.Errorf("saved sessions = %s, %v; want them without the cookie", saved, err)
	}
	now = now.Add(12 * time.Hour)
	s = restart()
	if x := s.lookup(sessionIDOf(secret)); x == nil || x.grant != operatorGrant {
		t.Errorf("session after twelve hours = %+v, want the operator's", x)
	}
	now = now.Add(1)
	if s.lookup(sessionIDOf(secret)) != nil {
		t.Error("a session outlives twelve hours")
	}
	challenge, _ := s.newChallenge()
	now = now.Add(time.Minute)
	if s.consumeChallenge(challenge) {
		t.Error("the challenge did not expire")
	}
}

func TestDamagedSessionFileOnlySignsOut(t *testing.T) {
	for _, text := range []string{"", "{", "[null]", `[{"id": 1}]`} {
		file := filepath.Join(t.TempDir(), "sessions.json")
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		s := newSessionStore(time.Now, file, slog.New(slog.DiscardHandler))
		if secret, _ := s.startSession(operatorGrant, ""); len(s.open) != 1 || s.lookup(sessionIDOf(secret)) == nil {
			t.Errorf("sessions after %q and a sign-in = %v, want only the new one", text, s.open)
		}
	}
}

func TestUserCannotUseUpSessions(t *testing.T) {
	now := time.Now()
	s := newSessionStore(func() time.Time { return now }, "", nil)
	auditor, _ := s.startSession(grant{Tenant: "main", Principal: "auditor"}, "")
	oldest, _ := s.startSession(operatorGrant, "")
	for range maxSessionsPerUser {
		now = now.Add(time.Second)
		s.startSession(operatorGrant, "")
	}
	if len(s.open) != maxSessionsPerUser+1 || s.lookup(sessionIDOf(oldest)) != nil || s.lookup(sessionIDOf(auditor)) == nil {
		t.Errorf("%d sessions, want the auditor's and the operator's newest %d", len(s.open), maxSessionsPerUser)
	}
}

// Whatever the file contains, a user can sign in, and that session survives a restart.
func FuzzSessionFile(f *testing.F) {
	f.Add(`[{"id":"` + strings.Repeat("0a", 32) + `","browser":"b","token":"t","until":"2100-01-01T00:00:00Z","checked":"2026-01-01T00:00:00+23:00"},null]`)
	file := filepath.Join(f.TempDir(), "sessions.json")
	f.Fuzz(func(t *testing.T, text string) {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		start := func() *sessionStore { return newSessionStore(time.Now, file, slog.New(slog.DiscardHandler)) }
		secret, _ := start().startSession(operatorGrant, "")
		if x := start().lookup(sessionIDOf(secret)); x == nil || x.grant != operatorGrant {
			t.Errorf("session after a restart = %+v, want the operator's", x)
		}
	})
}
