package console

import (
	"net/http"
	"time"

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
		c.renderSignedOut(w, http.StatusGone, "This sign-in link has already been used or is more than a minute old.")
		return
	}
	name := events.ActorOf(o.who.Tenant, o.who.Principal)
	user, _ := c.node.State().User(name)
	c.render(w, http.StatusOK, "signin", &page{Title: "Sign in", Body: signInPage{User: name, Role: user.Role, Ledger: c.node.State().Head().LedgerID, Link: link}})
}

// signIn starts a session for the user that a sign-in link belongs to.
func (c *Console) signIn(w http.ResponseWriter, r *http.Request) {
	r.Body = http.MaxBytesReader(w, r.Body, maxFormBytes)
	c.completeSignIn(w, r, r.PathValue("link"), c.takeReturnPath(w, r))
}

// completeSignIn consumes a sign-in link, sets the session cookie and redirects to the given path.
func (c *Console) completeSignIn(w http.ResponseWriter, r *http.Request, link, to string) {
	before := ""
	if cookie, err := r.Cookie(c.cookieName(r)); err == nil {
		before = cookie.Value
	}
	secret, ok := c.sessions.startSession(link, before)
	if !ok {
		c.renderSignedOut(w, http.StatusGone, "This sign-in link has already been used or is more than a minute old.")
		return
	}
	c.setCookie(w, r, secret, sessionTTL)
	http.Redirect(w, r, to, http.StatusSeeOther)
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
		if string(sibling.name()) == v.r.PostFormValue("user") {
			v.setCookie(v.w, v.r, sibling.secret, sibling.until.Sub(v.sessions.now()))
			v.redirect("/")
			return
		}
	}
	v.renderRefusal(wire.NewError(wire.Forbidden, "this user is no longer signed in; to sign in again, run effectd console --as NAME"))
}

// signOut signs out every user who is signed in from this browser.
func (v *userRequest) signOut() {
	for _, x := range append(v.sessions.siblings(v.session), v.session) {
		v.sessions.endSession(x.secret)
	}
	v.setCookie(v.w, v.r, "", -time.Second)
	v.redirect("/")
}

// signedOutPage explains how to sign in.
type signedOutPage struct {
	Error string
	Next  string // the page to open after signing in
}

// renderSignedOut renders the sign-in instructions, with an optional error message.
func (c *Console) renderSignedOut(w http.ResponseWriter, status int, why string) {
	c.render(w, status, "signedout", &page{Title: "Sign in", Body: signedOutPage{Error: why}})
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
