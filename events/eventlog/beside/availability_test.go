package beside

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/effectd/effectd/events/testkit/tiertest"
)

// A stream that does not respond, or is misconfigured, is checked again at most once per retry
// interval. One that is usable or missing is not checked again.
func TestAvailabilityRetries(t *testing.T) {
	timeout := fmt.Errorf("the stream %w", ErrAway)
	for _, c := range []struct {
		results []error
		usable  []bool // whether the stream is usable after each interval
		probes  int
	}{
		{[]error{nil}, []bool{true, true}, 1},
		{[]error{errors.New("missing")}, []bool{false, false}, 1},
		{[]error{configError("has a source"), nil}, []bool{true, true}, 2},
		{[]error{timeout, timeout, nil}, []bool{false, true, true}, 3},
	} {
		tiertest.Bubble(t, func(t *testing.T) {
			probes := 0
			g := &Availability{probe: func() error { probes++; return c.results[probes-1] }}
			g.refresh()
			for n, want := range c.usable {
				time.Sleep(retryInterval)
				synctest.Wait()
				for range 3 {
					if off := g.Off(); (off == "") != want {
						t.Errorf("%v: check %d returned %q", c.results, n, off)
					}
				}
			}
			if probes != c.probes {
				t.Errorf("%v: probed %d times", c.results, probes)
			}
		})
	}
}
