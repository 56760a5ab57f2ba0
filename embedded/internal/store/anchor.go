package store

import (
	"context"
	"errors"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/marks"
	"github.com/effectd/effectd/embedded/trust"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/projector/anchor"
)

// Mark durably records a log entry in the anchor. It is called for every claim before the claimed
// effect is sent (invariant M4).
//
// If the anchor belongs to a different log, Mark marks the ledger as untrusted. If the anchor
// cannot be written, no effects are claimed until a write succeeds again.
func (s *Store) Mark(ctx context.Context, seq uint64, sha events.Digest) error {
	head := s.ledger.State().Head()
	err := s.anchor.Ensure(ctx, anchor.Mark{LedgerID: s.home.LedgerID(), Fingerprint: head.Fingerprint, Seq: seq, SHA256: sha, Time: head.Time})
	if errors.Is(err, anchor.ErrOther) {
		s.ledger.Fail(err)
	}
	unwritten := ""
	if err != nil {
		unwritten = err.Error()
	}
	s.anchorError.Store(&unwritten)
	return err
}

// AnchorFailure returns the error of the last write of the anchor, or "" if it succeeded.
func (s *Store) AnchorFailure() string {
	if why := s.anchorError.Load(); why != nil {
		return *why
	}
	return ""
}

// RunAnchorLoop records the end of the log in the anchor every second.
func (s *Store) RunAnchorLoop(ctx context.Context) {
	for ctx.Err() == nil {
		s.AnchorLastEntry(ctx)
		wait.For(ctx, wait.UntilTick(time.Second))
	}
}

// AnchorLastEntry records the end of the log in the anchor, if the log is trusted.
func (s *Store) AnchorLastEntry(ctx context.Context) {
	if s.ledger.Distrusted() != "" {
		return
	}
	head := s.ledger.State().Head()
	// Ignore cancellation of ctx, because a canceled write would be mistaken for a failure to write
	// the anchor.
	if err := s.Mark(context.WithoutCancel(ctx), head.Seq, head.SHA256); err != nil {
		s.logger.Error("cannot write the anchor; no effects will be claimed until the anchor is writable again", "error", err)
	} else if s.reached != head.Seq &&
		s.home.ReachEntry(home.ReachedEntry{LedgerID: head.LedgerID, Seq: head.Seq, SHA256: head.SHA256, Time: head.Time}) == nil {
		// Update `reached` only after a successful write, so that the next call retries a failed
		// one.
		s.reached = head.Seq
	}
}

// anchorMark returns the anchor's mark, which is empty if there is no anchor of this ledger.
func (s *Store) anchorMark() marks.Mark {
	if s.anchor == nil || s.anchor.Load().LedgerID != s.home.LedgerID() {
		return marks.Mark{Kind: marks.Anchor}
	}
	return trust.AnchorMark(s.anchor.Load())
}

// followGeneration moves an anchor from a history that the ledger has given up to the log's end.
func (s *Store) followGeneration(ctx context.Context, dir string) error {
	if err := anchor.ForgetHead(vfs.Default, dir); err != nil {
		return err
	}
	m, head := s.anchor.Load(), s.Projection.State().Head()
	m.Seq, m.SHA256, m.Time = head.Seq, head.SHA256, head.Time
	return s.anchor.Replace(ctx, m)
}
