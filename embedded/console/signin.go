package console

import (
	"net/http"
	"slices"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// signInPage is the data for the confirmation page that a sign-in link opens.
type signInPage struct {
	User   events.Actor
	Role   events.Role
	Ledger events.LedgerID
	Link   string // empty if the link is no longer valid
}

// serveSignInConfirmation serves the confirmation page for a sign-in link, which shows the user
// that the link belongs to.
func (c *Console) serveSignInConfirmation(w http.ResponseWriter, r *http.Request) {
	link := r.PathValue("link")
	o, ok := c.sessions.peekSignInLink(link)
	if !ok {
		c.renderSignedOut(w, r, http.StatusGone, "This sign-in link has already been used or is more than a minute old.")
		return
	}
	name := o.name()
	user, _ := c.node.State().User(name)
	c.render(w, http.StatusOK, "signin", &page{Title: "Sign in", Body: signInPage{User: name, Role: user.Role, Ledger: c.node.State().Head().LedgerID, Link: link}})
}

// signIn starts a session for the user that a sign-in link belongs to.
func (c *Console) signIn(w http.ResponseWriter, r *http.Request) {
	r.Body = http.MaxBytesReader(w, r.Body, maxFormBytes)
	to := c.takeReturnPath(w, r)
	g, ok := c.sessions.consumeSignInLink(r.PathValue("link"))
	if !ok {
		c.renderSignedOut(w, r, http.StatusGone, "This sign-in link has already been used or is more than a minute old.")
		return
	}
	c.openSession(w, r, g, c.sessionID(r), to)
}

// newGrant returns the grant for a user who has just proved their identity.
func (c *Console) newGrant(u events.User) grant {
	return grant{Tenant: u.Tenant, Principal: u.Principal, Key: u.PublicKey, Seq: c.node.State().Seq()}
}

// grantee returns the user of a grant, and reports whether the grant is still valid (invariant C4).
// The settings may have changed since the sign-in, because sessions survive a restart.
func (c *Console) grantee(s *aggregate.State, g grant) (events.User, bool) {
	u, known := s.User(g.name())
	switch {
	case !known || u.PublicKey != g.Key || u.Expired(c.node.Now()):
		return u, false
	case g.isFromSSO():
		return u, c.provider != nil && c.node.IsTrusted() && c.provider.Config().Issuer == g.Account.Issuer && s.PinnedAccount(u) == g.Account
	case c.isSSORequired():
		return u, g.IsLocal
	}
	return u, g.Passkey == "" || slices.ContainsFunc(s.Passkeys(u), func(p events.Passkey) bool { return p.ID == g.Passkey })
}

// openSession starts a session next to the session `before`, sets its cookie and redirects to the
// given path.
func (c *Console) openSession(w http.ResponseWriter, r *http.Request, g grant, before events.Digest, to string) {
	secret, ok := c.sessions.startSession(g, before)
	if !ok {
		c.renderSignedOut(w, r, http.StatusTooManyRequests, "This node has too many sessions. Try again after one has ended.")
		return
	}
	c.setCookie(w, r, secret, sessionTTL)
	http.Redirect(w, r, to, http.StatusSeeOther)
}

// sessionID returns the ID of the session that the request's cookie names.
func (c *Console) sessionID(r *http.Request) events.Digest {
	return sessionIDOf(cookieValue(r, c.cookieName(r)))
}

// cookieValue returns a cookie's value, or "" if the request does not have the cookie.
func cookieValue(r *http.Request, name string) string {
	if cookie, err := r.Cookie(name); err == nil {
		return cookie.Value
	}
	return ""
}

// setCookie sets the session cookie. A negative lifetime deletes it.
func (c *Console) setCookie(w http.ResponseWriter, r *http.Request, secret string, life time.Duration) {
	c.setNamedCookie(w, r, c.cookieName(r), secret, life)
}

func (c *Console) setNamedCookie(w http.ResponseWriter, r *http.Request, name, value string, life time.Duration) {
	http.SetCookie(w, &http.Cookie{Name: name, Value: value, Path: "/", HttpOnly: true, Secure: c.isHTTPS(r), SameSite: http.SameSiteStrictMode, MaxAge: int(life.Seconds())})
}

// switchUser switches to another user who is signed in with the same browser.
func (v *userRequest) switchUser() {
	for _, sibling := range v.sessions.siblings(v.session) {
		if string(sibling.name()) != v.r.PostFormValue("user") {
			continue
		}
		if secret, ok := v.sessions.reissue(sibling); ok {
			v.setCookie(v.w, v.r, secret, sibling.Until.Sub(v.sessions.now()))
			v.redirect("/")
			return
		}
	}
	v.renderRefusal(wire.NewError(wire.Forbidden, "this user is no longer signed in; to sign in again, run effectd console --as NAME"))
}

// signOut signs out every user who is signed in from this browser.
func (v *userRequest) signOut() {
	v.sessions.endSessions(append(v.sessions.siblings(v.session), v.session)...)
	v.setCookie(v.w, v.r, "", -time.Second)
	v.redirect("/")
}

// signedOutPage explains how to sign in.
type signedOutPage struct {
	Error         string
	Next          string // the page to open after signing in
	SSO           string // the URL that begins single sign-on, if it is enabled
	IsSSORequired bool
}

// renderSignedOut renders the sign-in instructions with an error message.
func (c *Console) renderSignedOut(w http.ResponseWriter, r *http.Request, status int, why string) {
	c.renderSignInPage(w, r, status, why, "")
}

// renderSignInPage renders the sign-in instructions, with an optional error message and an optional
// page to open afterward.
func (c *Console) renderSignInPage(w http.ResponseWriter, r *http.Request, status int, why, next string) {
	c.render(w, status, "signedout", &page{Title: "Sign in", Body: signedOutPage{Error: why, Next: next, SSO: c.ssoURL(r, next), IsSSORequired: c.isSSORequired()}})
}

// isCrossSiteNavigation reports whether r resulted from following a link on another site. The
// browser omits the SameSite cookie from such a request, but sends the cookie once the console
// reloads the page.
func isCrossSiteNavigation(r *http.Request) bool {
	return r.Method == http.MethodGet && r.Header.Get("Sec-Fetch-Site") == "cross-site" && r.Header.Get("Sec-Fetch-Mode") == "navigate"
}

// reloadSameSite makes the browser request the same page again from the console's origin.
func (c *Console) reloadSameSite(w http.ResponseWriter, r *http.Request) {
	c.render(w, http.StatusOK, "reload", &page{Title: "One moment", Body: samePageURL(r, r.URL.RawQuery)})
}
