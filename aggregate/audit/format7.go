package audit

import (
	"slices"

	"github.com/effectd/effectd/events"
)

// describeFormat7Feature names the part of an event that needs log format 7, or returns "".
func describeFormat7Feature(data events.Data) string {
	switch reason := reasonOf(data); reason {
	case events.ReasonSuperseded, events.ReasonReissued, events.ReasonTokenRemoved:
		return "the reason " + string(reason)
	}
	if d, ok := data.(events.Prepared); ok && d.Binding.Retry != nil && d.Binding.Retry.Reissues {
		return "a reissue"
	}
	if feature := describeFormat7CallFeature(data); feature != "" {
		return feature
	}
	if events.AttributionOf(data) != (events.Attribution{}) {
		return "the author of a change"
	}
	switch data.(type) {
	case events.StepReopened:
		return "reopening a step"
	case events.NodeStopped, events.PayloadShredded:
		return "the event " + string(data.Type())
	default:
		return ""
	}
}

// describeFormat7CallFeature is the part of [describeFormat7Feature] that concerns who performs an effect.
func describeFormat7CallFeature(data events.Data) string {
	var required []events.Guarantee
	switch d := data.(type) {
	case events.CallEnded:
		return "the late end of a call"
	case events.Dispatched:
		if d.Process != nil {
			return "the process of a call"
		}
	case events.Unknown:
		if d.Ending != "" {
			return "the ending of a call"
		}
	case events.Prepared:
		required = d.Require
	case events.TaskOpened:
		required = d.Require
	default:
	}
	if slices.Contains(required, events.GuaranteeSentByNode) {
		return "the guarantee sent_by_node"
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
