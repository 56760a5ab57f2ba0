package console

import (
	"bytes"
	"cmp"
	"fmt"
	"html/template"
	"io"
	"io/fs"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// page is the data passed to a template. Templates call its exported methods.
type page struct {
	Title  string
	Here   string // path of the active navigation entry
	Live   bool   // whether the page refreshes when the ledger changes
	Body   any
	Notice *notice

	*userRequest // nil if the user is not signed in
}

// A notice is a flash message with the result of an action.
type notice struct {
	Good    bool
	IsMuted bool // a good notice without color, because it appears above an unrelated call
	Text    string
	// link to the next waiting effect, shown after the user approves or denies one
	Next *nextApprovalLink
}

// A pageSet has the template of each page, by name. A page is parsed when it is first shown, because
// parsing them all would take more than half of a node's startup time.
type pageSet map[string]func() (*template.Template, error)

func newPageSet(units words.Units, state func() *aggregate.State) (pageSet, error) {
	files, err := fs.Glob(pageFiles, "pages/*.html")
	if err != nil {
		return nil, err
	}
	pages := pageSet{}
	for _, file := range files {
		pages[strings.TrimSuffix(path.Base(file), ".html")] = sync.OnceValues(func() (*template.Template, error) {
			return template.New("").Funcs(templateFuncs).Funcs(amountFuncs(units)).Funcs(timeFuncs(state)).
				ParseFS(pageFiles, "pages/frame.html", "pages/parts.html", "pages/decision.html", "pages/toolcall.html", file)
		})
	}
	return pages, nil
}

// execute writes one part of the named page. The part "frame" is the whole page.
func (s pageSet) execute(w io.Writer, name, part string, data any) error {
	parsed, err := s[name]()
	if err != nil {
		return err
	}
	return parsed.ExecuteTemplate(w, part, data)
}

// render buffers a page and then writes it, so that a failure never sends a partial page.
func (c *Console) render(w http.ResponseWriter, status int, name string, p *page) {
	var text bytes.Buffer
	if err := c.pages.execute(&text, name, "frame", p); err != nil {
		c.logger.Error("cannot render console page", "page", name, "error", err)
		http.Error(w, "cannot render this page; see the node's log for the cause", http.StatusInternalServerError)
		return
	}
	body := text.Bytes()
	if then := p.Then(); then != nil {
		// If a record of the past state could not be read, the page may be missing data without any
		// sign of it, so show an error instead.
		if err := then.then.State.Unread(); err != nil {
			p.past = nil
			if p.history.discardUnreadable(then, err) {
				c.render(w, http.StatusOK, "replaying", &page{Title: "Reading the log", userRequest: p.userRequest, Body: 0})
				return
			}
			p.renderRefusal(wire.NewError(wire.LedgerUnavailable, "cannot show the ledger as it was at that point, because the node's temporary store is unreadable ("+err.Error()+"); reload the page to replay the log from the beginning"))
			return
		}
		body = addAtParamToLinks(body, then.at)
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.WriteHeader(status)
	_, _ = w.Write(body)
}

// showPage renders a page for the signed-in user.
func (v *userRequest) showPage(name string, p page) {
	p.userRequest = v
	if p.Live {
		defer func(began time.Time) { v.followers.recordCost(time.Since(began)) }(v.began)
	}
	if !isRefresh(v.r) {
		p.Notice = v.session.takeNotice()
	}
	p.Live = p.Live && v.past == nil
	v.render(v.w, http.StatusOK, name, &p)
}

// renderRefusal renders an error page that shows the message of e.
func (v *userRequest) renderRefusal(e *wire.Error) {
	v.render(v.w, e.Code.Status(), "refused", &page{Title: refusalHeading(e), userRequest: v, Body: e})
}

// notFound renders the 404 page.
func (v *userRequest) notFound() {
	v.render(v.w, http.StatusNotFound, "notfound", &page{Title: "Page not found", userRequest: v})
}

// A navEntry is a link in the navigation bar.
type navEntry struct{ Name, Path, Key string }

// Entries returns the navigation links for the user's role.
func (p *page) Entries() []navEntry {
	all := []navEntry{{"Needs you", "/", "h"}}
	if p.canUseVerb(wire.EffectList) {
		all = append(all, navEntry{"Effects", "/effects", "e"}, navEntry{"Approvals", "/approvals", "a"})
	}
	if p.canUseVerb(wire.TaskList) {
		all = append(all, navEntry{"Tasks", "/tasks", "t"})
	}
	if p.May(wire.LedgerReport) {
		all = append(all, navEntry{"Spend", "/spend", "s"})
	}
	all = append(all, navEntry{"Operations", "/operations", "o"})
	if p.canReadLog() {
		all = append(all, navEntry{"Policy", "/policy", "p"}, navEntry{"Log", "/log", "l"})
	}
	return all
}

// CanSearch reports whether the user may search for effects.
func (p *page) CanSearch() bool { return p.canUseVerb(wire.EffectList) }

// LiveURL returns the URL of the event stream that triggers the page's refreshes.
func (p *page) LiveURL() string {
	if p.Here == "/approvals" {
		return p.To("/live", "after", p.seq, "inbox", 1)
	}
	return p.To("/live", "after", p.seq, "effect", p.r.PathValue("id"))
}

// Then returns the past ledger state that the page shows, or nil if it shows the current state.
func (p *page) Then() *pastState {
	if p.userRequest == nil {
		return nil
	}
	return p.past
}

// At returns the value of the "at" query parameter, which selects a past ledger state. It returns
// "" if the page shows the current state.
func (p *page) At() string {
	if m := p.Then(); m != nil {
		return m.at
	}
	return ""
}

// Present returns the URL of this page without the "at" parameter, so that it shows the current
// ledger state.
func (p *page) Present() string {
	q := p.r.URL.Query()
	q.Del("at")
	return samePageURL(p.r, q.Encode())
}

// A queryParam is the name and value of a query parameter.
type queryParam struct{ Name, Value string }

// Params returns the page's query parameters, except "at" and the cursors.
func (p *page) Params() (all []queryParam) {
	for name, values := range p.r.URL.Query() {
		if name != "at" && name != "cursor" && name != "after" && values[0] != "" {
			all = append(all, queryParam{name, values[0]})
		}
	}
	slices.SortFunc(all, func(a, b queryParam) int { return cmp.Compare(a.Name, b.Name) })
	return all
}

// CanViewPast reports whether the user is allowed to view past ledger states on this page.
func (p *page) CanViewPast() bool { return p.canReadLog() && p.Here != "/spend" }

// SignedIn reports whether a user is signed in.
func (p *page) SignedIn() bool { return p.userRequest != nil }

// User returns the signed-in user.
func (p *page) User() events.User { return p.user }

// Name returns the user's name, qualified with the tenant unless the user is in the default tenant.
func (p *page) Name() string {
	if p.user.Tenant == "main" {
		return string(p.user.Principal)
	}
	return string(events.ActorOf(p.user.Tenant, p.user.Principal))
}

// Others returns the other users who are signed in from this browser.
func (p *page) Others() (all []events.Actor) {
	for _, sibling := range p.sessions.siblings(p.session) {
		all = append(all, sibling.name())
	}
	return all
}

// Token returns the CSRF token that every form must include.
func (p *page) Token() string { return p.session.Token }

// Ledger returns the ledger ID.
func (p *page) Ledger() events.LedgerID { return p.node.State().Head().LedgerID }

// Health returns the node's health.
func (p *page) Health() Health { return p.health() }

// May reports whether the user's role is allowed to use verb. It always returns false on a page
// that shows a past ledger state.
func (p *page) May(verb wire.Verb) bool { return p.past == nil && p.canUseVerb(verb) }

// pageItem is the data for a partial template that needs both the page and one item.
type pageItem struct {
	*page
	It any
}

// With pairs the page with an item, so that both can be passed to a partial template.
func (p *page) With(it any) pageItem { return pageItem{p, it} }

// To builds a URL from a path and a list of alternating query parameter names and values.
func (p *page) To(to string, query ...any) string { return buildURL(to, query...) }

func buildURL(to string, query ...any) string {
	q := url.Values{}
	for i := 0; i+1 < len(query); i += 2 {
		name, text := fmt.Sprint(query[i]), fmt.Sprint(query[i+1])
		if q.Set(name, text); text == "" {
			q.Del(name)
		}
	}
	if len(q) == 0 {
		return to
	}
	return to + "?" + q.Encode()
}

// Ago renders a time relative to now, with the exact time as a tooltip.
func (p *page) Ago(at events.Instant) template.HTML {
	if at.IsZero() {
		return ""
	}
	at = p.clock().WallTime(at)
	if p.HasAbsoluteTimes() {
		return timeElement(at, at.Time().Format("2006-01-02 15:04:05 UTC"))
	}
	d := p.clock().WallTime(p.now()).Sub(at)
	text := words.ApproxDuration(d) + " ago"
	switch {
	case d < 0:
		text = "in " + words.ApproxDuration(-d)
	case d < 1e9:
		text = "just now"
	}
	return timeElement(at, text)
}

// staticHandler serves the style sheet and the scripts.
func staticHandler() http.Handler {
	files := http.FileServerFS(staticFiles)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "no-cache")
		w.Header().Set("ETag", staticETag)
		files.ServeHTTP(w, r)
	})
}
