package main

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/tiertest"
)

// An expired user is rejected, even on a connection that was opened before the expiry.
func TestExpiredUserIsRejected(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	dir := newLedgerDir(t)
	node := serve(t, dir)
	do := func(args ...string) cmdResult { t.Helper(); return effectd(t, append(args, "--data", dir)...) }
	do("user", "add", "--role", "auditor", "--expires", "yesterday", "guest").want(t, 2).wantStderr(t, "--expires")
	const lifetime = 4 * time.Second
	began := time.Now()
	do("user", "add", "--role", "auditor", "--expires", lifetime.String(), "guest").want(t, 0)
	switch before, err := client.Dial(parseReadyLine(t, node).NATSURL, filepath.Join(dir, "keys", "guest.nk"), "main", "guest"); {
	case err == nil:
		defer before.Close()
		ended := before.Conn().StatusChanged(nats.RECONNECTING, nats.CLOSED)
		eventually(t, "the existing connection is closed", func() bool { return len(ended) > 0 || !before.Conn().IsConnected() })
	case time.Since(began) < lifetime: // on a stalled machine, the user may have expired already
		t.Fatal(err)
	}
	do("user", "list").want(t, 0).wantStdout(t, "EXPIRES")
	eventually(t, "the user is refused", func() bool { return do("list", "--as", "guest").code != 0 })
	stopNode(t, node)
}
