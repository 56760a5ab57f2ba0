package console

import (
	"encoding/json/v2"
	"net/http"
	"sync"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
)

// A userRequest is one HTTP request from a signed-in user.
type userRequest struct {
	*Console
	w       http.ResponseWriter
	r       *http.Request
	session *session
	who     endpoint.Caller
	user    events.User
	began   time.Time
	// last log entry when the request began; the page is at least this up to date
	seq  uint64
	past *pastState // past ledger state to show, or nil to show the current state

	health    func() Health                       // computed at most once
	supported map[contractVersion]map[string]bool // cache of [userRequest.contractGuarantees]

	exceptionReads int // see [maxExceptionsPerPage]
}

// maxFormBytes limits the size of a form.
const maxFormBytes = 1 << 20

// requireSession wraps a page handler with the session and CSRF checks.
func (c *Console) requireSession(show func(*userRequest)) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if c.recheckIfDue(w, r) {
			return
		}
		v := c.authenticateRequest(w, r)
		switch {
		case v == nil && isCrossSiteNavigation(r):
			c.reloadSameSite(w, r)
		case v == nil:
			c.promptSignIn(w, r)
		case r.Method == http.MethodPost && !v.hasValidToken():
			v.renderRefusal(wire.NewError(wire.Forbidden, "this form belongs to a session that has ended; reload the page"))
		case v.loadPastState():
			show(v)
		}
	})
}

// authenticateRequest authenticates a request. It returns nil if the request does not have a valid
// session.
func (c *Console) authenticateRequest(w http.ResponseWriter, r *http.Request) *userRequest {
	open := c.sessions.lookup(c.sessionID(r))
	if open == nil || c.isOverdue(open) {
		return nil
	}
	c.node.Fresh(r.Context()) // catch up with the log first (invariant C8)
	state := c.node.State()
	user, valid := c.grantee(state, open.grant)
	if !valid {
		if state.Seq() >= open.Seq { // a projection that is being rebuilt may not have the user yet
			c.sessions.endSessions(open)
		}
		return nil
	}
	who := endpoint.Caller{Tenant: user.Tenant, Principal: user.Principal}
	return &userRequest{Console: c, w: w, r: r, session: open, who: who, user: user, began: time.Now(), seq: state.Seq(),
		health: sync.OnceValue(func() Health { return c.node.Health(aggregate.Caller(who)) }), supported: map[contractVersion]map[string]bool{}}
}

// hasValidToken reports whether the submitted form includes this session's CSRF token (invariant
// C2).
func (v *userRequest) hasValidToken() bool {
	v.r.Body = http.MaxBytesReader(v.w, v.r.Body, maxFormBytes)
	return v.session.hasToken(v.r.PostFormValue("token"))
}

// canUseVerb reports whether the user's role is allowed to use verb.
func (v *userRequest) canUseVerb(verb wire.Verb) bool {
	return verb.Spec().Allows(v.user.Role)
}

// redirect sends the browser to path.
func (v *userRequest) redirect(path string) { http.Redirect(v.w, v.r, path, http.StatusSeeOther) }

// caller returns the user's identity for authorization checks.
func (v *userRequest) caller() aggregate.Caller {
	return aggregate.Caller{Tenant: v.who.Tenant, Principal: v.who.Principal}
}

// call sends a request to the ledger as the signed-in user (invariant C1). It fails if the user's
// name has been reassigned to another user since the HTTP request began.
func call[Reply any](v *userRequest, verb wire.Verb, request any) (Reply, *wire.Error) {
	var none Reply
	// Check that the name still belongs to the same user.
	if user, known := v.node.State().User(v.caller().Actor()); !known || user.Identity() != v.user.Identity() {
		return none, wire.NotInTable()
	}
	result, refusal := v.node.Ask(endpoint.Request{Caller: v.who, Verb: verb, Subject: wire.APISubject(v.who.Tenant, v.who.Principal, verb), Body: events.CanonicalOf(request)})
	if refusal != nil {
		return none, refusal
	}
	reply, ok := result.(Reply)
	if text, remote := result.(events.Raw); remote {
		ok = json.Unmarshal(text, &reply) == nil
	}
	// This indicates either a bug or that the leader is running a different version of effectd.
	if !ok {
		v.logger.Error("the console received an unexpected reply from the ledger", "verb", verb)
		return none, wire.NewError(wire.LedgerUnavailable, "the console cannot parse the ledger's reply")
	}
	return reply, nil
}
