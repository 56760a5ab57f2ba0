package wire

import "github.com/effectd/effectd/events"

// HeldBy is the reason why an admitted effect has not been claimed yet. Only a pause is recorded
// in the log. The dispatcher determines the other reasons at run time.
type HeldBy string

// The reasons for which an admitted effect waits.
const (
	HeldByRate        HeldBy = "rate"        // the operation's rate limit
	HeldByRetryAfter  HeldBy = "retry_after" // the service's Retry-After header
	HeldByUnreachable HeldBy = "unreachable" // connecting fails, with "on_unreachable: wait"
	HeldByConcurrency HeldBy = "concurrency" // all send slots of the operation are in use
	HeldByPause       HeldBy = "paused"      // a pause covers the effect
)

// Held summarizes the admitted effects of one operation that wait for the same reason.
type Held struct {
	Operation events.OperationName `json:"operation"`
	HeldBy    HeldBy               `json:"held_by"`
	Effects   int64                `json:"effects"`
	Until     events.Instant       `json:"until,omitzero"`  // the next try, if it is known
	Detail    string               `json:"detail,omitzero"` // such as the connection error
}
