package aggregate

import (
	"fmt"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events/wire"
)

// This file refuses the requests that a contract of log format 1 would send with a wrong amount.

// Miscalculated says why a version cannot send a payload.
const Miscalculated = "was registered in log format 1, whose arithmetic gives this payload a wrong cost or request, as 1998 for int(19.99 * 100.0)"

// checkArithmetic refuses a payload that the contract miscalculates. A queued request waits for the next version, as it
// would for the end of a pause. If that version exists, the request has named its own, and waiting cannot help.
func (c Prepare) checkArithmetic(s *State, contract *operation.Contract) *wire.Error {
	if !contract.Miscalculates(c.Payload, c.Request.Precondition) {
		return nil
	}
	code, next := wire.Unsupported, "the owner must increase the version in the operation's file, and run effectd policy apply"
	if newest := s.Operation(contract.Name, 0).Contract; newest.Format >= formatWithExactArithmetic {
		next = fmt.Sprintf(`request the step under version %d, with "replaces" if it has an attempt`, newest.Version)
	} else if c.Queued != 0 {
		code = wire.Paused
	}
	return wire.FieldError(code, "operation", fmt.Sprintf("version %d %s; %s", contract.Version, Miscalculated, next))
}

// arithmeticObstacle explains that a contract would miscalculate another attempt with e's payload, or returns "".
// The exposed fields stand in for a protected payload.
func arithmeticObstacle(contract *operation.Contract, e *Effect) string {
	if contract.Format >= formatWithExactArithmetic {
		return ""
	}
	kept := e.Prepared.Payload
	if e.Prepared.PayloadRef != "" {
		kept = e.Prepared.Exposed
	}
	if payload, err := operation.ParsePayload(kept); err != nil || !contract.Miscalculates(payload, e.Prepared.Binding.Precondition) {
		return ""
	}
	return "its version " + Miscalculated + "; its producer can replace it under a new version"
}
