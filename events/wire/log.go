package wire

import "github.com/effectd/effectd/events"

// A LogReadRequest asks for consecutive entries of the log.
type LogReadRequest struct {
	// From is the sequence number of the first entry to return. The log begins with entry 1.
	From int64 `json:"from"`
	// Limit is the largest number of entries to return. It defaults to 100, and is capped at 500.
	Limit int64 `json:"limit,omitzero"`
}

func (r *LogReadRequest) check() *Error {
	if r.From < 1 {
		return FieldError(InvalidRequest, "from", "must be the number of an entry; the first entry is 1")
	}
	return firstError(CheckAmount("from", r.From), CheckAmount("limit", r.Limit))
}

// A LogPage is the reply to log.read. It has no other members, so that any entry that fitted in a
// message with the headers of its append also fits in a reply.
type LogPage struct {
	// Items contains the stored bytes of each entry. It may be shorter than the limit anywhere in
	// the log, and is empty only if the log ends before the requested entry.
	Items []events.Raw `json:"items"`
}
