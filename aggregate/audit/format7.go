package audit

import "github.com/effectd/effectd/events"

// describeFormat7Feature names the part of an event that needs log format 7, or returns "".
func describeFormat7Feature(data events.Data) string {
	switch reason := reasonOf(data); reason {
	case events.ReasonSuperseded, events.ReasonReissued, events.ReasonTokenRemoved:
		return "the reason " + string(reason)
	}
	if d, ok := data.(events.Prepared); ok && d.Binding.Retry != nil && d.Binding.Retry.Reissues {
		return "a reissue"
	}
	if _, ok := data.(events.StepReopened); ok {
		return "reopening a step"
	}
	return ""
}

// reasonOf returns the reason with which an event ends an attempt or a step, or "".
func reasonOf(data events.Data) events.Reason {
	switch d := data.(type) {
	case events.Refused:
		return d.Reason
	case events.Settled:
		return d.Reason
	case events.StepEnded:
		return d.Reason
	default:
		return ""
	}
}
