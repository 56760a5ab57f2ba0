package cli

import (
	"fmt"

	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// CheckLogFormat refuses a log that has not switched yet. Commands call it if such a log would silently
// do less than they promise.
func CheckLogFormat(s *wire.Status) error {
	if s.Format >= events.OldestWrittenLogFormat {
		return nil
	}
	message := fmt.Sprintf("the log is in format %d, and this command needs format %d; nothing was changed", max(s.Format, 1), events.OldestWrittenLogFormat)
	return clierr.Hint(wire.NewError(wire.Unsupported, message),
		"run effectd ledger upgrade while every node runs 0.8.0 to 0.10.0, or stop all nodes and start this version")
}
