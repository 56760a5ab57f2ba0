package trust

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/embedded/internal/marks"
	"github.com/effectd/effectd/embedded/internal/site"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/projector/anchor"
)

// OpenAnchor opens the anchor file and returns it together with the log position that it records.
// The returned anchor is nil if the file cannot be read.
func OpenAnchor(d *site.Directory) (*anchor.Anchor, anchor.Mark, error) {
	a, err := anchor.Open(vfs.Default, site.AnchorDir(d.Options, d.Home))
	if err != nil {
		return nil, anchor.Mark{}, AnchorReadError(err)
	}
	mark := a.Load()
	if mark.LedgerID != d.Home.LedgerID() {
		return a, mark, NewDistrustError(0, "the anchor belongs to another ledger")
	}
	return a, mark, nil
}

// PublishConflicts adds the marks that the log does not contain to the notes on its stream.
func PublishConflicts(ctx context.Context, js jetstream.JetStream, peers marks.Peers, all []marks.Conflict, node string) error {
	all = slices.DeleteFunc(slices.Clone(all), func(c marks.Conflict) bool { return !c.Ahead && !c.Differs })
	if len(all) == 0 {
		return nil
	}
	changed := false
	err := marks.EditNotes(ctx, js, func(n *marks.Notes) { n.Disputed, changed = marks.Dispute(n.Disputed, all, node) })
	if changed {
		peers.Send(marks.CompareNow)
	}
	return err
}

// MigrationSource is the source recorded in the ledger-recovered event that [EnableArchive] writes.
const MigrationSource = "archive enable"

// FollowMigration updates the anchor to refer to the log's current stream, provided that the log
// proves that [EnableArchive] copied that stream from the one recorded in the anchor. This lets the
// other nodes start after a migration without any manual step.
//
// It returns the anchor's mark. If `a` is nil, the mark is not written to disk.
func FollowMigration(ctx context.Context, log eventlog.Log, a *anchor.Anchor, mark anchor.Mark) (anchor.Mark, error) {
	status, err := log.Status(ctx)
	current := status.Fingerprint(mark.LedgerID)
	if err != nil || !status.Purgeable || current == mark.Fingerprint || status.LastSeq <= mark.Seq {
		return mark, err
	}
	if r, err := marks.Compare(ctx, marks.Stream{Log: log}, AnchorMark(mark)); err != nil || len(r.Contained) == 0 {
		return mark, err
	}
	followed := mark
	err = site.ForEachEntry(ctx, log, mark.Seq+1, status.LastSeq, func(s events.Stored) (bool, error) {
		for i := range s.Events {
			if d, ok := s.Events[i].Data.(events.LedgerRecovered); ok && d.From == MigrationSource && d.OldFingerprint == mark.Fingerprint && d.NewFingerprint == current {
				followed.Fingerprint, followed.Seq, followed.SHA256, followed.Time = current, s.Seq, s.SHA256, s.Time
			}
		}
		return followed == mark, nil
	})
	if err != nil || followed == mark {
		return mark, err
	}
	if a == nil {
		return followed, nil
	}
	return followed, a.Replace(ctx, followed)
}

// AnchorReadError wraps a failure to read the anchor in an error that marks the ledger as
// untrusted.
func AnchorReadError(err error) error {
	return eventlog.Unread(0, fmt.Errorf("anchor: %w", err))
}

func NewDistrustError(seq uint64, reason string) error {
	return &eventlog.Distrust{Reason: reason, Seq: seq}
}

// WithAnchorPosition extends err, which reports that the log's stream is missing, with the sequence
// number of the last entry that the anchor recorded.
func WithAnchorPosition(err error, mark anchor.Mark) error {
	var d *eventlog.Distrust
	if mark.Seq == 0 || !errors.As(err, &d) {
		return err
	}
	return NewDistrustError(d.Seq, fmt.Sprintf("%s; the last entry recorded in the anchor is %d", d.Reason, mark.Seq))
}

// ErrStreamRecreated is the distrust of a log that is not in the store that the anchor records.
var ErrStreamRecreated = NewDistrustError(0, "the log stream was recreated: its fingerprint differs from the one recorded in the anchor")

func CheckFingerprint(ctx context.Context, log eventlog.Log, mark anchor.Mark) (eventlog.Status, error) {
	status, err := log.Status(ctx)
	if err == nil && status.Fingerprint(mark.LedgerID) != mark.Fingerprint {
		err = ErrStreamRecreated
	}
	return status, err
}

// CheckAnchor verifies that the log has the fingerprint that the anchor recorded, and does not
// conflict with the anchored entry.
func CheckAnchor(ctx context.Context, log eventlog.Log, mark anchor.Mark) (eventlog.Status, error) {
	status, err := CheckFingerprint(ctx, log, mark)
	if err == nil {
		_, err = RequireMarks(ctx, marks.Stream{Log: log}, AnchorMark(mark))
	}
	return status, err
}

// RequireMarks is like [marks.Compare], but returns any conflict as distrust.
func RequireMarks(ctx context.Context, log marks.History, all ...marks.Mark) (marks.Result, error) {
	r, err := marks.Compare(ctx, log, all...)
	if err == nil && len(r.Conflicts) > 0 {
		err = NewConflictError("log", r.Conflicts)
	}
	return r, err
}
