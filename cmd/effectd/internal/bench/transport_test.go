package bench

import (
	"testing"
	"time"

	"github.com/effectd/effectd/events/testkit/tiertest"
)

// A node resumes TLS sessions by default, but reuses connections only if the operation sets
// `keep_alive`.
func TestRunTransport(t *testing.T) {
	tiertest.System(t)
	for _, keepAlive := range []bool{false, true} {
		o := Options{InFlight: []int{1}, Duration: 400 * time.Millisecond, WarmUp: 100 * time.Millisecond, Dir: t.TempDir()}
		result, err := RunTransport(t.Context(), o, Transport{Service: "https", KeepAlive: keepAlive})
		if err != nil {
			t.Fatal(err)
		}
		row := result.Rows[0]
		if row.Ratio <= 0 || row.FullHandshakesPerEffect >= 1 || (row.ConnectionsPerEffect < 1) != keepAlive {
			t.Errorf("%+v", result)
		}
	}
}
