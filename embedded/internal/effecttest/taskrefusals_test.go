package effecttest

import (
	"strings"
	"testing"

	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// Only the leader sees a request for an expired task, and logs nothing about it. Every node warns.
func TestEveryNodeWarnsAboutAnExpiredTask(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	_, writer, standby := testnode.StartLeaderAndStandby(t, testnode.NewService(t))
	standby.Opts.API = "127.0.0.1:0"
	standby.Restart()
	brief := testnode.NewTaskOpenRequest("brief", 1000)
	brief.ExpiresAt, brief.ExpiresInMS = "", 1
	testnode.MustOpenTask(t, writer.UserClient("operator"), brief)
	testnode.Eventually(t, "the task has expired", func() bool { return writer.GetTask("brief").ExpiresAt <= writer.Status().Time })
	request := testnode.NewChargeRequest("r", "late", 5)
	request.TaskID = "brief"
	token, _ := writer.IssueToken("producer")
	_, err := standby.NewHTTPAPIClient(token).Submit(t.Context(), wire.SubmitRequest{PrepareRequest: request})
	testnode.WantRefusal(t, err, wire.Expired)

	warns := func(f *testnode.Fixture) bool {
		return strings.Contains(f.Node.Standing().Warnings, "requests for task brief are being refused")
	}
	testnode.Eventually(t, "both nodes warn", func() bool { return warns(writer) && warns(standby) })
	writer.Submit("r", "late") // under another task
	testnode.Eventually(t, "neither node warns", func() bool { return !warns(writer) && !warns(standby) })
}
