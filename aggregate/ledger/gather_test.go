package ledger

import (
	"fmt"
	"testing"
	"time"

	"github.com/effectd/effectd/events/testkit/tiertest"
)

func TestWriterGathersOnlyAfterASlowAndBusyAppendOrInABacklog(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		appended, following int // one command follows in each millisecond
		handovers           int
		asking              int64
		took, want          time.Duration
	}{
		"a fast append":  {appended: 64, took: 5 * ms},
		"a lone command": {appended: 1, took: time.Second},
		"all follow":     {appended: 10, following: 10, took: 40 * ms, want: 10 * ms},
		"some follow":    {appended: 10, following: 3, took: 30 * ms, want: 15 * ms},
		"after a stall":  {appended: 10, took: time.Minute, want: 20 * ms},
		"a backlog":      {appended: 2, handovers: 1, following: 2, took: 2 * ms, want: 2 * ms},
		"a slow service": {appended: 2, handovers: 1, took: ms, want: 2 * ms},
		"a slow disk":    {appended: 2, handovers: 1, took: 10 * ms, want: 5 * ms},
		"a waiting user": {appended: 2, handovers: 1, asking: 1, took: ms},
	} {
		tiertest.Bubble(t, func(t *testing.T) {
			w, began := newWriteLoop(t, "a"), time.Now()
			defer w.appending.Close()
			go func() {
				for i := range c.following {
					time.Sleep(ms)
					w.enqueueTask(t, "a", fmt.Sprint(i))
				}
			}()
			w.pendingCount.Store(c.asking)
			w.gather(t.Context(), c.appended, c.handovers, c.took)
			if waited := time.Since(began); waited != c.want || w.openCommands() != c.following {
				t.Errorf("%s: gathered %d commands in %v, want %d in %v", name, w.openCommands(), waited, c.following, c.want)
			}
		})
	}
}
