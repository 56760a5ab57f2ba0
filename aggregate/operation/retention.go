package operation

import (
	"time"

	"github.com/effectd/effectd/events"
)

// Defaults and limits for stored responses.
const (
	DefaultResponseKeep = 7 * 24 * time.Hour

	maxResponseRetention    = 365 * 24 * time.Hour
	maxStoredResponseSize   = 16 << 10 // bytes
	maxReturnedResponseSize = 1 << 20  // bytes
)

func (c *compiler) parseResponseRetention(out *Contract, s section) {
	keep, returned := s.get("response_keep"), s.get("return_response")
	out.ResponseKeep = c.parseDurationValue(keep, 0, maxResponseRetention, DefaultResponseKeep)
	out.ResponseKeepDeclared = keep != nil
	out.ReturnResponse = c.parseBoolValue(returned)
	out.ReturnHidden = c.parseBoolValue(s.get("return_hidden"))
	switch {
	case out.ReturnHidden && !out.ReturnResponse:
		c.errorf(s.get("return_hidden"), `this setting requires "return_response: true"`)
	case out.ReturnResponse && out.Kind == KindFile:
		c.errorf(returned, "the file adapter does not produce a response, so there is nothing to return")
	case out.ReturnResponse && out.ResponseKeep == 0:
		c.errorf(returned, "this setting requires \"response_keep\" to be greater than 0s")
	}
}

// ResponseLimit returns how many bytes of a response body to store for the given outcome. Pass ""
// if the outcome is unknown. A result of zero means that the response is not stored at all.
func (c *Contract) ResponseLimit(outcome events.Outcome) int {
	switch {
	case c.ReturnResponse:
		return maxReturnedResponseSize
	case c.ResponseKeep == 0, outcome == events.OutcomeSucceeded:
		return 0
	case c.Payload == PayloadProtected && c.Kind != KindCaller: // a producer chooses the text that it reports
		return 0
	default:
		return maxStoredResponseSize
	}
}
