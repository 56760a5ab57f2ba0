package sealed

import (
	"context"
	"fmt"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

const (
	// maxBlockBytes is the largest block of a NATS server.
	maxBlockBytes = 8 << 20
	// fillerBytes leaves room for real payloads in the smallest store, which holds two fillers at a time.
	fillerBytes = 128 << 10

	// A block stays open for `keep`, within these bounds.
	minBlockSpan, maxBlockSpan = time.Minute, 24 * time.Hour
	// firstBlockSpan applies after a start or a failover, when the age of the open block is unknown.
	firstBlockSpan = time.Hour
)

// closeBlock makes an external server begin a new block, if that is due. A server never compacts its open
// block, and deletes a block's file only with its last payload. So without this, an expired payload of a
// quiet ledger could stay on the disk for as long as new ones follow it (invariant S11).
//
// The API has no request for it, so closeBlock fills the block with messages that it deletes again. One
// that a crash leaves is an orphan.
func (t *tidyPass) closeBlock(ctx context.Context, lastSeq uint64) error {
	p, span := t.progress, min(max(t.keep, minBlockSpan), maxBlockSpan)
	if p.closeDue == 0 {
		p.closeDue = t.began.Add(min(span, firstBlockSpan))
	}
	if t.began < p.closeDue || lastSeq == p.closedThrough {
		return nil
	}
	var previous uint64
	for n := 0; n <= maxBlockBytes/fillerBytes; n++ {
		filler := t.at.key.seal(make([]byte, fillerBytes))
		ack, err := t.store.js.Publish(ctx, wire.PayloadSubject("main", events.DigestBytes(filler)), filler)
		// The server compacts a block at a deletion, so the block's last filler has to go after it is closed.
		if previous > 0 {
			_ = t.at.stream.DeleteMsg(ctx, previous)
		}
		if err != nil {
			return fmt.Errorf("begin a new block in %s: %w", wire.PayloadStream, err)
		}
		previous = ack.Sequence
	}
	p.closeDue = t.began.Add(span)
	if previous == lastSeq+maxBlockBytes/fillerBytes+1 { // otherwise a payload may be in the new block
		p.closedThrough = previous
	}
	return t.at.stream.DeleteMsg(ctx, previous)
}
