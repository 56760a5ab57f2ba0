package aggregate

import "github.com/effectd/effectd/events"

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
