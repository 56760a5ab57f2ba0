package console

import (
	"net/http"
	"slices"
	"time"

	"github.com/go-json-experiment/json"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/embedded/natsserver"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
)

// visit is one request of a user who is signed in.
type visit struct {
	*Console
	w       http.ResponseWriter
	r       *http.Request
	session *session
	who     endpoint.Caller
	user    events.User
	began   time.Time
	seq     uint64  // of the ledger when the visit began: the page has all up to there
	past    *moment // that the page shows; nil: now
}

// mostSent bounds a form, in bytes.
const mostSent = 1 << 20

// visited serves a page to who is signed in.
func (s *Console) visited(show func(*visit)) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		v := s.visit(w, r)
		switch {
		case v == nil && arrived(r):
			s.openAgain(w, r)
		case v == nil:
			s.signedOut(w, http.StatusUnauthorized, "")
		case r.Method == http.MethodPost && !v.authentic():
			v.refuse(wire.NewError(wire.Forbidden, "this form is of a session that has ended: open the page again"))
		case v.travel():
			show(v)
		}
	})
}

// visit finds the session of a request; nil without one. A session ends with its user, and with the
// key that it was opened by (C4).
func (s *Console) visit(w http.ResponseWriter, r *http.Request) *visit {
	cookie, err := r.Cookie(s.cookieOf(r))
	if err != nil {
		return nil
	}
	open := s.sessions.of(cookie.Value)
	if open == nil {
		return nil
	}
	s.node.Fresh(r.Context()) // C8
	state := s.node.State()
	user, known := state.User(events.ActorOf(open.who.Tenant, open.who.Principal))
	if !known || !s.opens(user, open.key) || user.Expired(s.node.Now()) {
		s.sessions.end(cookie.Value)
		return nil
	}
	return &visit{Console: s, w: w, r: r, session: open, who: open.who, user: user, began: time.Now(), seq: state.Seq()}
}

// authentic reports whether a form is one of this session (C2).
func (v *visit) authentic() bool {
	v.r.Body = http.MaxBytesReader(v.w, v.r.Body, mostSent)
	return v.session.names(v.r.PostFormValue("token"))
}

// may reports whether the role of the user asks a verb at all.
func (v *visit) may(verb wire.Verb) bool { return slices.Contains(natsserver.Verbs(v.user.Role), verb) }

// goTo has the browser open another page.
func (v *visit) goTo(path string) { http.Redirect(v.w, v.r, path, http.StatusSeeOther) }

// caller is the user, as the rules name them.
func (v *visit) caller() aggregate.Caller {
	return aggregate.Caller{Tenant: v.who.Tenant, Principal: v.who.Principal}
}

// ask asks the ledger as the user (C1), and not as another one who has got the name meanwhile.
func ask[Reply any](v *visit, verb wire.Verb, request any) (Reply, *wire.Error) {
	var none Reply
	// since the visit began
	if user, known := v.node.State().User(v.caller().Actor()); !known || user.Identity() != v.user.Identity() {
		return none, wire.NotInTable()
	}
	answer, refusal := v.node.Ask(endpoint.Request{Caller: v.who, Verb: verb, Subject: wire.APISubject(v.who.Tenant, v.who.Principal, verb), Body: events.CanonicalOf(request)})
	if refusal != nil {
		return none, refusal
	}
	reply, ok := answer.(Reply)
	if text, far := answer.(events.Raw); far {
		ok = json.Unmarshal(text, &reply) == nil
	}
	if !ok { // a defect of the program, or a leader of another version
		v.logger.Error("the console does not know this answer", "verb", verb)
		return none, wire.NewError(wire.LedgerUnavailable, "the console does not understand the answer of the ledger")
	}
	return reply, nil
}
