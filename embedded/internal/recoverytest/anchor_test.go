package recoverytest

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/dispatcher"
	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/projector/anchor"
)

// anchorSpy is an HTTP adapter that reads the anchor from disk before each send.
type anchorSpy struct {
	dispatcher.HTTP
	dir  string
	mu   sync.Mutex
	seen map[events.EffectID]anchor.Mark
}

func (a *anchorSpy) Render(send dispatcher.Send) (dispatcher.Shot, error) {
	shot, err := a.HTTP.Render(send)
	return anchorSpyShot{shot, a, send.EffectID}, err
}

type anchorSpyShot struct {
	dispatcher.Shot
	*anchorSpy
	id events.EffectID
}

func (s anchorSpyShot) Fire(ctx context.Context, deadline time.Time) aggregate.Result {
	mark, err := anchor.Read(vfs.Default, s.dir)
	if err != nil {
		mark = anchor.Mark{}
	}
	s.mu.Lock()
	s.seen[s.id] = mark
	s.mu.Unlock()
	return s.Shot.Fire(ctx, deadline)
}

// Before an effect is sent, the anchor on disk has already advanced to at least the log entry that
// contains the effect's claim (invariant M4).
func TestAnchorCoversEveryClaim(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	r := testnode.New(t, s)
	probe := &anchorSpy{HTTP: dispatcher.HTTP{Now: time.Now}, dir: r.OpenHome().AnchorDir(), seen: map[events.EffectID]anchor.Mark{}}
	r.Opts.Private.Adapters = map[string]dispatcher.Adapter{"http": probe}
	r.Start()
	r.OpenTask("shop", 1000)
	const sends = 8
	for i := range sends {
		testnode.WantSettled(t, r.Submit("r", fmt.Sprint(i)), events.OutcomeSucceeded)
	}
	claims := 0
	for _, entry := range testnode.ReadAll(t, r.AttachLog()) {
		for i := range entry.Events {
			ev := &entry.Events[i]
			if ev.Type != events.TypeDispatched {
				continue
			}
			claims++
			if mark := probe.seen[ev.EffectID]; mark.Seq < entry.Seq || mark.Seq == entry.Seq && mark.SHA256 != entry.SHA256 {
				t.Errorf("effect %s was sent with the anchor at %d, its claim is in entry %d", ev.EffectID, mark.Seq, entry.Seq)
			}
		}
	}
	if claims != sends {
		t.Fatalf("%d claims", claims)
	}
	s.CheckSends(t, sends)
}
