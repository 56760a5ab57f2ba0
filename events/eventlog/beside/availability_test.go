package beside

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

// An unresponsive stream is rechecked at most once per interval. Any other result is final.
func TestAvailabilityRetriesOnlyTimeouts(t *testing.T) {
	away := fmt.Errorf("the stream %w", ErrAway)
	for _, c := range []struct {
		answers []error
		says    []bool // whether the stream is usable after each interval
		asked   int
	}{
		{[]error{nil}, []bool{true, true}, 1},
		{[]error{errors.New("missing")}, []bool{false, false}, 1},
		{[]error{away, away, nil}, []bool{false, true, true}, 3},
	} {
		synctest.Test(t, func(t *testing.T) {
			asked := 0
			g := &Availability{probe: func() error { asked++; return c.answers[asked-1] }}
			g.refresh()
			for n, want := range c.says {
				time.Sleep(retryInterval)
				synctest.Wait()
				for range 3 {
					if off := g.Off(); (off == "") != want {
						t.Errorf("%v: check %d returned %q", c.answers, n, off)
					}
				}
			}
			if asked != c.asked {
				t.Errorf("%v: probed %d times", c.answers, asked)
			}
		})
	}
}
