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
	return clierr.Hint(wire.NewError(wire.Unsupported, message), "the log switches when only nodes of this version run; see docs/operations/upgrading.md")
}
