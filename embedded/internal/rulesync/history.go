package rulesync

import (
	"context"
	"fmt"
	"slices"

	"github.com/effectd/effectd/aggregate/replay"
	"github.com/effectd/effectd/events"
)

// forEachRevisionEntry calls f, in order, for every entry of the node's state that begins a leadership or
// revises the users, the policy or the limits. It may call f for other entries too.
func (s *Syncer) forEachRevisionEntry(ctx context.Context, f func(*events.Stored)) error {
	head := s.cfg.Ledger.State().Head()
	lookup, indexed := s.cfg.Index(ctx)
	indexed = min(indexed, head.Seq)
	found, err := findRevisionEntries(lookup, indexed)
	// The index may still be incomplete. It also omits the starts of standbys, which set limits in format 1.
	if err != nil || head.Format < 2 || head.Upgraded != 0 {
		found, indexed = nil, 0
	}
	for _, seq := range found {
		if err := s.forEachEntry(ctx, seq, seq, f); err != nil {
			return err
		}
	}
	return s.forEachEntry(ctx, indexed+1, head.Seq, f)
}

// findRevisionEntries returns the sequence numbers of such entries, up to `last`.
func findRevisionEntries(lookup replay.Lookup, last uint64) (found []uint64, _ error) {
	for _, d := range []events.Data{events.LedgerOpened{}, events.AccessChanged{}, events.PolicyChanged{}, events.LimitsChanged{}} {
		topics := replay.Topics(&events.Event{Data: d})
		narrowest := topics[len(topics)-1]
		for before := (events.Position{Seq: last + 1}); ; {
			r, err := lookup(narrowest, events.Position{}, before)
			if err != nil {
				return nil, err
			}
			if r == nil {
				break
			}
			found, before = append(found, r.Position.Seq), r.Position
		}
	}
	slices.Sort(found)
	return slices.Compact(found), nil
}

// forEachEntry calls f for the entries from `next` through `last`.
func (s *Syncer) forEachEntry(ctx context.Context, next, last uint64, f func(*events.Stored)) error {
	for next <= last {
		entries, err := s.cfg.Log.Read(ctx, next, int(min(last-next+1, 256)))
		if err != nil {
			return err
		}
		if len(entries) == 0 {
			return fmt.Errorf("read the log: entry %d was not returned", next)
		}
		for i := range entries {
			f(&entries[i])
		}
		next += uint64(len(entries))
	}
	return nil
}
