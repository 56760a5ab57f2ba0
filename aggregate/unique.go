package aggregate

import (
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
)

// keyContract returns the version whose `unique` section governs effects of the version `own`. That
// is the operation's newest unretired version if it has such a section, and `own` otherwise. Before
// log format 4, it is always `own`.
func (s *State) keyContract(own *operation.Contract) *operation.Contract {
	if newest := s.Operation(own.Name, 0); s.Format() >= 4 && newest != nil && newest.Contract.Unique != nil {
		return newest.Contract
	}
	return own
}

// unique returns the `unique` section that governs e now, or nil if there is none.
func (s *State) unique(e *Effect) *operation.Unique {
	op := s.contract(&e.Prepared.Binding)
	if op == nil {
		return nil
	}
	return s.keyContract(op.Contract).Unique
}

// businessKeyOf computes the key that the version `keyed` gives to a payload of the version `own`.
func businessKeyOf(keyed, own *operation.Contract, payload operation.Payload) (string, error) {
	if keyed == own {
		return own.BusinessKey(payload)
	}
	return keyed.BusinessKeyFor(own, own.Exposed(payload))
}

// currentKey returns the business key that e would get if it were prepared now. It returns false if
// that key cannot be computed.
func (s *State) currentKey(e *Effect) (key string, computed bool) {
	op, versions := s.contract(&e.Prepared.Binding), s.rules.versions[e.Operation()]
	if s.Format() < 4 || op == nil {
		return e.BusinessKey(), true
	}
	// The last registered version has given e its key, and governs until it is retired.
	isRolledBack := op.Retired && s.Format() >= 6
	if op == versions[len(versions)-1] && op.Contract.Unique != nil && !isRolledBack {
		return e.BusinessKey(), true
	}
	keyed := s.keyContract(op.Contract)
	if keyed.Unique == nil {
		return "", true
	}
	key, err := keyed.BusinessKeyFor(op.Contract, op.Contract.ExposedOf(e.Prepared))
	return key, err == nil
}

// maxNamedHolders is the largest number of holders that an approver's statement can name.
const maxNamedHolders = 200

// allowsDuplicates reports whether a person may approve e although other effects hold its key.
func (s *State) allowsDuplicates(e *Effect) bool {
	u := s.unique(e)
	return u != nil && u.Approval && (s.Format() < 4 || len(s.keyHolders(e, e.BusinessKey())) <= maxNamedHolders)
}

// isUnapprovedDuplicate reports whether another effect holds e's business key without e's permit
// naming it, or without the governing `unique` section allowing duplicates. Before log format 4, it
// was enough for the permit to name one of the holders.
func (s *State) isUnapprovedDuplicate(e *Effect, at events.Instant) bool {
	others, named := s.rivals(e, forAdmission, at), 0
	for _, h := range others {
		if e.liftedControls().Names(h.EffectID) {
			named++
		}
	}
	if s.Format() < 4 {
		return len(others) > 0 && named == 0
	}
	return len(others) > 0 && (named < len(others) || !s.allowsDuplicates(e))
}
