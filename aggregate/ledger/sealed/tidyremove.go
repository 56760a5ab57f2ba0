package sealed

import (
	"context"
	"errors"
	"sync"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/events/wire"
)

// A deleter deletes one message of a stream.
type deleter = func(jetstream.Stream, context.Context, uint64) error

// expiryDeleter returns the deleter for expired ciphertext.
func (c Config) expiryDeleter() deleter {
	if c.NoOverwrite {
		return jetstream.Stream.DeleteMsg
	}
	return jetstream.Stream.SecureDeleteMsg
}

// dropBlocks removes the embedded server's oldest blocks if they have only unneeded payloads. The
// payloads must be consecutive. [tidyPass.removeEach] removes those that remain.
func (t *tidyPass) dropBlocks(judged []judgedPayload) {
	server, guard := t.store.config.Embedded, &t.store.orphans
	if server == nil {
		return
	}
	guard.mu.Lock()
	defer guard.mu.Unlock()
	n := 0
	for n < len(judged) && !judged[n].isNeeded && !guard.isProtected(judged[n].ref) {
		n++
	}
	if n == 0 {
		return
	}
	before, err := server.DropOldestBlocks(wire.PayloadStream, judged[0].seq, judged[n-1].seq)
	if err != nil {
		t.store.log.Warn("cannot delete whole blocks of expired payloads; deleting each payload instead", "error", err)
	}
	for i := 0; i < n && judged[i].seq < before; i++ {
		judged[i].isGone = true
		t.gone++
	}
}

// removeEach removes the unneeded payloads that still exist.
func (t *tidyPass) removeEach(ctx context.Context, judged []judgedPayload) error {
	for i, j := range judged {
		if j.isNeeded || j.isGone {
			continue
		}
		// The payload may have been shredded since it was listed, and even stored again.
		m, err := t.at.read(ctx, j.ref)
		if errors.Is(err, ErrGone) || err == nil && m.Sequence != j.seq {
			judged[i].isGone = true
			continue
		}
		if err != nil {
			return err
		}
		removed, err := t.store.orphans.remove(j.ref, func() error { return t.store.config.expiryDeleter()(t.at.stream, ctx, j.seq) })
		if err != nil {
			return err
		}
		if removed {
			judged[i].isGone = true
			t.gone++
		}
	}
	return nil
}

// orphanGuard tracks unreferenced payloads that a repeated request is about to reuse, so that the
// next call to [Store.Tidy] does not remove them.
type orphanGuard struct {
	mu          sync.Mutex
	now, before map[string]bool
}

func (g *orphanGuard) protect(ref string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.now == nil {
		g.now = map[string]bool{}
	}
	g.now[ref] = true
}

// isProtected must be called with the lock held.
func (g *orphanGuard) isProtected(ref string) bool { return g.now[ref] || g.before[ref] }

func (g *orphanGuard) startTidyPass() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.now, g.before = nil, g.now
}

// remove calls f to remove an unreferenced payload, unless a repeated request is about to reuse
// that payload. It holds the lock while f runs, so a request that tries to reuse a payload during
// that time has to wait.
func (g *orphanGuard) remove(ref string, f func() error) (bool, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.isProtected(ref) {
		return false, nil
	}
	return true, f()
}
