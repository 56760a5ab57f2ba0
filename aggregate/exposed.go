package aggregate

import (
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
)

// ExposedOnly reports whether the policy limits the caller to the exposed fields of an effect's
// payload, and if so returns those fields. Callers must still check [State.MaySee].
func (s *State) ExposedOnly(c Caller, e *Effect) (fields events.Raw, limited bool) {
	user, _ := s.User(c.Actor())
	op := s.contract(&e.Prepared.Binding)
	if user.Role == events.RoleProducer || op == nil {
		return nil, false
	}
	context := s.policyContext(e, op.Contract)
	if d, _ := s.authorize(policy.ActionObserve, user, op.Contract, context); d.Allow && s.rules.policy.ShowsPayload(d.Determining) {
		return nil, false
	}
	return exposedFields(context), true
}
