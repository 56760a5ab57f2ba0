package embedded_test

import (
	"strings"
	"testing"

	"github.com/effectd/effectd/events/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// Only the leader sees a request for an expired task, and logs nothing about it. Every node warns.
func TestEveryNodeWarnsAboutAnExpiredTask(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	_, writer, standby := startLeaderAndStandby(t, newService(t))
	standby.opts.API = "127.0.0.1:0"
	standby.restart()
	brief := newTaskOpenRequest("brief", 1000)
	brief.ExpiresAt, brief.ExpiresInMS = "", 1
	mustOpenTask(t, writer.userClient("operator"), brief)
	eventually(t, "the task has expired", func() bool { return writer.getTask("brief").ExpiresAt <= writer.status().Time })
	request := newChargeRequest("r", "late", 5)
	request.TaskID = "brief"
	token, _ := writer.issueToken("producer")
	_, err := standby.newHTTPAPIClient(token).Submit(t.Context(), wire.SubmitRequest{PrepareRequest: request})
	wantRefusal(t, err, wire.Expired)

	warns := func(f *fixture) bool {
		return strings.Contains(f.node.Standing().Warnings, "requests for task brief are being refused")
	}
	eventually(t, "both nodes warn", func() bool { return warns(writer) && warns(standby) })
	writer.submit("r", "late") // under another task
	eventually(t, "neither node warns", func() bool { return !warns(writer) && !warns(standby) })
}
