package console

import (
	"bytes"
	"cmp"
	"fmt"
	"html/template"
	"io/fs"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// page is what a template shows. Its methods are for templates.
type page struct {
	Title string
	Here  string // the entry of the navigation that it belongs to
	Live  bool   // it follows the ledger
	Body  any
	Said  *notice

	*visit // nil for who is not signed in
}

// notice is what became of a change.
type notice struct {
	Good bool
	Text string
}

// parsePages reads every page with the frame around it.
func parsePages() (map[string]*template.Template, error) {
	frame, err := template.New("").Funcs(inWords).ParseFS(pageFiles, "pages/frame.html", "pages/parts.html")
	if err != nil {
		return nil, fmt.Errorf("the frame of the console: %w", err)
	}
	files, err := fs.Glob(pageFiles, "pages/*.html")
	if err != nil {
		return nil, err
	}
	all := map[string]*template.Template{}
	for _, file := range files {
		name := strings.TrimSuffix(path.Base(file), ".html")
		one, err := frame.Clone()
		if err == nil {
			one, err = one.ParseFS(pageFiles, file)
		}
		if err != nil {
			return nil, fmt.Errorf("page %s of the console: %w", name, err)
		}
		all[name] = one
	}
	return all, nil
}

// render writes a page, or nothing of it.
func (s *Console) render(w http.ResponseWriter, status int, name string, p *page) {
	var text bytes.Buffer
	if err := s.pages[name].ExecuteTemplate(&text, "frame", p); err != nil {
		s.logger.Error("a page of the console cannot be shown", "page", name, "error", err)
		http.Error(w, "this page cannot be shown: the log of the node says why", http.StatusInternalServerError)
		return
	}
	body := text.Bytes()
	if then := p.Then(); then != nil {
		// the page may lack something, and does not say so
		if err := then.then.State.Unread(); err != nil {
			p.history.forget(then)
			p.past = nil
			p.refuse(wire.NewError(wire.LedgerUnavailable, "the past cannot be shown, since the node cannot read what it has put into its temporary directory: open the page again to have the log read anew ("+err.Error()+")"))
			return
		}
		body = stayThere(body, then.at)
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.WriteHeader(status)
	_, _ = w.Write(body)
}

// show writes a page of the user's.
func (v *visit) show(name string, p page) {
	p.visit = v
	if p.Live {
		defer func(began time.Time) { v.followers.took(time.Since(began)) }(v.began)
	}
	if !again(v.r) {
		p.Said = v.session.told()
	}
	p.Live = p.Live && v.past == nil
	v.render(v.w, http.StatusOK, name, &p)
}

// refuse says why something is not done or shown, in the words of the ledger.
func (v *visit) refuse(e *wire.Error) {
	v.render(v.w, e.Code.Status(), "refused", &page{Title: "Refused", visit: v, Body: e})
}

// nowhere answers for a page that there is not.
func (v *visit) nowhere() {
	v.render(v.w, http.StatusNotFound, "nowhere", &page{Title: "No such page", visit: v})
}

// entry is one of the navigation.
type entry struct{ Name, Path, Key string }

// Entries are the pages that the user's role has.
func (p *page) Entries() []entry {
	all := []entry{{"Needs you", "/", "h"}}
	if p.may(wire.EffectList) {
		all = append(all, entry{"Effects", "/effects", "e"}, entry{"Approvals", "/approvals", "a"})
	}
	if p.may(wire.TaskList) {
		all = append(all, entry{"Tasks", "/tasks", "t"})
	}
	all = append(all, entry{"Operations", "/operations", "o"})
	if p.readsLog() {
		all = append(all, entry{"Policy", "/policy", "p"}, entry{"Log", "/log", "l"})
	}
	return all
}

// Follows is the address that tells the page when to read itself again.
func (p *page) Follows() string {
	return p.To("/live", "after", p.seq, "effect", p.r.PathValue("id"))
}

// Then is the point of the log that the page shows; nil: now.
func (p *page) Then() *moment {
	if p.visit == nil {
		return nil
	}
	return p.past
}

// At is that point as addresses name it; empty: now.
func (p *page) At() string {
	if m := p.Then(); m != nil {
		return m.at
	}
	return ""
}

// Present is the address of the same page as it is now.
func (p *page) Present() string {
	q := p.r.URL.Query()
	q.Del("at")
	return (&url.URL{Path: p.r.URL.Path, RawQuery: q.Encode()}).String()
}

// field is a name and a value of an address.
type field struct{ Name, Value string }

// Asked is what the address of the page asks for, beside its point and its cursor.
func (p *page) Asked() (all []field) {
	for name, values := range p.r.URL.Query() {
		if name != "at" && name != "cursor" && values[0] != "" {
			all = append(all, field{name, values[0]})
		}
	}
	slices.SortFunc(all, func(a, b field) int { return cmp.Compare(a.Name, b.Name) })
	return all
}

// Travels reports whether the user may look into the past.
func (p *page) Travels() bool { return p.readsLog() }

// SignedIn reports whether somebody is.
func (p *page) SignedIn() bool { return p.visit != nil }

// User is who is signed in.
func (p *page) User() events.User { return p.user }

// Name is the user's, with its tenant where that is not the usual one.
func (p *page) Name() string {
	if p.user.Tenant == "main" {
		return string(p.user.Principal)
	}
	return string(events.ActorOf(p.user.Tenant, p.user.Principal))
}

// Others are who else has signed in with this browser.
func (p *page) Others() (all []events.Actor) {
	for _, mate := range p.sessions.mates(p.session) {
		all = append(all, mate.name())
	}
	return all
}

// Token is what every form of the page names.
func (p *page) Token() string { return p.session.token }

// Ledger is the id of the ledger.
func (p *page) Ledger() events.LedgerID { return p.node.State().Head().LedgerID }

// Health is how the node stands.
func (p *page) Health() Health { return p.node.Health() }

// To is the address of a page, with names and values of its query.
func (p *page) To(to string, query ...any) string {
	q := url.Values{}
	for i := 0; i+1 < len(query); i += 2 {
		if text := fmt.Sprint(query[i+1]); text != "" {
			q.Set(fmt.Sprint(query[i]), text)
		}
	}
	if len(q) == 0 {
		return to
	}
	return to + "?" + q.Encode()
}

// Ago shows a time by its distance from now, with the exact one behind.
func (p *page) Ago(at events.Instant) template.HTML {
	if at.IsZero() {
		return ""
	}
	d := p.now().Sub(at)
	text := distance(d) + " ago"
	switch {
	case d < 0:
		text = "in " + distance(-d)
	case d < 1e9:
		text = "just now"
	}
	return timeElement(at, text)
}

// static serves the style sheet and the scripts.
func static() http.Handler {
	files := http.FileServerFS(staticFiles)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "no-cache")
		w.Header().Set("ETag", staticTag)
		files.ServeHTTP(w, r)
	})
}
