package ledger

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

func TestWriterGathersOnlyAfterASlowAndBusyAppend(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		appended, following int // one command follows in each millisecond
		took, want          time.Duration
	}{
		"a fast append":  {appended: 64, took: 5 * ms},
		"a lone command": {appended: 1, took: time.Second},
		"all follow":     {appended: 10, following: 10, took: 40 * ms, want: 10 * ms},
		"some follow":    {appended: 10, following: 3, took: 30 * ms, want: 15 * ms},
		"after a stall":  {appended: 10, took: time.Minute, want: 20 * ms},
	} {
		synctest.Test(t, func(t *testing.T) {
			w, began := newWriteLoop(t, "a"), time.Now()
			defer w.appending.Close()
			go func() {
				for i := range c.following {
					time.Sleep(ms)
					w.enqueueTask(t, "a", fmt.Sprint(i))
				}
			}()
			w.gather(t.Context(), c.appended, c.took)
			if waited := time.Since(began); waited != c.want || w.openCommands() != c.following {
				t.Errorf("%s: gathered %d commands in %v, want %d in %v", name, w.openCommands(), waited, c.following, c.want)
			}
		})
	}
}
