package words

import (
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

var holds = map[wire.HeldBy]string{
	wire.HeldByRate:        "the operation has reached its rate limit",
	wire.HeldByRetryAfter:  "the service has asked for a delay, or the node waits before it retries",
	wire.HeldByUnreachable: "the service cannot be reached",
	wire.HeldByConcurrency: "the operation has reached its concurrency limit",
	wire.HeldByPause:       "sending is paused",
	wire.HeldByFailing:     "the latest sends failed, so " + DuringHold,
	wire.HeldByCredential:  "a secret that the operation needs is missing",
}

// Hold returns a clause that explains why an admitted effect is waiting, or "" if it is not.
func Hold(by wire.HeldBy) string {
	if text, isKnown := holds[by]; isKnown || by == "" {
		return text
	}
	return "the node gives the reason " + string(by) // it is newer than this program
}

// ResumeRisk is the risk of ending a hold before a test has succeeded.
const ResumeRisk = "if the cause remains, more sends fail and can become unknown"

// ResourceHold is the `held_detail` of an effect whose resource is held, while its version is not.
func ResourceHold(name events.OperationName) string { return describeOwnHolds("resources", name) }

// TaskHold is the `held_detail` of an effect whose task is held, while its version is not.
func TaskHold(name events.OperationName) string { return describeOwnHolds("tasks", name) }

func describeOwnHolds(scopes string, name events.OperationName) string {
	return "only the failing " + scopes + " are held, and effectd attention --held lists them; effectd resume --operation " +
		string(name) + " ends their holds at once, but " + ResumeRisk
}
