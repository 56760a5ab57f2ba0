package aggregate

import (
	"time"

	"github.com/effectd/effectd/events"
)

// SentKeysFile explains the placeholder in [UnblockCommand].
const SentKeysFile = "FILE lists the idempotency keys and any business keys of the actions that the service has performed, " +
	"one on each line, and must reach back before the gap"

// UnblockCommand returns the command that lets an operation accept new effects after a gap. It is
// never suggested without the keys, because a repeated request would then be sent again.
func UnblockCommand(name events.OperationName) string {
	return "effectd ledger confirm-place --allow " + string(name) + " --already-sent FILE"
}

// HowToUnblock returns [UnblockCommand] with its explanation.
func HowToUnblock(name events.OperationName) string {
	return UnblockCommand(name) + "; " + SentKeysFile
}

// CutoffWarning returns the warning for a newly registered operation that accepts new effects only
// until the given ledger time, which is not [Never]. The missing history may have had that operation too.
func (s *State) CutoffWarning(name events.OperationName, until events.Instant) string {
	when := " is blocked"
	if until > s.head.Time {
		when += " from " + s.head.Clock.WallTime(until).Time().UTC().Format(time.RFC3339)
	}
	return "operation " + string(name) + when + ", because of a gap in the ledger's history; if no other copy of the ledger has sent it, run " +
		"effectd ledger confirm-place --allow " + string(name) + "; otherwise add --already-sent FILE; " + SentKeysFile
}
