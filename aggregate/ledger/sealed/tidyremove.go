package sealed

import (
	"context"
	"errors"
	"math"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/events/wire"
)

// A deleter deletes one message of a stream.
type deleter = func(jetstream.Stream, context.Context, uint64) error

// firstErased returns the sequence number from which unneeded payloads are erased one at a time, at the
// cost of a block each. Earlier ones are only deleted, and leave the disk with their block (invariant S11).
func (c Config) firstErased() uint64 {
	switch {
	case c.Embedded != nil:
		first, _ := c.Embedded.OpenBlock(wire.PayloadStream) // zero if the blocks are out of reach
		return first
	case c.Overwrite:
		return 0
	}
	return math.MaxUint64
}

// dropBlocks removes the embedded server's oldest blocks if they have only unneeded payloads, which saves
// an fsync for each. The payloads must be consecutive.
func (t *tidyPass) dropBlocks(judged []judgedPayload) {
	server, holds := t.store.config.Embedded, &t.store.holds
	if server == nil {
		return
	}
	holds.removal.Lock()
	defer holds.removal.Unlock()
	n := 0
	for n < len(judged) && !judged[n].isNeeded && holds.isRemovable(judged[n].ref) {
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
	firstErased := t.store.config.firstErased()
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
		deleteMessage := t.at.stream.DeleteMsg
		if j.seq >= firstErased {
			deleteMessage = t.at.stream.SecureDeleteMsg
		}
		removed, err := t.store.holds.remove(j.ref, func() error { return deleteMessage(ctx, j.seq) })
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
