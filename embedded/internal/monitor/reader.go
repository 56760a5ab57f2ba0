package monitor

import (
	"slices"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
)

// A Reader is the recipient of a list of findings, and determines what the list reveals (invariant
// O5). The zero Reader sees only the findings that belong to no tenant.
type Reader struct {
	isOwner bool
	user    events.User
}

// Owner returns the reader that sees every tenant.
func Owner() Reader { return Reader{isOwner: true} }

// ReaderOf returns the reader for a user.
func ReaderOf(s *aggregate.State, c aggregate.Caller) Reader {
	user, _ := s.User(c.Actor())
	return Reader{user: user}
}

// Caller returns the reader's user, or nil for the owner.
func (r Reader) Caller() *aggregate.Caller {
	if r.isOwner {
		return nil
	}
	return &aggregate.Caller{Tenant: r.user.Tenant, Principal: r.user.Principal}
}

// oversees reports whether the reader may learn about the work of all users of a tenant.
func (r Reader) oversees(t events.Tenant) bool {
	return r.isOwner || r.user.Tenant == t && r.user.Role != events.RoleProducer && r.user.Role != events.RoleExecutor
}

func (r Reader) mayReadAttention() bool {
	return r.isOwner || r.user.Role == events.RoleOperator || r.user.Role == events.RoleAuditor
}

// MayCount reports whether the reader may learn that an effect exists and what state it is in.
func (r Reader) MayCount(s *aggregate.State, e *aggregate.Effect) bool {
	return r.oversees(e.Tenant) || r.maySee(s, e)
}

// maySee reports whether the reader may read an effect. The effect is nil if it was collected.
func (r Reader) maySee(s *aggregate.State, e *aggregate.Effect) bool {
	return r.isOwner || s.MaySee(*r.Caller(), e)
}

func (r Reader) maySeeTask(s *aggregate.State, t *aggregate.Task) bool {
	return r.isOwner || s.MaySeeTask(*r.Caller(), t)
}

// maySeeUser reports whether the reader may learn when a user and its tokens expire.
func (r Reader) maySeeUser(u events.User) bool {
	return r.oversees(u.Tenant) || r.user.Tenant == u.Tenant && r.user.Principal == u.Principal
}

// maySeeAll reports whether the reader may read every effect of an operation in a tenant.
func (r Reader) maySeeAll(s *aggregate.State, t events.Tenant, name events.OperationName) bool {
	return r.isOwner || r.oversees(t) && !slices.ContainsFunc(s.Operations(), func(o *aggregate.Operation) bool {
		return o.Contract.Name == name && s.Observable(r.user, name, o.Contract.Version, "") != policy.CoversAll
	})
}
