package effecttest

import (
	"fmt"
	"testing"

	"github.com/effectd/effectd/embedded/internal/testnode"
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
