package console

import (
	"cmp"
	"crypto/rand"
	"crypto/subtle"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/embedded/internal/sso"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

const (
	ssoPath      = "/sign-in/oidc"
	callbackPath = ssoPath + "/callback"

	attemptTTL = 10 * time.Minute // how long a person may take at the provider
	// A session from single sign-on is suspended once the provider has not confirmed it for
	// maxUnchecked (invariant C14). The check begins at the first navigation after recheckAfter, so
	// that a form which has just been opened can still be submitted. Only a check renews the provider's
	// own session, so recheckAfter is well below the usual idle timeouts of 15 or 30 minutes.
	recheckAfter = 5 * time.Minute
	maxUnchecked = time.Hour
	// maxReturnPathBytes limits the memory that a visitor who is not signed in can occupy.
	maxReturnPathBytes = 4 << 10
)

const ssoRequiredMessage = "This console requires single sign-on."

// An attempt is a visit to the provider that has not returned yet.
type attempt struct {
	sso.Attempt
	browser   string        // value of the cookie that binds the attempt to its browser
	session   events.Digest // ID of the browser's session, whose cookie the callback does not receive
	isRecheck bool          // whether the attempt confirms that session, instead of starting one
	next      string
	until     time.Time
}

// attemptStore holds the attempts in memory. The zero value is ready for use.
type attemptStore struct {
	mu      sync.Mutex
	byState map[string]attempt
}

// put stores an attempt. Anyone can begin one, so a full store drops another attempt rather than
// refuse every sign-in until they expire.
func (s *attemptStore) put(a attempt) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byState == nil {
		s.byState = map[string]attempt{}
	}
	for state := range s.byState {
		if len(s.byState) < maxSessionEntries {
			break
		}
		delete(s.byState, state)
	}
	s.byState[a.State] = a
}

// take consumes an attempt if it belongs to the browser, and reports whether it is still valid.
func (s *attemptStore) take(state, browser string, now time.Time) (attempt, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	a, known := s.byState[state]
	if !known || subtle.ConstantTimeCompare([]byte(a.browser), []byte(browser)) != 1 {
		return attempt{}, false
	}
	delete(s.byState, state)
	return a, !now.After(a.until)
}

func (c *Console) isSSORequired() bool { return c.provider != nil && c.provider.Config().Required }

func (c *Console) attemptCookieName(r *http.Request) string { return c.cookieName(r) + "-sso" }

// ssoURL returns the URL that begins single sign-on, or "" if it is disabled. The provider returns
// only to the registered address, so the sign-in begins there too.
func (c *Console) ssoURL(r *http.Request, next string) string {
	if c.provider == nil {
		return ""
	}
	at := url.URL{Path: ssoPath}
	if next != "" {
		at.RawQuery = url.Values{"next": {next}}.Encode()
	}
	if c.origin(r) == c.public {
		return at.String()
	}
	return c.public + at.String()
}

// beginAttempt returns the provider's URL for a sign-in or a check that ends at the path `next`.
// For a check, `signedIn` is the email address of the session's user.
func (c *Console) beginAttempt(w http.ResponseWriter, r *http.Request, next, signedIn string) (string, error) {
	begun, at, err := c.provider.Begin(r.Context(), c.origin(r)+callbackPath, signedIn)
	if err != nil {
		c.logger.Warn("single sign-on is unavailable", "issuer", c.provider.Config().Issuer, "error", err)
		return "", err
	}
	// The browser's tabs share the cookie, so that each of them can finish its own attempt.
	browser := rand.Text()
	if earlier := cookieValue(r, c.attemptCookieName(r)); len(earlier) == len(browser) {
		browser = strings.Clone(earlier)
	}
	if len(next) > maxReturnPathBytes {
		next = "/"
	}
	c.attempts.put(attempt{Attempt: begun, browser: browser, session: c.sessionID(r), isRecheck: signedIn != "",
		next: strings.Clone(sanitizeLocalPath(next)), until: c.sessions.now().Add(attemptTTL)})
	// The provider's redirect is a cross-site request, which would omit a strict cookie.
	http.SetCookie(w, &http.Cookie{Name: c.attemptCookieName(r), Value: browser, Path: "/", HttpOnly: true, Secure: c.isHTTPS(r),
		SameSite: http.SameSiteLaxMode, MaxAge: int(attemptTTL.Seconds())})
	return at, nil
}

func (c *Console) renderProviderUnavailable(w http.ResponseWriter, r *http.Request, next string) {
	c.renderSignInPage(w, r, http.StatusBadGateway, "Single sign-on is unavailable, because the node cannot read the settings of "+
		c.provider.Config().Issuer+". The node's log has the cause. The ledger continues to send effects.", next)
}

// beginSSO sends the browser to the provider.
func (c *Console) beginSSO(w http.ResponseWriter, r *http.Request) {
	next := sanitizeLocalPath(r.URL.Query().Get("next"))
	at, err := c.beginAttempt(w, r, next, "")
	if err != nil {
		c.renderProviderUnavailable(w, r, next)
		return
	}
	http.Redirect(w, r, at, http.StatusSeeOther)
}

// isOverdue reports whether a session is suspended until the provider confirms it.
func (c *Console) isOverdue(x *session) bool {
	return x.isFromSSO() && c.sessions.sinceCheck(x) >= maxUnchecked
}

// recheckIfDue sends a browser that opens a page through the provider if its session is due for a
// check. It reports whether it has responded to r.
func (c *Console) recheckIfDue(w http.ResponseWriter, r *http.Request) bool {
	x := c.sessions.lookup(c.sessionID(r))
	if c.provider == nil || x == nil || !x.isFromSSO() || !isPageRequest(r) || c.sessions.sinceCheck(x) < recheckAfter {
		return false
	}
	user, _ := c.node.State().User(x.name())
	if user.Email == "" { // the session has ended
		return false
	}
	if !c.isOverdue(x) && !c.claimEarlyCheck(x, r) {
		return false
	}
	next := samePageURL(r, r.URL.RawQuery)
	switch at, err := c.beginAttempt(w, r, next, user.Email); {
	case err == nil:
		// The Content-Security-Policy would block a redirect to the provider after a form.
		c.render(w, http.StatusOK, "reload", &page{Title: "One moment", Body: at})
	case c.isOverdue(x):
		c.renderProviderUnavailable(w, r, next)
	default:
		return false
	}
	return true
}

// claimEarlyCheck reports whether r should check a session that is still valid. One request in each
// recheckAfter does, so that an outage does not delay every page. A download never does, because the
// browser would stay on the page that leads to the provider.
func (c *Console) claimEarlyCheck(x *session, r *http.Request) bool {
	if strings.HasSuffix(r.URL.Path, ".csv") || strings.HasSuffix(r.URL.Path, "/proof") {
		return false
	}
	now, last := c.sessions.now(), x.triedCheck.Load()
	if last != nil && now.Sub(*last) < recheckAfter {
		return false
	}
	return x.triedCheck.CompareAndSwap(last, &now)
}

// finishSSO handles the provider's response, and either starts a session or confirms one.
func (c *Console) finishSSO(w http.ResponseWriter, r *http.Request) {
	a, ok := c.attempts.take(r.URL.Query().Get("state"), cookieValue(r, c.attemptCookieName(r)), c.sessions.now())
	if !ok {
		c.renderSignedOut(w, r, http.StatusForbidden, "This sign-in has already been used, has expired, or began in another browser. Sign in again.")
		return
	}
	id, err := c.provider.Finish(r.Context(), a.Attempt, r.URL.Query())
	if a.isRecheck {
		c.finishRecheck(w, r, a, id, err)
		return
	}
	var user events.User
	if err == nil {
		user, err = c.identify(r, id)
	}
	if err != nil {
		c.logger.Warn("single sign-on was refused", "error", err)
		c.renderSignInPage(w, r, http.StatusForbidden, "Sign-in failed: "+policy.Legible(fmt.Sprintf("%.600s", err))+".", a.next)
		return
	}
	grant := c.newGrant(user)
	grant.Account = id.Account
	c.takeReturnPath(w, r) // the attempt has its own
	c.openSession(w, r, grant, a.session, a.next)
}

// identify returns the user who has an identity's email address, and pins the account to that user.
func (c *Console) identify(r *http.Request, id sso.Identity) (events.User, error) {
	if !c.node.IsTrusted() {
		return events.User{}, errors.New("the ledger is not trusted, so its list of users may be out of date; an operator can sign in " +
			"with effectd console on the node's machine")
	}
	c.node.Fresh(r.Context())
	user, known := c.node.State().UserWithEmail(id.Email)
	if !known || user.Expired(c.node.Now()) {
		return user, fmt.Errorf("no current user of this ledger has the address %q; the ledger's owner can add one with effectd user add --email", id.Email)
	}
	if c.node.State().PinnedAccount(user) == id.Account {
		return user, nil
	}
	// The leader decides, because this node may not have seen an earlier sign-in yet.
	err := c.node.PinAccount(r.Context(), id.Email, id.Account)
	if refusal := (*wire.Error)(nil); errors.As(err, &refusal) && refusal.Code == wire.Forbidden {
		return user, fmt.Errorf("%q cannot be used, because %s; ask the ledger's owner", id.Email, refusal.Message)
	}
	if err != nil {
		return user, fmt.Errorf("the ledger cannot record your first sign-in: %w", err)
	}
	return user, nil
}

// finishRecheck confirms a session if the provider has returned the same account with the same
// address, and otherwise ends it.
func (c *Console) finishRecheck(w http.ResponseWriter, r *http.Request, a attempt, id sso.Identity, failure error) {
	x := c.sessions.lookup(a.session)
	if x == nil {
		http.Redirect(w, r, a.next, http.StatusSeeOther)
		return
	}
	if user, _ := c.node.State().User(x.name()); failure != nil || id.Account != x.Account || id.Email != user.Email {
		c.logger.Info("the provider did not confirm a console session", "user", x.name(), "error", cmp.Or(failure, errors.New("the account or its address has changed")))
		c.sessions.endSessions(x)
		c.renderSignInPage(w, r, http.StatusUnauthorized, "You were signed out, because the provider did not confirm your session. Sign in again.", a.next)
		return
	}
	c.sessions.confirm(x)
	http.Redirect(w, r, a.next, http.StatusSeeOther)
}
