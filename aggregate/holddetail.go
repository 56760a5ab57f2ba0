package aggregate

import (
	"fmt"
	"strings"

	"github.com/effectd/effectd/events"
)

// HoldDetail explains the hold of a held effect, and the way out. It returns "" if the effect only has
// to wait for its service.
func (s *State) HoldDetail(e *Effect) string {
	name, version := e.Operation(), e.Prepared.Binding.OperationVersion
	if !s.IsHeldInOlderVersion(e) {
		return s.RejectedCredential(name)
	}
	detail := fmt.Sprintf("version %d is held apart from the newer version %d, and effectd attention shows how to continue its effects",
		version, s.newestVersionNumber(name))
	if cause := s.describeRejection(s.Operation(name, version)); cause != "" {
		return cause + "; " + detail
	}
	return detail
}

// describeRejection names the secrets of a version that is held after a 401, and otherwise returns "".
func (s *State) describeRejection(op *Operation) string {
	if op == nil || !op.Contract.ShowsSecrets() {
		return ""
	}
	h := s.HoldOfVersion(op.Contract.Name, op.Contract.Version)
	status := h.Status
	if s.Format() < 7 {
		status = s.head.Failing[op.Contract.Name].Status
	}
	if !h.InForce() || status != 401 {
		return ""
	}
	return "the service responded with 401 to the credential in " + strings.Join(op.Contract.SentSecrets(), ", ")
}

// RejectedCredential explains the hold of an operation's newest version after a 401, and how to send its
// backlog. It returns "" for any other hold.
func (s *State) RejectedCredential(name events.OperationName) string {
	op := s.Operation(name, 0)
	cause := s.describeRejection(op)
	switch {
	case cause == "":
		return ""
	case op.Contract.CredentialIdentity != "": // the permits stay valid
		return cause + "; after you replace it, effectd resume --operation " + string(name) + " sends the backlog"
	case s.Format() < 6:
		return cause
	}
	return cause + "; after you replace it, effectd retry --operation " + string(name) + " --cause credential_changed sends the backlog with the new one"
}
