package endpoint

import (
	"strings"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file checks reply subjects, which the sender chooses and the NATS server does not check
// (invariant N2).

// mayReplyTo reports whether a reply may be published on a subject. If the subject is in a user's
// inbox, mayBeSender decides.
func mayReplyTo(reply string, mayBeSender func(owner Caller) bool) bool {
	rest, isInbox := strings.CutPrefix(reply, wire.InboxPrefix)
	if !isInbox {
		return strings.HasPrefix(reply, wire.CrossAccountPrefix) // the server refuses it from a client
	}
	tenant, rest, _ := strings.Cut(rest, ".")
	principal, _, hasMore := strings.Cut(rest, ".")
	switch {
	case tenant == string(events.SystemTenant):
		return false
	case hasMore && events.ValidToken(tenant) && events.ValidToken(principal):
		return mayBeSender(Caller{events.Tenant(tenant), events.Principal(principal)})
	}
	return true // such as a library's default inbox, to which no user of the account can subscribe
}

// mayBeSender reports whether a user can have published a request.
func (s *Service) mayBeSender(r Request, user Caller) bool {
	if r.Caller != (Caller{}) {
		return user == r.Caller
	}
	return s.mayPublish == nil || s.mayPublish(user, r.Subject)
}
