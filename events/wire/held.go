package wire

import "github.com/effectd/effectd/events"

// HeldBy is the reason why an admitted effect is still waiting to be claimed and sent. Of the
// possible reasons, only a pause and a hold follow from the log. The dispatcher determines the others
// at run time.
type HeldBy string

// The reasons why an admitted effect may be waiting.
const (
	HeldByRate       HeldBy = "rate"        // the operation's rate limit
	HeldByRetryAfter HeldBy = "retry_after" // the service's Retry-After header, or the delay of a retry
	// the service is unreachable and `on_unreachable` is `wait`
	HeldByUnreachable HeldBy = "unreachable"
	HeldByConcurrency HeldBy = "concurrency" // all of the operation's send slots are in use
	HeldByPause       HeldBy = "paused"      // the effect is paused
	// the operation's latest sends failed, and it sets `hold_after`
	HeldByFailing HeldBy = "failing"
	// a secret is missing, and the operation waits for its service
	HeldByCredential HeldBy = "credential"
)

// Held summarizes a group of admitted effects that belong to the same operation and are waiting for
// the same reason.
type Held struct {
	Operation events.OperationName `json:"operation"`
	HeldBy    HeldBy               `json:"held_by"`
	Effects   int64                `json:"effects"`
	Until     events.Instant       `json:"until,omitzero"`  // time of the next attempt, if known
	Detail    string               `json:"detail,omitzero"` // for example, the connection error
}
