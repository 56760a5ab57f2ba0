package bench

import (
	"testing"
	"time"

	"github.com/effectd/effectd/events/testkit/tiertest"
)

func TestRunAPI(t *testing.T) {
	tiertest.System(t)
	result, err := RunAPI(t.Context(), Options{InFlight: []int{2}, Duration: 100 * time.Millisecond, WarmUp: time.Millisecond, Dir: t.TempDir()})
	if err != nil || len(result.Rows) != 1 || result.Rows[0].Ratio <= 0 {
		t.Fatalf("%+v, %v", result, err)
	}
}
