package wire

import "github.com/effectd/effectd/events"

// A ChangesRequest asks for the caller's effects that have changed after a cursor. If there are
// none, it waits for the next change until the timeout.
type ChangesRequest struct {
	// After is the cursor of the previous page. If it is empty, the first page is returned.
	After     string `json:"after,omitzero"`
	Limit     int64  `json:"limit,omitzero"`
	TimeoutMS int64  `json:"timeout_ms,omitzero"`
}

func (r *ChangesRequest) check() *Error {
	return firstError(CheckAmount("limit", r.Limit), CheckMS("timeout_ms", r.TimeoutMS))
}

// Changes is a page of a producer's effects, in the order of their last change.
type Changes struct {
	Items []*Effect `json:"items"`
	// Cursor continues after this page. Store it only after the items have been handled.
	Cursor string `json:"cursor"`
	// Incomplete is set if a final state may be missing or abridged, because part of the ledger's
	// history was lost or because the page contains a collected effect.
	Incomplete bool            `json:"incomplete,omitzero"`
	Position   events.Position `json:"position"`
}
