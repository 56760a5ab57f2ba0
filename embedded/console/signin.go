package console

import (
	"net/http"
	"net/url"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// welcome is the page of a link.
type welcome struct {
	User   events.Actor
	Role   events.Role
	Ledger events.LedgerID
	Link   string // empty: it does not sign in any more
}

// offerSignIn shows whom a link signs in.
func (s *Console) offerSignIn(w http.ResponseWriter, r *http.Request) {
	link := r.PathValue("link")
	o, ok := s.sessions.offered(link)
	if !ok {
		s.signedOut(w, http.StatusGone, "This link has signed somebody in already, or is older than a minute.")
		return
	}
	name := events.ActorOf(o.who.Tenant, o.who.Principal)
	user, _ := s.node.State().User(name)
	s.render(w, http.StatusOK, "signin", &page{Title: "Sign in", Body: welcome{User: name, Role: user.Role, Ledger: s.node.State().Head().LedgerID, Link: link}})
}

// signIn opens the session of a link.
func (s *Console) signIn(w http.ResponseWriter, r *http.Request) {
	s.begin(w, r, r.PathValue("link"), "/")
}

// begin uses a link up, and shows a page to whom it signs in.
func (s *Console) begin(w http.ResponseWriter, r *http.Request, link, to string) {
	before := ""
	if cookie, err := r.Cookie(s.cookieOf(r)); err == nil {
		before = cookie.Value
	}
	secret, ok := s.sessions.begin(link, before)
	if !ok {
		s.signedOut(w, http.StatusGone, "This link has signed somebody in already, or is older than a minute.")
		return
	}
	s.setCookie(w, r, secret, sessionLife)
	http.Redirect(w, r, to, http.StatusSeeOther)
}

// setCookie gives a browser the secret of a session for a time, or takes it back.
func (s *Console) setCookie(w http.ResponseWriter, r *http.Request, secret string, life time.Duration) {
	http.SetCookie(w, &http.Cookie{Name: s.cookieOf(r), Value: secret, Path: "/", HttpOnly: true, Secure: s.encrypted(r), SameSite: http.SameSiteStrictMode, MaxAge: int(life.Seconds())})
}

// switchUser goes on as another user who has signed in with the same browser.
func (v *visit) switchUser() {
	for _, mate := range v.sessions.mates(v.session) {
		if string(mate.name()) == v.r.PostFormValue("user") {
			v.setCookie(v.w, v.r, mate.secret, mate.until.Sub(v.sessions.now()))
			v.goTo("/")
			return
		}
	}
	v.refuse(wire.NewError(wire.Forbidden, "this user is not signed in any more: effectd console --as NAME"))
}

// signOut ends all sessions of the browser.
func (v *visit) signOut() {
	for _, x := range append(v.sessions.mates(v.session), v.session) {
		v.sessions.end(x.secret)
	}
	v.setCookie(v.w, v.r, "", -time.Second)
	v.goTo("/")
}

// signedOut says how to sign in.
func (s *Console) signedOut(w http.ResponseWriter, status int, why string) {
	s.render(w, status, "signedout", &page{Title: "Sign in", Body: why})
}

// arrived reports a page that was opened by a link on another site: the browser has kept the cookie
// back, and sends it when the page is opened from here.
func arrived(r *http.Request) bool {
	return r.Method == http.MethodGet && r.Header.Get("Sec-Fetch-Site") == "cross-site" && r.Header.Get("Sec-Fetch-Mode") == "navigate"
}

// openAgain has the browser open the same page from here.
func (s *Console) openAgain(w http.ResponseWriter, r *http.Request) {
	here := (&url.URL{Path: r.URL.Path, RawQuery: r.URL.RawQuery}).String()
	s.render(w, http.StatusOK, "again", &page{Title: "One moment", Body: here})
}
