package recoverytest

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// The ledger retries only in the entry that settles an attempt, so an absence must not settle one while
// there is no room for the retry.
func TestLostRequestWaitsForDiskSpace(t *testing.T) {
	t.Parallel()
	service := testnode.NewService(t)
	r := testnode.New(t, service, "timeout: 60s", "timeout: 60s\nexpires: 20h\nkeep_trying: true",
		"not_found: true}", "outcome: no_effect, retry: true}\n  auto: true\n  settling_window: 10m")
	skip := r.UseSkippingClock()
	r.Start()
	r.OpenTask("shop", 1000)
	service.SetHandler(testnode.DropConnection)
	lost := r.Submit("r", "lost")
	service.SetHandler(service.RespondOK)
	service.SetQueryHandler(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte(`{"items": []}`)) })
	restartWith := func(settings string) {
		r.Stop()
		r.WriteFile("effectd.yaml", settings)
		r.Start()
	}

	restartWith("disk_reserve: 1048576GiB\n")
	skip(11 * time.Minute)
	var e wire.Effect
	testnode.Eventually(t, "the first query has ended", func() bool {
		e = r.GetEffect(lost.EffectID)
		return e.State != wire.StateUnknown || e.Verdict.Query.Why != ""
	})
	if e.State != wire.StateUnknown || !strings.Contains(e.Verdict.Query.Why, "disk_reserve") {
		t.Fatalf("effect = %s, want it unknown, with the disk as the reason", testnode.FormatEffect(e))
	}

	restartWith("disk_reserve: 1MiB\n")
	skip(time.Minute)
	testnode.Eventually(t, "the next query has settled it", func() bool { return r.GetEffect(lost.EffectID).State == wire.StateSettled })
	testnode.WantSettled(t, r.AwaitOutcome(r.GetEffect(lost.EffectID).Verdict.Latest), events.OutcomeSucceeded)
	if got := service.RequestCount(lost.IdempotencyKey); got != 2 {
		t.Errorf("the service got %d requests, want the lost one and its retry", got)
	}
}
