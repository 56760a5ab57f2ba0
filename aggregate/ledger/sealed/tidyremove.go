package sealed

import (
	"context"
	"errors"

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
// payloads must be consecutive. It returns how many of the first payloads it has removed.
func (t *tidyPass) dropBlocks(judged []judgedPayload) (dropped int) {
	server, holds := t.store.config.Embedded, &t.store.holds
	if server == nil {
		return 0
	}
	holds.removal.Lock()
	defer holds.removal.Unlock()
	n := 0
	for n < len(judged) && !judged[n].isNeeded && holds.isRemovable(judged[n].ref) {
		n++
	}
	if n == 0 {
		return 0
	}
	before, err := server.DropOldestBlocks(wire.PayloadStream, judged[0].seq, judged[n-1].seq)
	if err != nil {
		t.store.log.Warn("cannot delete whole blocks of expired payloads; deleting each payload instead", "error", err)
	}
	for ; dropped < n && judged[dropped].seq < before; dropped++ {
		judged[dropped].isGone = true
	}
	t.gone += dropped
	return dropped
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
		removed, err := t.store.holds.remove(j.ref, func() error { return t.store.config.expiryDeleter()(t.at.stream, ctx, j.seq) })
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
