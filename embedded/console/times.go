package console

import (
	"net/http"
	"time"
)

// The choice between relative and absolute times belongs to the browser, so a cookie stores it.

const timesCookieTTL = 365 * 24 * time.Hour

func (c *Console) timesCookieName(r *http.Request) string { return c.cookieName(r) + "-times" }

// HasAbsoluteTimes reports whether the user has asked for dates and times instead of ages.
func (p *page) HasAbsoluteTimes() bool {
	return p.SignedIn() && cookieValue(p.r, p.timesCookieName(p.r)) == "absolute"
}

// URL returns the address at which the page can be opened again.
func (p *page) URL() string {
	if p.r.Method != http.MethodGet {
		return sanitizeLocalPath(p.Here)
	}
	return samePageURL(p.r, p.r.URL.RawQuery)
}

// chooseTimes stores the user's choice, and returns to the page.
func (v *userRequest) chooseTimes() {
	life := -time.Second
	if v.r.PostFormValue("times") == "absolute" {
		life = timesCookieTTL
	}
	v.setNamedCookie(v.w, v.r, v.timesCookieName(v.r), "absolute", life)
	v.redirect(sanitizeLocalPath(v.r.PostFormValue("next")))
}
