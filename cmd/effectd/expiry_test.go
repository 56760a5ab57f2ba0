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
	do("user", "add", "--role", "auditor", "--expires", "4s", "guest").want(t, 0)
	before, err := client.Dial(parseReadyLine(t, node).NATSURL, filepath.Join(dir, "keys", "guest.nk"), "main", "guest")
	if err != nil {
		t.Fatal(err)
	}
	defer before.Close()
	ended := before.Conn().StatusChanged(nats.RECONNECTING, nats.CLOSED)
	do("user", "list").want(t, 0).wantStdout(t, "EXPIRES")
	eventually(t, "the user is refused", func() bool { return do("list", "--as", "guest").code != 0 })
	if before.Conn().IsConnected() {
		select {
		case <-ended:
		case <-time.After(waitTimeout):
			t.Error("the existing connection stayed open")
		}
	}
	stopNode(t, node)
}
