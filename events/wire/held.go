package wire

import (
	"cmp"
	"slices"

	"github.com/effectd/effectd/events"
)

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
	// the latest sends of the effect's version failed, and `hold_after` applies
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
	// OlderVersion is set if some of the effects are held as "failing" under a version that has a newer
	// one, so that a resume would not end their hold. Detail then describes that hold.
	OlderVersion bool `json:"older_version,omitzero"`
}

// A Hold is the wait of one task or resource, apart from the other effects of its operation's version.
// If it names neither, the whole version is held.
type Hold struct {
	Operation events.OperationName `json:"operation"`
	Version   int64                `json:"version"`
	TaskID    events.TaskID        `json:"task_id,omitzero"`  // set if a task is held
	Resource  string               `json:"resource,omitzero"` // set if a resource is held
	// HeldBy is "failing", or "retry_after" if the service has only requested a delay.
	HeldBy HeldBy         `json:"held_by"`
	Since  events.Instant `json:"since"`
	// Until is the time of the next test, or the end of the delay. It is absent once a test is due.
	Until events.Instant `json:"until,omitzero"`
	// Status is that of the response to the latest failed send, if any.
	Status int64 `json:"status,omitzero"`
	// Throttled is set if that response only asked for a later try.
	Throttled bool  `json:"throttled,omitzero"`
	Effects   int64 `json:"effects,omitzero"` // the number of waiting effects
}

// AddHeld adds waiting effects to groups, which are sorted by operation and reason.
func AddHeld(groups []Held, held Held) []Held {
	i, found := slices.BinarySearchFunc(groups, held, func(a, b Held) int {
		return cmp.Or(cmp.Compare(a.Operation, b.Operation), cmp.Compare(a.HeldBy, b.HeldBy))
	})
	if !found {
		return slices.Insert(groups, i, held)
	}
	group := &groups[i]
	group.Effects += held.Effects
	if held.OlderVersion && !group.OlderVersion {
		group.OlderVersion, group.Detail = true, held.Detail
	}
	return groups
}
