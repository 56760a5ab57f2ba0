package trust

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/embedded/internal/marks"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/projector/anchor"
)

// OpenAnchor opens the anchor file and returns it together with the log position that it records.
// The returned anchor is nil if the file cannot be read.
func OpenAnchor(d *site.Directory) (*anchor.Anchor, anchor.Mark, error) {
	a, err := anchor.Open(vfs.Default, site.AnchorDir(d.Options, d.Home))
	if err != nil {
		return nil, anchor.Mark{}, anchorReadError(err)
	}
	mark := a.Load()
	if mark.LedgerID != d.Home.LedgerID() {
		return a, mark, errForeignAnchor
	}
	return a, mark, nil
}

// PublishConflicts adds the marks that the log does not contain to the notes on its stream.
func PublishConflicts(ctx context.Context, js jetstream.JetStream, peers marks.Peers, all []marks.Conflict, node string) error {
	all = slices.DeleteFunc(slices.Clone(all), func(c marks.Conflict) bool { return !c.IsMissing() })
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

// anchorReadError wraps a failure to read the anchor in an error that marks the ledger as
// untrusted.
func anchorReadError(err error) error {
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

// NewConflictError returns the distrust that the conflicts cause. It names up to three marks,
// starting with the one that reaches furthest. The log is referred to by the given noun.
func NewConflictError(log string, conflicts []marks.Conflict) *eventlog.Distrust {
	conflicts = slices.Clone(conflicts)
	slices.SortStableFunc(conflicts, func(a, b marks.Conflict) int { return cmp.Compare(b.Seq, a.Seq) })
	first, _ := conflicts[0].Describe(log)
	var named []marks.Kind
	var reasons []string
	for _, c := range conflicts {
		if seq, reason := c.Describe(log); !slices.Contains(named, c.Kind) && (len(named) < 3 || c.Kind == marks.Backup) {
			first, named, reasons = min(first, seq), append(named, c.Kind), append(reasons, reason)
		}
	}
	return &eventlog.Distrust{Seq: first, Reason: strings.Join(reasons, "; ")}
}

// ReadAnchor is like [OpenAnchor] for a reader. The mark is empty after an error.
func ReadAnchor(d *site.Directory) (anchor.Mark, error) {
	mark, err := anchor.Read(vfs.Default, site.AnchorDir(d.Options, d.Home))
	if err != nil {
		return anchor.Mark{}, anchorReadError(err)
	}
	if mark.LedgerID != d.Home.LedgerID() {
		return anchor.Mark{}, errForeignAnchor
	}
	return mark, nil
}

var errForeignAnchor = NewDistrustError(0, "the anchor belongs to another ledger")
