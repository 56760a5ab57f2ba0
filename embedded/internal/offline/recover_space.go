package offline

import (
	"errors"
	"fmt"
)

// ErrNoRoom is matched by the error of a recovery that exceeds a size limit or the disk.
var ErrNoRoom = errors.New("the ledger does not fit")

// checkPayloadsFit returns an error unless a payload stream with the given limit can hold `bytes`.
func (rec *recovery) checkPayloadsFit(bytes, limit int64) error {
	if bytes < limit { // the server refuses a message that would fill the stream exactly
		return nil
	}
	return fmt.Errorf("%w: its protected payloads need %s, but payload_bytes is %s; set payload_bytes to at least %s in %s",
		ErrNoRoom, formatSize(bytes+1), formatSize(limit), formatSize(withHeadroom(bytes)), rec.node.dir.Home.ConfigFile())
}

// withHeadroom returns a limit with which a ledger that needs the given size can accept new work.
func withHeadroom(bytes int64) int64 { return bytes + max(bytes/4, 1<<20) }

// formatSize rounds a size up to a value that effectd.yaml accepts.
func formatSize(bytes int64) string {
	const mib, gib = 1 << 20, 1 << 30
	if bytes >= 10*gib || bytes > 0 && bytes%gib == 0 {
		return fmt.Sprint((bytes+gib-1)/gib, "GiB")
	}
	return fmt.Sprint((bytes+mib-1)/mib, "MiB")
}
