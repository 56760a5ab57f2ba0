package effecttest

import (
	"fmt"
	"testing"

	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

func readPayloadUsage(t *testing.T, r *testnode.Fixture) wire.Payloads {
	t.Helper()
	u, err := r.UserClient("operator").Usage(t.Context())
	testnode.Must(t, err)
	return u.Payloads
}

func TestPayloadStoreGrowsWithTheLogUnlessItsSizeIsSet(t *testing.T) {
	t.Parallel()
	for _, isExternal := range []bool{false, true} {
		t.Run(fmt.Sprint("external=", isExternal), func(t *testing.T) {
			t.Parallel()
			r := testnode.New(t, testnode.NewService(t), testnode.ProtectedPayloadEdits...)
			if isExternal {
				r.SwitchToExternalServer()
			}
			for _, step := range []struct {
				settings string
				want     int64
			}{
				{"limits: {log_bytes: 6GiB}", 1536 << 20},
				{"limits: {log_bytes: 1GiB}", 1536 << 20}, // a default never shrinks it
				{"limits: {log_bytes: 6GiB}\npayload_bytes: 8MiB", 8 << 20},
			} {
				r.WriteFile("effectd.yaml", "replicas: 1\n"+step.settings+"\n")
				r.Start()
				testnode.Eventually(t, "the store has the size for "+step.settings, func() bool { return readPayloadUsage(t, r).Max == step.want })
				r.Stop()
			}
		})
	}
}

// The server has room for the other streams, but not for the default that follows the log.
func TestPayloadStoreStaysSmallOnSmallServer(t *testing.T) {
	t.Parallel()
	r := testnode.New(t, testnode.NewService(t), testnode.ProtectedPayloadEdits...)
	x := r.SwitchToExternalServer()
	x.Stop()
	x.Server.Options.JetStreamMaxStore = 9000 << 20
	x.Start()
	r.WriteFile("effectd.yaml", "replicas: 1\nlimits: {log_bytes: 6GiB}\n")
	r.Start()
	js := x.Connect()
	testnode.Eventually(t, "the node has tried to grow the store, for which it creates the response stream", func() bool {
		_, err := js.Stream(t.Context(), wire.ResponseStream)
		return err == nil
	})
	r.OpenTask("shop", 1_000_000)
	e, err := r.SubmitProtectedCharge("run", "step")
	testnode.Must(t, err)
	testnode.WantSettled(t, e, events.OutcomeSucceeded)
	if got := readPayloadUsage(t, r); got.Max != 1<<30 || got.Count != 1 {
		t.Errorf("payloads = %+v, want one in 1 GiB", got)
	}
}
