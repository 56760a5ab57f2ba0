package wire

import "github.com/effectd/effectd/events"

// HeldBy is the reason why an admitted effect has not been claimed yet. Only a pause is recorded
// in the log. The dispatcher determines the other reasons at run time.
type HeldBy string

// The reasons why an admitted effect may be waiting.
const (
	HeldByRate        HeldBy = "rate"        // the operation's rate limit
	HeldByRetryAfter  HeldBy = "retry_after" // the service's Retry-After header
	HeldByUnreachable HeldBy = "unreachable" // connecting fails, with "on_unreachable: wait"
	HeldByConcurrency HeldBy = "concurrency" // all of the operation's send slots are in use
	HeldByPause       HeldBy = "paused"      // the effect is paused
)

// Held summarizes one operation's admitted effects that are waiting for the same reason.
type Held struct {
	Operation events.OperationName `json:"operation"`
	HeldBy    HeldBy               `json:"held_by"`
	Effects   int64                `json:"effects"`
	Until     events.Instant       `json:"until,omitzero"`  // time of the next try, if known
	Detail    string               `json:"detail,omitzero"` // such as the connection error
}
