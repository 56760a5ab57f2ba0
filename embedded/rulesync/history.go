package rulesync

import (
	"context"
	"fmt"

	"github.com/effectd/effectd/events"
)

// forEachRevisionEntry calls f, in order, for every entry of the node's state that begins a leadership or
// revises the users, the policy or the limits. It may call f for other entries too.
func (s *Syncer) forEachRevisionEntry(ctx context.Context, f func(*events.Stored)) error {
	head := s.cfg.Ledger.State().Head()
	lookup, indexed := s.cfg.Index(ctx)
	found, indexed := lookup.RevisionEntries(head, indexed)
	for _, seq := range found {
		if err := s.forEachEntry(ctx, seq, seq, f); err != nil {
			return err
		}
	}
	return s.forEachEntry(ctx, indexed+1, head.Seq, f)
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
