package trust

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/effectd/effectd/embedded/internal/backupstore"
	"github.com/effectd/effectd/embedded/internal/leadership"
	"github.com/effectd/effectd/embedded/internal/marks"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/objectstore"
	"github.com/effectd/effectd/events/wire"
)

// A Verdict explains why a node must not write or send. It is empty if the node may.
type Verdict struct {
	Cause wire.Cause `json:"cause,omitzero"`
	// Reason describes the evidence and the next step. It includes the remedy, because errors and
	// older clients show only the reason.
	Reason string `json:"reason,omitzero"`
	// Remedy is the command to run on the node's machine. It is empty if no command can help.
	Remedy string `json:"remedy,omitzero"`
}

// MayWrite reports whether the node may write and send.
func (v Verdict) MayWrite() bool { return v.Cause == "" }

// IsConflict reports whether a mark has recorded an entry that the log does not have.
func (v Verdict) IsConflict() bool { return v.Cause == wire.CauseBehind || v.Cause == wire.CauseFork }

// Choices returns the next steps to show to a person. A remedy that is right only under a condition
// is given with that condition, and after its alternative. Only the cause and the remedy's command line
// decide, because the reason's wording differs between releases.
func (v Verdict) Choices() []string {
	switch {
	case v.Cause == wire.CauseFork:
		return []string{"if the other copy is the real ledger: " + strings.TrimSuffix(v.Remedy, "keep") + "retire",
			adviceOlderCopy,
			"if this copy is the real ledger, stop the other one, and then: " + v.Remedy}
	case strings.HasPrefix(v.Remedy, "effectd ledger forget-mark "):
		return []string{"make it available again; a waiting node then continues by itself",
			"only if it is lost or you cannot wait, at the risk of sending effects twice: " + v.Remedy}
	case v.Remedy != "":
		return []string{v.Remedy}
	case v.Cause == wire.CauseRestartNeeded:
		return []string{adviceNewProcess}
	case v.Cause == wire.CauseOlder:
		return []string{"stop all nodes of older versions; this node then switches the log's format automatically",
			"or, to avoid downtime, first run 0.8.0 to 0.10.0 on the other nodes, and with that version: effectd ledger upgrade"}
	}
	return nil
}

// Judge returns the verdict on the evidence. The first state that applies decides.
func Judge(e *Evidence) Verdict {
	switch {
	case errors.Is(e.Fault, events.ErrNewer):
		return Verdict{Cause: wire.CauseNewer, Reason: e.Fault.Error()}
	case errors.Is(e.AnchorErr, events.ErrNewer):
		return Verdict{Cause: wire.CauseNewer, Reason: e.AnchorErr.Error()}
	case errors.Is(e.Fault, leadership.ErrTwin):
		return Verdict{Cause: wire.CauseTwin, Reason: e.Fault.Error()}
	case errors.Is(e.Fault, ErrLockLost): // the remedies below need the node to give up its directory
		return advise(wire.CauseRestartNeeded, e.Fault, adviceNewProcess, "")
	case e.Fork != nil:
		return e.forked()
	case len(e.AllConflicts()) > 0:
		return e.behind()
	case errors.Is(e.Fault, ErrStreamRecreated) && e.IsShared:
		return advise(wire.CauseRestoring, e.Fault, "if the log was restored, check it by running", e.Commands.Recover())
	case errors.Is(e.Fault, ErrRestartNeeded):
		return advise(wire.CauseRestartNeeded, e.Fault, "to restart it in place, run", e.Commands.Ledger("restart"))
	case e.Fault != nil:
		return e.damaged()
	case e.AnchorErr != nil:
		return e.anchorUnreadable()
	case e.IsRestoring:
		return advise(wire.CauseRestoring, "the log is being restored, and has not been compared with the anchors of all nodes",
			"run recover on each of them, adding --accept-loss only if a node is permanently lost", e.Commands.Recover())
	case len(e.Unread) > 0 && !e.HasTrustedPeer && !e.HasPassedMarks:
		return e.MarkUnreadable(e.Unread[0])
	case e.Place.Gap != "":
		return e.unconfirmed(wire.CauseGap, e.Place.Gap)
	case e.Place.Mismatch != "":
		return e.unconfirmed(wire.CauseCopy, e.Place.Mismatch)
	case len(e.Older.Names) > 0:
		return advise(wire.CauseOlder, e.Older.Err(), "this node then continues automatically", "")
	}
	return Verdict{}
}

// advise returns a verdict whose reason is the problem, the advice and the remedy, in that order.
func advise(cause wire.Cause, problem any, advice, remedy string) Verdict {
	v := Verdict{Cause: cause, Reason: fmt.Sprintf("%v; %s", problem, advice), Remedy: remedy}
	if remedy != "" {
		v.Reason += ": " + remedy
	}
	return v
}

const (
	adviceNewProcess = "stop the effectd serve process, and start it again"
	adviceRestore    = "restore the log from the backup by running"
	adviceAcceptLoss = "if a backup or an export has the missing entries, pass it to recover with --export FILE; otherwise, run"
	adviceFindStream = "a missing stream may be intact elsewhere, so first check that the servers have the same --account of nats-config, " +
		"JetStream domain and store_dir as before; if one has changed, only change it back, and restart the servers and the node"
	adviceOlderCopy = "if no other copy is left, and this directory is from before a restore, restore the backup's newer history into an " +
		"empty directory: effectd recover --data NEW_DIR --from BACKUP --accept-loss"
	// The queued requests, and perhaps the newest entries, exist only in the damaged stores.
	adviceReplaceStores = `otherwise, first back up the streams, then give the servers empty stores, and keep the old ones ` +
		`(see "Repairing a damaged log" in docs/reference/nats-servers.md)`
)

// forked names every remedy, because only a person knows which copy is the real ledger. A directory that
// was rolled back across a restore has the same evidence, and keeping it would drop the newer history.
func (e *Evidence) forked() Verdict {
	return advise(wire.CauseFork, e.Fork.Describe(e.Clock), "if the other copy is the real ledger, retire this one: "+e.Commands.Recover("--fork", "retire")+
		"; "+adviceOlderCopy+"; if this copy is the real ledger, first stop the other one, and then keep this one", e.Commands.Recover("--fork", "keep"))
}

func (e *Evidence) behind() Verdict {
	conflicts := e.AllConflicts()
	problem := NewConflictError("log", conflicts).Error()
	if errors.Is(e.Fault, ErrStreamRecreated) {
		problem += "; the log stream was recreated"
	}
	if e.AnchorErr != nil {
		problem += "; the anchor cannot be read either, so if its disk is not mounted, first mount it at " + e.AnchorDir + " and see ledger status"
	}
	if e.agreesWithAnchor() && slices.ContainsFunc(conflicts, func(c marks.Conflict) bool { return c.Kind == marks.Outside && c.Node == "" }) {
		problem += "; an older copy was put in this directory's place"
	}
	if e.isCopy {
		problem += "; this directory is a copy, so its original may have written those entries"
	}
	isRefilled := !slices.ContainsFunc(conflicts, marks.Conflict.IsMissing)
	// An external stream that has diverged cannot be completed from a copy, and an intact log is never replaced.
	isIrreplaceable := e.IsShared || e.agreesWithAnchor()
	isStuck := isIrreplaceable && e.HasDiverged
	switch {
	case e.IsJoining:
		return advise(wire.CauseBehind, problem, "a new node cannot repair that, so run effectd recover with --nats on an existing one", "")
	case isRefilled && e.IsShared && e.AnchorErr == nil:
		return advise(wire.CauseBehind, problem, "check it by running", e.Commands.Recover())
	case e.isBackupAhead() && !isStuck:
		return advise(wire.CauseBehind, problem, adviceRestore, e.restoreCommand())
	}
	return advise(wire.CauseBehind, problem, adviceAcceptLoss, e.Commands.Recover("--accept-loss"))
}

func (e *Evidence) damaged() Verdict {
	problem := e.Fault.Error()
	if e.IsShared && e.mayLackStream() {
		problem += "; " + adviceFindStream
	}
	if e.IsShared && !e.IsStreamMissing {
		problem += "; if only the stream's settings or one replica are at fault, repair them and restart the node; " + adviceReplaceStores
	}
	switch {
	case e.Backup.Seq > 0:
		return advise(wire.CauseDamaged, fmt.Sprintf("%s; %s has recorded entry %d", problem, e.Backup, e.Backup.Seq), adviceRestore, e.restoreCommand())
	case e.IsShared || e.IsStreamMissing:
		return advise(wire.CauseDamaged, problem, "this node cannot read a backup, so pass a copy of the log to recover with --export FILE", "")
	}
	return advise(wire.CauseDamaged, problem, adviceAcceptLoss, e.Commands.Recover("--accept-loss"))
}

// mayLackStream reports whether the fault may be a missing stream. A running node judges a new fault
// before it has looked the stream up, so only a fault in a particular entry rules that out.
func (e *Evidence) mayLackStream() bool {
	var d *eventlog.Distrust
	return e.IsStreamMissing || !errors.As(e.Fault, &d) || d.Seq == 0
}

// restoreCommand returns the command that restores the log from the backup.
func (e *Evidence) restoreCommand() string {
	source := e.Backup.Location
	if !objectstore.IsURL(source) {
		source = filepath.Join(source, backupstore.LogFile)
	}
	// Without its anchor, a node cannot prove that any copy is complete.
	if e.IsBackupShort || e.HasDiverged || e.AnchorErr != nil {
		return e.Commands.Recover("--export", source, "--accept-loss")
	}
	return e.Commands.Recover("--export", source)
}

func (e *Evidence) anchorUnreadable() Verdict {
	remedy := e.Commands.Recover("--accept-loss")
	if e.HasTrustedPeer {
		remedy = e.Commands.Recover()
	}
	return advise(wire.CauseMarkUnreadable, e.AnchorErr,
		"if its disk is not mounted, mount it at "+e.AnchorDir+"; never put an older anchor there; if the anchor is lost, run", remedy)
}

// MarkUnreadable returns the verdict on a node that waits for a backup or an archive.
func (e *Evidence) MarkUnreadable(u Unread) Verdict {
	if u.NeedsKey != "" {
		return advise(wire.CauseMarkUnreadable, u.Mark.String()+" has a manifest that does not match the log, and this node cannot check its signature",
			"copy "+u.NeedsKey+" from the node where you ran effectd init", "")
	}
	problem := fmt.Sprintf("%s cannot be read, so a rollback of the log could go unnoticed: %v", u.Mark, u.Err)
	return advise(wire.CauseMarkUnreadable, problem, "make it available again; if it is lost, or you cannot wait for the end of an outage, "+
		"accept the risk that a log that was rolled back sends effects twice, and run", e.Commands.Ledger("forget-mark", string(u.Mark.Kind)))
}

func (e *Evidence) unconfirmed(cause wire.Cause, problem string) Verdict {
	if backup := e.Place.Backup; backup != "" && e.Place.hasOriginal {
		problem += "; the original keeps its backup, because taking that stops the original, so a separate ledger needs its own backup"
	} else if backup != "" {
		problem += "; if this is a copy whose original uses the backup in " + backup + ", continuing takes the backup and stops the original, " +
			"so a separate ledger needs its own backup"
	}
	if file := e.Place.NameIn; file != "" {
		problem += "; if this directory is not a copy (for example, if you only recreated the container), set \"place: NAME\" in " + file + " and restart the node"
	}
	condition := "has been used"
	if cause == wire.CauseGap { // the gap covers what another copy has done so far
		condition = "will run again"
	}
	separate := ""
	if e.isCopy {
		separate = "this copy is a separate ledger, such as staging, that will not get the original's requests, or if "
	}
	return advise(cause, problem, "another copy of the ledger may have been used in the meantime. If "+separate+"you are sure that no other copy "+
		condition+", continue with this copy by running", e.Commands.Ledger("confirm-place"))
}
