package beside

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

// A stream without an answer is asked again, and no more often than that helps; any other
// answer stands.
func TestGate(t *testing.T) {
	away := fmt.Errorf("the stream %w", ErrAway)
	for _, c := range []struct {
		answers []error
		says    []bool // whether it can be served, a while after each other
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
						t.Errorf("%v: look %d says %q", c.answers, n, off)
					}
				}
			}
			if asked != c.asked {
				t.Errorf("%v: asked %d times", c.answers, asked)
			}
		})
	}
}
