package console

import (
	"html"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/sso"
	"github.com/effectd/effectd/embedded/internal/ssotest"
	"github.com/effectd/effectd/events"
)

var refreshPattern = regexp.MustCompile(`http-equiv="refresh" content="0; url=([^"]*)"`)

// A session from single sign-on works only within an hour of the provider's last confirmation
// (invariant C14).
func TestSessionIsCheckedHourly(t *testing.T) {
	t.Parallel()
	w, p, ana := rehearsal.New(), ssotest.New(t), ssotest.As("1", "ana@example.org")
	users, account := slices.Clone(w.State.Users()), events.Account{Issuer: p.URL, Subject: "1"}
	user := &users[slices.IndexFunc(users, func(u events.User) bool { return u.Role == events.RoleAuditor })]
	user.Email = "ana@example.org"
	w.Do(aggregate.ChangeAccess{Users: users})
	w.Do(aggregate.PinAccount{Email: user.Email, Account: account})
	now := time.Now()
	clock := func() time.Time { return now }
	c, err := New(Config{Node: fakeNode{World: w}, Logger: slog.New(slog.DiscardHandler), Now: clock,
		Provider: sso.New(home.OIDCConfig{Issuer: p.URL, ClientID: ssotest.ClientID}, func() string { return ssotest.ClientSecret }, clock)})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	var cookies []*http.Cookie
	signIn := func() {
		g := c.newGrant(*user)
		g.Account = account
		secret, _ := c.sessions.startSession(g, "")
		cookies = []*http.Cookie{{Name: "effectd", Value: secret}}
	}
	get := func(path, destination string) *httptest.ResponseRecorder {
		r, response := httptest.NewRequest(http.MethodGet, "http://localhost"+path, nil), httptest.NewRecorder()
		r.Header.Set("Sec-Fetch-Dest", destination)
		for _, cookie := range cookies {
			r.AddCookie(cookie)
		}
		c.ServeHTTP(response, r)
		cookies = append(cookies, response.Result().Cookies()...)
		return response
	}
	wantStatus := func(when, destination string, want int) {
		t.Helper()
		if got := get("/policy", destination); got.Code != want || refreshPattern.MatchString(got.Body.String()) {
			t.Fatalf("%s: status = %d, want %d without a check\n%s", when, got.Code, want, got.Body)
		}
	}
	check := func(as ssotest.Behavior) *httptest.ResponseRecorder {
		t.Helper()
		p.Set(as)
		page := get("/policy?a=1", "document").Body.String()
		to := refreshPattern.FindStringSubmatch(page)
		if to == nil || !strings.Contains(to[1], "prompt=none") || !strings.Contains(to[1], "login_hint=ana%40example.org") {
			t.Fatalf("want a silent visit to the provider that names the account, got:\n%s", page)
		}
		return get(p.Authorize(t, html.UnescapeString(to[1])), "document")
	}

	signIn()
	now = now.Add(recheckAfter - 1)
	wantStatus("before the check is due", "document", http.StatusOK)
	now = now.Add(1)
	if got := check(ana).Header().Get("Location"); got != "/policy?a=1" {
		t.Errorf("the check returned to %q, want the requested page", got)
	}
	now = now.Add(time.Hour - 1)
	p.Set(ssotest.Behavior{IsOffline: true})
	wantStatus("in an outage within the hour", "document", http.StatusOK)
	now = now.Add(1)
	wantStatus("in an outage after an hour", "document", http.StatusBadGateway)
	wantStatus("a script after an hour", "empty", http.StatusUnauthorized)
	check(ana)
	wantStatus("after the outage", "document", http.StatusOK)
	now = now.Add(sessionTTL - time.Hour)
	wantStatus("after twelve hours", "document", http.StatusUnauthorized)

	// A person who keeps working visits the provider before its idle timeout, even after an outage.
	signIn()
	now = now.Add(7 * time.Minute)
	p.Set(ssotest.Behavior{IsOffline: true})
	wantStatus("in a short outage", "document", http.StatusOK)
	p.Set(ana)
	wantStatus("just after a failed check", "document", http.StatusOK)
	now = now.Add(7 * time.Minute)
	check(ana)

	for what, as := range map[string]ssotest.Behavior{"disabled": {}, "another account": ana.With("sub", "2"), "another address": ana.With("email", "a@example.org")} {
		signIn()
		now = now.Add(recheckAfter)
		check(as)
		wantStatus(what, "document", http.StatusUnauthorized)
	}
}
