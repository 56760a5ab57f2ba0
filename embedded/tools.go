package embedded

import (
	"context"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/embedded/trust"
	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
)

// This file exports the tools that work without a running node.

// Adopt makes a stopped node trust a log that has been restored on an external server. This is
// necessary because a restored log has a new store fingerprint.
//
// The log must contain an unchanged copy of every entry that a mark or the node's projection
// records. If it does not, Adopt fails without changing the log. See also [ErrConflictRecorded].
//
// Each of the ledger's nodes must adopt the log. The first node to do so recreates any streams that
// were not restored, and the last one records the recovery. No node writes before then.
func Adopt(ctx context.Context, opts Options) (Recovered, error) {
	r, err := offline.Adopt(ctx, opts.toSite())
	return Recovered(r), err
}

// AdoptWithLoss is like [Adopt], but accepts a log that is missing entries that the ledger has
// seen. Nothing is written until the owner confirms the loss, and all open effects then become
// unknown.
func AdoptWithLoss(ctx context.Context, opts Options) (Recovered, error) {
	r, err := offline.AdoptWithLoss(ctx, opts.toSite())
	return Recovered(r), err
}

// ArchiveStatus returns the status of the archive of a node that is not running.
func ArchiveStatus(ctx context.Context, opts Options) (s wire.Archive, err error) {
	return offline.ArchiveStatus(ctx, opts.toSite())
}

// OpenBackup opens the log of the backup in a directory or at an s3:// URL. It first checks the
// backup's payloads and queued requests, and returns an error if they are damaged or if an object
// is known to be missing. The caller must close the reader.
func OpenBackup(ctx context.Context, location string) (*archive.Reader, error) {
	return offline.OpenBackup(ctx, location)
}

// OpenBackupLog opens a backup's log at the given entry, or at its last entry if that is earlier. Of
// the earlier entries, it checks only that their objects are listed. The caller must close the reader.
func OpenBackupLog(ctx context.Context, location string, first uint64) (*archive.Reader, error) {
	return offline.OpenBackupLog(ctx, location, first)
}

// CheckBackup compares the other parts of a backup with the state at the end of its log. It returns
// an error if the keyring is damaged or lacks a key, if the root key does not decrypt it, or if the
// payload of an unfinished effect is missing.
func CheckBackup(ctx context.Context, location string, root home.RootKeys, end *aggregate.State) (BackupReport, error) {
	r, err := offline.CheckBackup(ctx, location, root, end)
	return BackupReport(r), err
}

// Bootstrap prepares an empty data directory for [Start], and does nothing to a prepared one. It
// joins the ledger on the external server, or else restores the ledger in the backup, or else creates
// a ledger if o.Create is set (invariant M15).
//
// It retries until one of these succeeds or ctx is canceled, except after an error that only the
// node's own settings can cause, such as a wrong root key. It can be interrupted at any point, and
// can run on several nodes at once.
func Bootstrap(ctx context.Context, o BootstrapOptions) error {
	return offline.Bootstrap(ctx, o.toOffline())
}

// ErrServer is returned when the external server is unreachable, rejects the ledger's key, or does
// not require authentication.
var ErrServer = site.ErrServer

// ErrPayload is returned when the external server's max_payload is too small for a ledger.
var ErrPayload = site.ErrPayload

// LetsIn checks that the ledger's NATS server accepts the key in o. It returns [ErrServer] if the
// server does not.
func LetsIn(ctx context.Context, o Options) error {
	return site.LetsIn(ctx, o.toSite())
}

// Exposed reports whether other machines can connect to natsURL without TLS, so that requests and
// replies could be read or modified in transit.
func Exposed(natsURL string) bool {
	return site.Exposed(natsURL)
}

// FindExisting returns the ledger in o.Data, or nil if there is none. It returns an error if that
// ledger's log is not on the server that o specifies. It changes nothing, and works while a node is
// running.
func FindExisting(ctx context.Context, o InitOptions) (*Existing, error) {
	r, err := offline.FindExisting(ctx, offline.InitOptions(o))
	if r == nil {
		return nil, err
	}
	return &Existing{InitResult(r.InitResult), r.Anchored}, err
}

// ErrReplicas is returned when the external server cannot provide the configured number of
// replicas.
var ErrReplicas = offline.ErrReplicas

// Init creates a new ledger, including its data directory, keys, streams, first entries and anchor.
// A running node never creates the log (invariant M2). Init fails if the directory already
// contains a ledger, or if the server has a stream that belongs to another ledger.
//
// If Init is interrupted, calling it again resumes the work. This lets you configure an external
// server between two calls: Init returns [ErrServer] until the server has been configured.
func Init(ctx context.Context, o InitOptions) (InitResult, error) {
	r, err := offline.Init(ctx, offline.InitOptions(o))
	return InitResult(r), err
}

// PrepareKeys creates the keys and files of a ledger that does not exist yet, from which an external
// server can be configured. [Init] later creates the ledger with them.
func PrepareKeys(data, config string) (*home.Home, error) {
	return offline.PrepareKeys(data, config)
}

// Join creates a data directory for an additional node of a ledger that is stored on an external
// server. It verifies the whole log and records the log's last entry in the new node's anchor. It
// returns an error if verification fails. If Join is interrupted, calling it again resumes the
// work.
func Join(ctx context.Context, o JoinOptions) (JoinResult, error) {
	r, err := offline.Join(ctx, offline.JoinOptions(o))
	return JoinResult(r), err
}

// ForgetMark asks the node of a data directory to stop requiring its "backup" or its "archive". A
// running node accepts the request within a second, and otherwise the next start does. The returned
// function reports whether the request is still pending.
//
// A mark that can be read is still compared with the log, and a conflict that was found stays.
func ForgetMark(data, mark string) (isPending func() bool, err error) {
	return trust.ForgetMark(data, mark)
}

// EnableArchive creates the archive directory, replaces the log's stream with a copy that allows
// purges, and records the fingerprints of the old and new streams in the log. If the stream already
// allows purges, EnableArchive only creates the directory. The configuration directory defaults to
// the one that the node last loaded.
//
// All nodes must be stopped. If EnableArchive is interrupted, call it again to finish the migration
// (invariant M13).
func EnableArchive(ctx context.Context, opts Options) (Migration, error) {
	r, err := offline.EnableArchive(ctx, opts.toSite())
	return Migration(r), err
}

// ErrMigrating is returned when [EnableArchive] was interrupted on an external server.
var ErrMigrating = offline.ErrMigrating

// Move retires the data directory of a stopped node by writing a tombstone to it, so that no node
// can start there again.
//
// If dir is set, Move also copies the ledger to dir. Otherwise the owner must copy the ledger
// manually, and the tombstone proves that the copy contains the whole history. If Move is
// interrupted, calling it again resumes the move.
func Move(ctx context.Context, opts Options, to, dir string) (MoveResult, error) {
	r, err := offline.Move(ctx, opts.toSite(), to, dir)
	return MoveResult(r), err
}

// Version is the semantic version of the program.
const Version = site.Version

// Program is the program name and version, as recorded in the log.
const Program = site.Program

// OpenLog opens the log of a stopped node for reading. It either connects to the external server or
// starts a private server on a copy of the store. The caller must call `release` to close the log
// and unlock the directory.
//
// If the log is damaged, reading it returns the entries that survived, followed by an error of type
// [*eventlog.Distrust].
func OpenLog(ctx context.Context, opts Options) (log eventlog.Log, release func(), err error) {
	return offline.OpenLog(ctx, opts.toSite())
}

// Rebuild deletes the projection of a stopped node and rebuilds it from the log. It first verifies
// the log against the anchor, so that a damaged log cannot replace a good projection.
func Rebuild(ctx context.Context, opts Options) (err error) {
	return offline.Rebuild(ctx, opts.toSite())
}

// CheckSeen is like [CheckAnchor], but returns nil if the anchor is missing. It is intended for
// read-only callers, since the anchor may be stored elsewhere.
func CheckSeen(ctx context.Context, opts Options, log eventlog.Log) error {
	return offline.CheckSeen(ctx, opts.toSite(), log)
}

// CheckAnchor verifies a log against the anchor of a data directory, whether or not a node is
// running there. It returns a *eventlog.Distrust error that describes any mismatch.
func CheckAnchor(ctx context.Context, opts Options, log eventlog.Log) error {
	return offline.CheckAnchor(ctx, opts.toSite(), log)
}

// CheckMarks compares a log with the backup and the archive of a data directory, and with the marks
// that have conflicted with it before. It returns a conflict as a *eventlog.Distrust that includes
// the next step. It skips marks that it cannot read, and works whether or not a node is running.
func CheckMarks(ctx context.Context, opts Options, log eventlog.Log) (err error) {
	return offline.CheckMarks(ctx, opts.toSite(), log)
}

// ErrCrossAccountAPI is returned by [CheckPermissions], with a complete report, if a server has the
// configuration of a release before 0.11.0.
var ErrCrossAccountAPI = offline.ErrCrossAccountAPI

// CheckPermissions verifies that the external NATS servers restrict users correctly. It connects as
// each user whose key is in the directory, and checks that the user is denied access to a sample of
// forbidden subjects and does not belong to the ledger's NATS account. The error wraps
// nats.ErrNoResponders if a server does not pass users' requests to that account.
//
// The probe messages are harmless even if they are delivered. Each denied probe appears in the
// server's log.
func CheckPermissions(ctx context.Context, o Options) (PermissionReport, error) {
	r, err := offline.CheckPermissions(ctx, o.toSite())
	return PermissionReport(r), err
}

// ConfirmPlace confirms that this directory contains the copy of the ledger that should be used.
// The running node, or the next node to start, writes the confirmation to the log before any other
// entry. The `end` argument must be the state after the last entry in the log.
func ConfirmPlace(o PlaceOptions, end *aggregate.State) (ConfirmedPlace, error) {
	r, err := offline.ConfirmPlace(offline.PlaceOptions(o), end)
	return newConfirmedPlace(r), err
}

// The values of [PlaceOptions.Rules].
const (
	RulesFromLog   = offline.RulesFromLog
	RulesFromFiles = offline.RulesFromFiles
)

// ErrRulesDiffer is returned by [ConfirmPlace] if a configuration file may be newer than the
// recovered log, and [PlaceOptions.Rules] does not specify which of the two holds.
var ErrRulesDiffer = offline.ErrRulesDiffer

// Recover rebuilds the log of a stopped node in a new store. It reads the entries from a copy of
// the log, and then adds any later entries that the damaged store still has.
//
// The rebuilt log must contain an identical copy of every entry that a mark or the projection
// records. If it does not, Recover fails without changing anything. If Recover is interrupted,
// the next call starts over.
//
// A running node that is not writing stops with [ErrConfirmed], and Recover waits for [Node.Stop].
// [Start] then blocks until Recover has returned.
//
// If o.NATSURL is set, Recover writes the copy to that server instead, and then behaves like
// [Adopt].
func Recover(ctx context.Context, o RecoverOptions) (Recovered, error) {
	r, err := offline.Recover(ctx, o.toOffline())
	return Recovered(r), err
}

// ErrOutdatedAnchor is returned, together with [ErrIncomplete], when a node whose anchor is behind
// the archive tries to restore the log on an external server.
var ErrOutdatedAnchor = offline.ErrOutdatedAnchor

// ErrPartlyRestored is returned when [Recover] fails after it has begun writing to an external
// server. Calling Recover again resumes the restore.
var ErrPartlyRestored = offline.ErrPartlyRestored

// ErrAlreadyRestored is returned when the log on an external server is longer than the copy, as is
// the case after a completed restore.
var ErrAlreadyRestored = offline.ErrAlreadyRestored

// ErrConflictRecorded is added to the error of a recovery that has found the log on an external server
// to conflict with a mark. No node writes to that log until a recovery succeeds.
var ErrConflictRecorded = offline.ErrConflictRecorded

// ErrIncomplete is returned when a copy of the log is missing entries that the ledger has seen, or
// when the anchor cannot be read. Set [RecoverOptions.AcceptLoss] to recover anyway.
var ErrIncomplete = offline.ErrIncomplete

// ErrLeaderRunning is returned when a recovery would write to a log that a running node trusts.
var ErrLeaderRunning = offline.ErrLeaderRunning

// CheckServers checks the external servers in o.NATSURL, whether or not a node is running. It reads
// the entries of a large log only if `contents` is true.
func CheckServers(ctx context.Context, o Options, contents bool) (ServerReport, error) {
	r, err := offline.CheckServers(ctx, o.toSite(), contents)
	return ServerReport(r), err
}

// ErrServerVersion is returned when an external server is older than effectd supports.
var ErrServerVersion = site.ErrServerVersion

// ErrAccountLimits is returned when the JetStream limits of the ledger's account are too low.
var ErrAccountLimits = offline.ErrAccountLimits

// AccountRemedy is the hint that is shown with [ErrAccountLimits].
const AccountRemedy = offline.AccountRemedy

// ErrNoRoom is returned when a recovery exceeds a size limit or the disk. The error names the setting
// and the size, and the call can be repeated.
var ErrNoRoom = offline.ErrNoRoom

// ErrRestoreUnfinished is returned when [Restore] fails after it has written the keys and the
// configuration files. Calling Restore again resumes the work.
var ErrRestoreUnfinished = offline.ErrRestoreUnfinished

// Restore fills a data directory that has no ledger from the backup at a location. The keys and
// effectd.yaml come from the backup's keyring, and the users, policy and operations from its log.
// Files that the directory already has are kept, and if it has keys, no keyring is needed.
//
// Nothing proves that the backup is complete, so the ledger waits for [ConfirmPlace]. It does not
// write to the original's backup or archive without [PlaceOptions.TakeBackup].
func Restore(ctx context.Context, opts Options, location string) (Restored, error) {
	r, err := offline.Restore(ctx, opts.toSite(), location)
	return newRestored(r), err
}

// UpdateSpare audits a backup's new entries, and applies them to the spare in a data directory that has
// no ledger. [Restore] continues from there. A call that fails or is interrupted changes nothing.
func UpdateSpare(ctx context.Context, opts Options, location string) (UpdatedSpare, error) {
	r, err := offline.UpdateSpare(ctx, opts.toSite(), location)
	return UpdatedSpare(r), err
}

// RestoreFiles is the first half of [Restore]. It writes the keys and the configuration files, from
// which external servers can be configured before Restore copies the log to them.
func RestoreFiles(ctx context.Context, opts Options, location string) error {
	return offline.RestoreFiles(ctx, opts.toSite(), location)
}

// RecoverFromBackup is like [Recover], with the backup at a location as the copy of the log.
func RecoverFromBackup(ctx context.Context, o RecoverOptions, location string) (Recovered, error) {
	r, err := offline.RecoverFromBackup(ctx, o.toOffline(), location)
	return Recovered(r), err
}

// OpenLogAsOwner opens the log for reading without any user's key, which a restored data directory
// does not have. It connects to the external server as the ledger, or reads a copy of the embedded
// server's store. Unlike [OpenLog], it works while a node is running, and returns the copy as a
// [LogSnapshot]. The caller must call `release`.
func OpenLogAsOwner(ctx context.Context, opts Options) (log eventlog.Log, release func(), err error) {
	log, release, err = offline.OpenLogAsOwner(ctx, opts.toSite())
	if copied, ok := log.(offline.LogSnapshot); ok {
		log = LogSnapshot(copied)
	}
	return log, release, err
}

// A Verdict explains why a node must not write or send: a Cause, a Reason, and a command as the
// Remedy. It is empty if the node may write.
type Verdict = trust.Verdict

// Inspect returns the verdict of the node that is running in a data directory, or else the verdict
// that a node would reach there. It changes nothing, and fails if a node could not start at all.
//
// Inspect does not read every entry. A caller that has the log open passes it, together with any
// damage that it has found. Both may be nil.
func Inspect(ctx context.Context, opts Options, log eventlog.Log, damage error) (Verdict, error) {
	return offline.Inspect(ctx, opts.toSite(), log, damage)
}

// RestartWaiting makes a running node that is not writing stop with [ErrConfirmed].
func RestartWaiting(ctx context.Context, data string) error { return offline.RestartWaiting(ctx, data) }

// ErrForked is returned when [Recover] would replace an intact log by another history.
var ErrForked = offline.ErrForked

// KeepFork continues with this directory's log after another copy of the ledger has taken its backup.
// It records that copy's sends as already sent, and a gap, which needs [ConfirmPlace].
func KeepFork(ctx context.Context, opts Options) (Recovered, error) {
	r, err := offline.KeepFork(ctx, opts.toSite())
	return Recovered(r), err
}

// RetireFork gives up this directory after another copy of the ledger has taken its backup. Its node
// never starts again.
func RetireFork(ctx context.Context, opts Options) (RetiredFork, error) {
	return offline.RetireFork(ctx, opts.toSite())
}

// RetiredFork is the result of [RetireFork]. Shared is the last entry that both histories have, Sends
// counts this copy's sends after it, and Lists has their keys. KeysDiscarded is set if this copy was
// given keys that it never logged, which Lists lacks.
type RetiredFork = offline.RetiredFork

// A SentKeyList has the Keys of a retired copy's sends of one Operation, and the File that lists them.
// The other copy must record them.
type SentKeyList = offline.SentKeyList
