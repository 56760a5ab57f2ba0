// Package malformed reads single members of a submitted request that may not be valid as a whole.
package malformed

import (
	"encoding/json/jsontext"
	"encoding/json/v2"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// Step returns a request's run ID and causal ID, even if the rest of the request is invalid.
// An ID that is missing or invalid is empty.
func Step(body []byte) (run events.RunID, step events.CausalID) {
	var ids struct {
		RunID    any `json:"run_id"`
		CausalID any `json:"causal_id"`
	}
	// After a syntax error, the members that precede it are kept.
	_ = json.Unmarshal(body, &ids, jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))
	return events.RunID(ID(ids.RunID)), events.CausalID(ID(ids.CausalID))
}

// IsContinuation reports whether a request is meant as a retry or a correction, even if it is invalid.
func IsContinuation(body []byte) bool {
	var members struct {
		Retry    any `json:"retry"`
		RetryOf  any `json:"retry_of"`
		Replaces any `json:"replaces"`
	}
	_ = json.Unmarshal(body, &members, jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true)) // as in Step
	isSet := func(v any) bool { return v != nil && v != false && v != "" }
	return isSet(members.Retry) || isSet(members.RetryOf) || isSet(members.Replaces)
}

// ID returns v if it is a valid ID, and otherwise "".
func ID(v any) string {
	if id, _ := v.(string); wire.CheckID("id", id) == nil {
		return id
	}
	return ""
}

// Correction returns the members of a malformed request that a stop needs, or the zero value.
func Correction(body []byte) (r wire.SubmitRequest) {
	run, step := Step(body)
	if run == "" || step == "" {
		return r
	}
	var members struct {
		Operation any            `json:"operation"`
		Payload   jsontext.Value `json:"payload"`
		Replaces  any            `json:"replaces"`
		NoRevert  any            `json:"no_revert"`
	}
	_ = json.Unmarshal(body, &members, jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true)) // as in Step
	r.RunID, r.CausalID, r.Replaces = &run, &step, events.EffectID(ID(members.Replaces))
	r.NoRevert, _ = members.NoRevert.(bool)
	payload, err := events.Canonicalize(members.Payload)
	if err != nil {
		r.Payload = body // it equals no earlier payload
		return r
	}
	r.Operation, r.Payload = events.OperationName(ID(members.Operation)), payload
	return r
}
