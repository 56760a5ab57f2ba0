package embedded

import (
	"context"
	"errors"
	"fmt"
	"reflect"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/leadership"
	"github.com/effectd/effectd/events"
)

// markUnknownBatchSize is the maximum number of effects that are marked as unknown in a single log
// entry.
const markUnknownBatchSize = 50

// errKeysRefused means that the ledger has no room for the owner's keys. The confirmation then stays
// in the data directory and allows nothing. The node still leads, so that the limit can be raised.
var errKeysRefused = errors.New("the keys that were already sent are not recorded")

// recordConfirmation writes the owner's confirmation of the ledger's location to the log, and marks
// effects as unknown if another copy of the ledger may have sent them. It must finish before the node
// serves any requests.
func (inc *incarnation) recordConfirmation(ctx context.Context, l *ledger.Ledger) error {
	_, place, _, err := inc.home.Place(inc.config)
	if err != nil {
		return err
	}
	c := place.Confirmed
	if c == nil {
		return markAstray(ctx, l)
	}
	// logPart logs one part of the confirmation, and leaves the rest in the data directory.
	logPart := func(part, rest *home.Confirmation) error {
		command := aggregate.ConfirmPlace{HistoryMissing: part.HistoryMissing, Since: part.Since,
			Place: events.PlaceConfirmed{Allowed: part.Allowed, Lists: part.Lists, Node: inc.self.Node, Place: place.String(), HeadKey: part.HeadKey}}
		if err := leadership.AsError(l.Do(ctx, events.SystemActor, command)); err != nil {
			return err
		}
		if err := noteGapOfCopy(inc.home, l.State().Head()); err != nil {
			return err
		}
		if err := inc.home.Settle(inc.config, rest); err != nil {
			return err
		}
		inc.home.RemoveRestoreReport()
		return markAstray(ctx, l)
	}
	// The keys can take many entries. The gap precedes them and the allowance follows them, so that the
	// operations are blocked wherever the node is interrupted.
	if c.HistoryMissing && len(c.AlreadySent) > 0 {
		gap := &home.Confirmation{HistoryMissing: true, Since: c.Since, HeadKey: c.HeadKey}
		c = &home.Confirmation{Allowed: c.Allowed, Lists: c.Lists, AlreadySent: c.AlreadySent}
		if err := logPart(gap, c); err != nil {
			return err
		}
	}
	if err := recordSentKeys(ctx, l, c.AlreadySent); err != nil {
		return err
	}
	// The owner may have added to the confirmation while the keys were being logged.
	if _, now, _, err := inc.home.Place(inc.config); err == nil && !reflect.DeepEqual(now.Confirmed, c) {
		return inc.recordConfirmation(ctx, l)
	}
	return logPart(c, nil)
}

// noteGapOfCopy records the entry that tells a copied ledger's history from its original's.
func noteGapOfCopy(h *home.Home, head aggregate.Head) error {
	r, err := h.Restoration()
	if r == nil || !r.Copied || r.Entry.Seq > 0 {
		return err
	}
	r.Entry = home.RestoredEntry{Seq: head.Seq, SHA256: head.SHA256}
	return h.SetRestoration(*r)
}

// markAstray marks the effects that were open at a confirmed gap as unknown.
func markAstray(ctx context.Context, l *ledger.Ledger) error {
	for {
		if s := l.State().Reading(); len(s.Astray(1)) == 0 {
			return s.Unread()
		}
		if err := leadership.AsError(l.Do(ctx, events.SystemActor, aggregate.LoseTrack{Limit: markUnknownBatchSize})); err != nil {
			return err
		}
	}
}

func recordSentKeys(ctx context.Context, l *ledger.Ledger, lists []home.SentKeys) error {
	for _, list := range lists {
		// An effect that was open at the gap may be the one that was sent, and must not end as a duplicate.
		if err := markAstray(ctx, l); err != nil {
			return err
		}
		for _, part := range aggregate.RecordAlreadySent(list).Split(l.State().Head().Limits) {
			o, err := l.Do(ctx, events.SystemActor, part)
			if err != nil {
				return err
			}
			if o.Refusal != nil {
				return fmt.Errorf("%w: %w", errKeysRefused, o.Refusal)
			}
		}
	}
	return nil
}

// takeOverForSentKeys makes a standby the leader if the owner has given it keys, because only the
// leader records a confirmation, and the keys must not wait for a failover.
func (n *Node) takeOverForSentKeys(ctx context.Context) error {
	if n.ledger.HasWriter() || !n.dir.Home.HasUnloggedKeys() {
		return nil
	}
	return n.TakeOver(ctx)
}
