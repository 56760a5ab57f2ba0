package safeguard

import (
	"context"
	"fmt"
	"io/fs"
	"strings"
	"syscall"
	"testing"

	"github.com/effectd/effectd/embedded/internal/backupstore"
	"github.com/effectd/effectd/events/eventlog"
)

func TestLateBackupBlamesOnlyWhatHasFailed(t *testing.T) {
	const location, servers = "check that the backup is reachable", "check the NATS servers"
	for _, c := range []struct {
		err  error
		want string
	}{
		{nil, "an update has not finished"},
		{fmt.Errorf("%w: direct get: timed out", eventlog.ErrUnavailable), servers},
		{wrapPayloadReadError(context.DeadlineExceeded), servers},
		{backupstore.ErrUnreachable, location},
		{&fs.PathError{Op: "write", Path: "log.jsonl", Err: syscall.ENOSPC}, location},
	} {
		var b Backup
		if c.err != nil {
			b.failure.Store(&backupFailure{err: c.err})
		}
		if got := b.describeDelay(); !strings.Contains(got, c.want) {
			t.Errorf("after %v: %q, want %q", c.err, got, c.want)
		}
	}
}
