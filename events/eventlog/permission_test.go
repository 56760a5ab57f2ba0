package eventlog

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/events"
)

// An auditor can read the log with only the permissions to get messages and stream info. If the
// auditor tries to append, the error mentions the permission violation.
func TestAuditorCanReadButNotAppend(t *testing.T) {
	srv := startServer(t, t.TempDir(),
		&server.User{Username: "owner", Password: "p"},
		&server.User{Username: "auditor", Password: "p", Permissions: &server.Permissions{
			Publish:   &server.SubjectPermission{Allow: []string{"$JS.API.STREAM.INFO.EFFECTS", "$JS.API.DIRECT.GET.EFFECTS", "$JS.API.STREAM.MSG.GET.EFFECTS"}},
			Subscribe: &server.SubjectPermission{Allow: []string{"_INBOX.main.auditor.>"}},
		}})
	owner, err := Create(testContext(t), connect(t, srv.ClientURL(), nats.UserInfo("owner", "p")), Config{LedgerID: testLedgerID})
	if err != nil {
		t.Fatal(err)
	}
	list := newTestEntries(11, "a", 0)
	appendAll(t, owner, list[:10])
	ctx, refused := context.WithCancel(testContext(t))
	defer refused()
	js := connect(t, srv.ClientURL(), nats.UserInfo("auditor", "p"), nats.CustomInboxPrefix("_INBOX.main.auditor"),
		nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) { refused() }))
	auditor, err := Attach(testContext(t), js, Config{LedgerID: testLedgerID, AckWait: time.Hour, Poll: time.Millisecond})
	if err != nil {
		t.Fatal(err)
	}
	wantEntries(t, mustReadAll(t, auditor), list[:10])
	got, err := collectEntries(testContext(t), auditor, 1, events.ZeroDigest, 10)
	wantError(t, err, errStopTailing)
	wantEntries(t, got, list[:10])

	err = auditor.Append(ctx, list[10])
	wantError(t, err, ErrAppendUnknown)
	if !strings.Contains(strings.ToLower(err.Error()), "permissions violation") {
		t.Fatal(err)
	}
	wantEntries(t, mustReadAll(t, owner), list[:10])
}
