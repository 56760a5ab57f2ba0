package words

import (
	"strings"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// Refusal returns a refusal's message with its amounts of money formatted for people. The ledger states
// them in stored units, because programs read its messages and some are in the log. `field` and s are
// those of the refusal, and can be empty.
func (u Units) Refusal(field, message string, s *events.Shortfall) string {
	if s == nil {
		return u.Restate(field, message)
	}
	if _, isMoney := u.Currency(s.Unit); !isMoney {
		return message
	}
	before, after, found := strings.Cut(message, s.Describe(events.StoredAmounts{}))
	if !found { // the wording of an older log format
		return u.Restate(string(s.Unit), message)
	}
	return before + s.Describe(u) + after
}

// AdmitError is [Units.Refusal] for a refused admission.
func (u Units) AdmitError(e *wire.AdmitError) string { return u.Refusal("", e.Message, e.Shortfall) }

// AdmitRefusal converts e to an error. If e is about an amount, its unit moves from the message to the field.
func AdmitRefusal(e *wire.AdmitError) *wire.Error {
	refusal := &wire.Error{Code: e.Code, Message: e.Message, Shortfall: e.Shortfall}
	if e.Shortfall != nil {
		refusal.Field = string(e.Shortfall.Unit)
	} else {
		refusal.Field = unitOfOlderRefusal(e)
	}
	refusal.Message = strings.TrimPrefix(e.Message, refusal.Field+": ")
	return refusal
}

// ApprovalReason returns the reason why p needs approval, with its amounts of money formatted for people.
func (u Units) ApprovalReason(p *wire.Pending) string {
	reason := p.Reason
	for _, l := range p.Limits {
		if _, isMoney := u.Currency(l.Unit); isMoney && l.LimitUse != nil {
			reason = strings.Replace(reason, l.DescribeExcess(l.TaskID, l.Used, events.StoredAmounts{}), l.DescribeExcess(l.TaskID, l.Used, u), 1)
		}
	}
	return reason
}
