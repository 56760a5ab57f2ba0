package recoverytest

import (
	"fmt"
	"strings"
	"testing"

	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

// sizeLimitsYAML returns a configuration that sets every size limit to the given value.
func sizeLimitsYAML(each string) string {
	text := "limits: {log_bytes: SIZE, live_bytes: SIZE}\n"
	for _, key := range []string{"spool_bytes", "feed_bytes", "denial_bytes", "request_bytes", "payload_bytes"} {
		text += key + ": SIZE\n"
	}
	return strings.ReplaceAll(text, "SIZE", each)
}

// After any size limit is raised or lowered, the node still starts and accepts effects, and all of
// its auxiliary streams still work (specification section 14).
func TestNodeWorksAfterSizeChanges(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	r := testnode.New(t, testnode.NewService(t)) // the ledger is created with the default size limits
	for i, settings := range []string{
		sizeLimitsYAML("1MiB"), sizeLimitsYAML("8GiB"), "feed_bytes: 100MiB\n", sizeLimitsYAML("2MiB"), "", sizeLimitsYAML("1TiB"), sizeLimitsYAML("3MiB"),
	} {
		r.WriteFile("effectd.yaml", settings)
		r.Start()
		if i == 0 {
			r.OpenTask("shop", 1_000_000)
		}
		testnode.WantSettled(t, r.Submit("r", fmt.Sprint(i)), events.OutcomeSucceeded)
		testnode.Eventually(t, "every stream works with\n"+settings, func() bool {
			s := r.Status()
			return s.Feed.Reason == "" && s.Feed.Behind == 0 && s.Heads.Signing && s.Heads.Size > 0 && s.Intake.Serving
		})
		r.Stop()
	}
}
