package wire

import "github.com/effectd/effectd/events"

// A ChangesRequest asks for the caller's changed effects and denied requests after a cursor. If there
// are none, it waits for the next one until the timeout.
type ChangesRequest struct {
	// After is the cursor of the previous page. If it is empty, the first page is returned.
	After     string `json:"after,omitzero"`
	Limit     int64  `json:"limit,omitzero"`
	TimeoutMS int64  `json:"timeout_ms,omitzero"`
}

func (r *ChangesRequest) check() *Error {
	return firstError(CheckAmount("limit", r.Limit), CheckMS("timeout_ms", r.TimeoutMS))
}

// Changes is a page of a producer's effects, in the order of their last change, and of its denied requests.
type Changes struct {
	Items []*Effect `json:"items"`
	// Denied has the queued requests that were denied, oldest first. Handle it after Items. It is nil
	// before log format 9.
	Denied []DeniedRequest `json:"denied,omitzero"`
	// Cursor continues after this page. Store it only after the page has been handled.
	Cursor string `json:"cursor"`
	// Incomplete is set if a final state may be missing or abridged, because part of the ledger's
	// history was lost or because the page contains a collected effect.
	Incomplete bool `json:"incomplete,omitzero"`
	// DeniedIncomplete is set if denials may have been dropped. `effect.get` tells what is still known
	// about a request.
	DeniedIncomplete bool            `json:"denied_incomplete,omitzero"`
	Position         events.Position `json:"position"`
}

// IsEmpty reports whether the page has nothing to handle but its cursor.
func (c *Changes) IsEmpty() bool {
	return len(c.Items)+len(c.Denied) == 0 && !c.Incomplete && !c.DeniedIncomplete
}

// A DeniedRequest is a queued request that was denied. Code, Field and Message are those of its [Denial].
type DeniedRequest struct {
	RunID    events.RunID    `json:"run_id"`
	CausalID events.CausalID `json:"causal_id"`
	Code     Code            `json:"code"`
	Field    string          `json:"field,omitzero"`
	Message  string          `json:"message"`
	// Advice is [AdviceAskOperator] if the step may have taken effect in spite of the denial.
	Advice Advice `json:"advice,omitzero"`
	// EffectID is the step's latest attempt, if the step has one. The request was then a retry or a
	// correction, and that attempt still has the step's outcome.
	EffectID events.EffectID `json:"effect_id,omitzero"`
}
