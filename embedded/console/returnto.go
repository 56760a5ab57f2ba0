package console

import (
	"net/http"
	"net/url"
	"strings"
	"time"
)

// A user who opens a page while signed out is returned to that page after signing in. The passkey
// sign-in form passes the page's path in a form field. The path is also stored in a cookie, because
// a sign-in link from `effectd console` opens in another tab.

// returnTTL is the lifetime of the cookie that stores the return path.
const returnTTL = 10 * time.Minute

func (c *Console) returnCookieName(r *http.Request) string { return c.cookieName(r) + "-next" }

// isPageRequest reports whether r comes from a user navigating to a page, as opposed to a
// background request by the browser or a script.
func isPageRequest(r *http.Request) bool {
	dest := r.Header.Get("Sec-Fetch-Dest")
	return r.Method == http.MethodGet && (dest == "" || dest == "document") && !isRefresh(r) && r.URL.Path != "/live"
}

// promptSignIn renders the sign-in page for a request without a session.
func (c *Console) promptSignIn(w http.ResponseWriter, r *http.Request) {
	next := ""
	if isPageRequest(r) && r.URL.RequestURI() != "/" {
		next = sanitizeLocalPath(r.URL.RequestURI())
		c.setNamedCookie(w, r, c.returnCookieName(r), url.QueryEscape(next), returnTTL)
	}
	c.renderSignInPage(w, r, http.StatusUnauthorized, "", next)
}

// takeReturnPath returns the path of the page to open after signing in, and deletes the cookie that
// stored the path.
func (c *Console) takeReturnPath(w http.ResponseWriter, r *http.Request) string {
	next := r.PostFormValue("next")
	if cookie, err := r.Cookie(c.returnCookieName(r)); err == nil {
		c.setNamedCookie(w, r, cookie.Name, "", -time.Second)
		if next == "" {
			next, _ = url.QueryUnescape(cookie.Value) // empty if the cookie's value is malformed
		}
	}
	return sanitizeLocalPath(next)
}

// samePageURL returns the URL of the requested page with a different query string. It guards
// against a decoded path that starts with two slashes, which a browser would interpret as a link to
// another site.
func samePageURL(r *http.Request, query string) string {
	return sanitizeLocalPath((&url.URL{Path: r.URL.Path, RawQuery: query}).String())
}

// sanitizeLocalPath returns path if a browser would resolve it within the console, and "/"
// otherwise. Browsers drop tabs and line breaks, and read a backslash as a slash. [http.Redirect] also
// resolves ".." within a fragment.
func sanitizeLocalPath(path string) string {
	isUnsafe := func(r rune) bool { return r < ' ' || r == 0x7f || r == '\\' || r == '#' }
	if _, err := url.Parse(path); err != nil || !strings.HasPrefix(path, "/") || strings.HasPrefix(path, "//") || strings.ContainsFunc(path, isUnsafe) {
		return "/"
	}
	return path
}
