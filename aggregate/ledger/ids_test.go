package ledger

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"io"
	"testing"

	"github.com/effectd/effectd/events"
)

// Lists are sorted by ID, so "newest first" holds only if IDs increase within a millisecond too (invariant W16).
func TestIDsIncreaseInTheOrderOfTheLog(t *testing.T) {
	for name, entropy := range map[string]io.Reader{
		"random": rand.Reader,
		"high":   io.MultiReader(bytes.NewReader([]byte{0xff, 0xff, 0xff, 0xf0}), rand.Reader),
	} {
		t.Run(name, func(t *testing.T) {
			w := newWriteLoop(t, "a")
			w.cfg.Entropy, w.ids = entropy, idSource{}
			var last events.EventID
			for entry := range 10 {
				var commands []*pendingCommand
				for i := range 10 {
					commands = append(commands, w.enqueueTask(t, "a", fmt.Sprint(entry, "-", i)))
				}
				w.mustStartAppend(t)
				w.awaitAppend(t)
				for _, p := range commands {
					ev := (<-p.reply).Events[0]
					if ev.Time != startTime || ev.ID <= last {
						t.Fatalf("event %s at %v follows %s, want a higher ID at %v", ev.ID, ev.Time, last, startTime)
					}
					last = ev.ID
				}
			}
		})
	}
}

// A new leader can write in the same millisecond as the previous one, and their IDs must not collide.
func TestWritersShareNoIDInOneMillisecond(t *testing.T) {
	seen := map[string]bool{}
	for range 100 {
		var ids idSource
		for range 100 {
			seen[ids.next(startTime, rand.Reader).String()] = true
		}
	}
	if len(seen) != 100*100 {
		t.Errorf("%d distinct IDs, want %d", len(seen), 100*100)
	}
}
