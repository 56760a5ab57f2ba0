package trust

import (
	"cmp"
	"errors"
	"slices"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/embedded/internal/fork"
	"github.com/effectd/effectd/embedded/internal/marks"
	"github.com/effectd/effectd/events/eventlog"
)

// ErrRestartNeeded is wrapped by the fault of a running node that is no evidence against its log.
var ErrRestartNeeded = errors.New("the node must restart")

// ErrLockLost is like [ErrRestartNeeded], but no command can ask the node to restart.
var ErrLockLost = errors.New("the node no longer holds its data directory")

// Evidence is everything that [Judge] considers.
type Evidence struct {
	Facts
	IsJoining bool // there is no data directory yet
	AnchorDir string
	Commands  Commands

	// Marks lists the marks that were read, and Result sorts them by what they prove.
	Marks []marks.Mark
	marks.Result
	// LostDecisions is the conflict of a projection whose sends are all in the log. It is not recorded,
	// so deleting the projection resolves it.
	LostDecisions []marks.Conflict
	// Unanchored lists the marks of [Sources.Unanchored] that the anchor does not cover yet.
	Unanchored []marks.Mark
	Unread     []Unread
	// CompareErr is why a log that has a fault could not be compared with every mark.
	CompareErr error
	// StreamsErr is why the feed or the signed heads could not be read.
	StreamsErr error

	// Backup is the end of the node's backup, or of its former one if it has none.
	Backup    marks.Mark
	BackupErr error // why the backup could not be read, even if it is not required
	// IsBackupShort is set if neither the backup nor what follows it in the log has every marked entry.
	IsBackupShort  bool
	HasDiverged    bool // the log has continued with other entries than a mark's history
	HasReadArchive bool // the ledger's own archive is in use, and could be read

	// Fork is set if the log is intact, and another copy of the ledger has taken the backup.
	Fork  *fork.Fork
	Clock aggregate.Clock // converts the time of the fork

	IsStreamMissing bool
	IsRestoring     bool // a restore of the shared log has begun, and is not yet recorded
	HasTrustedPeer  bool

	isCopy bool // set only if the verdict needs it
}

// Facts is the evidence that the caller of [Gather] already has.
type Facts struct {
	IsShared bool // the log is on an external server
	// Fault is why the log could not be opened, read or written, or nil.
	Fault     error
	Anchor    marks.Mark // empty if AnchorErr is set
	AnchorErr error
	Place     Place
	Older     OlderNodes
	// HasPassedMarks is set if the node has not had to wait for a mark at its start. A mark that
	// becomes unreadable later does not stop it.
	HasPassedMarks bool
}

// An Unread is a required mark that could not be read.
type Unread struct {
	Mark     marks.Mark
	Err      error
	NeedsKey string // the missing key file, if the mark's signature could not be checked
}

// AllConflicts returns the conflicts, including any that is not recorded.
func (e *Evidence) AllConflicts() []marks.Conflict {
	return slices.Concat(e.Conflicts, e.LostDecisions)
}

// agreesWithAnchor reports whether the log is undamaged, and has the entry in this node's anchor.
func (e *Evidence) agreesWithAnchor() bool {
	return e.Fault == nil && slices.Contains(e.Contained, e.Anchor)
}

// mayHaveForked reports whether the only conflicts are with marks that another copy can write.
func (e *Evidence) mayHaveForked() bool {
	isOwn := func(c marks.Conflict) bool { return c.Kind != marks.Backup && c.Kind != marks.Archive }
	return len(e.Conflicts) > 0 && e.agreesWithAnchor() && !slices.ContainsFunc(e.Conflicts, isOwn)
}

// isBackupAhead reports whether the backup ends in an entry that the log does not have.
func (e *Evidence) isBackupAhead() bool {
	return e.Backup.Seq > 0 && slices.ContainsFunc(e.Conflicts, func(c marks.Conflict) bool {
		return c.IsMissing() && c.Kind == marks.Backup && c.SHA256 == e.Backup.SHA256
	})
}

// AsError returns a verdict on the evidence as an error that wraps the conflict or the fault, or nil
// if the node may write.
func (e *Evidence) AsError(v Verdict) error {
	if v.MayWrite() {
		return nil
	}
	if conflicts := e.AllConflicts(); len(conflicts) > 0 {
		return refusal{v.Reason, NewConflictError("log", conflicts)}
	}
	return refusal{v.Reason, cmp.Or(e.Fault, eventlog.ErrUntrusted)}
}

type refusal struct {
	reason string
	cause  error
}

func (r refusal) Error() string { return r.reason }
func (r refusal) Unwrap() error { return r.cause }

// JudgeUnread returns the verdict on one kind of mark, which is empty unless it is in e.Unread.
func (e *Evidence) JudgeUnread(kind marks.Kind) Verdict {
	if i := slices.IndexFunc(e.Unread, func(u Unread) bool { return u.Mark.Kind == kind }); i >= 0 {
		return e.MarkUnreadable(e.Unread[i])
	}
	return Verdict{}
}
