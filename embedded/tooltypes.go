package embedded

import (
	"context"
	"log/slog"

	"github.com/effectd/effectd/embedded/internal/sentkeys"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/natsconn"
)

// These types were released as types of this package, so they cannot be aliases. They repeat the
// fields of the internal types, which `go doc` would not show.

// A BackupReport describes a backup that [CheckBackup] has accepted.
type BackupReport struct {
	// Seq and Time are those of the backup's last entry.
	Seq  uint64         `json:"seq"`
	Time events.Instant `json:"time"`
	// Keyring is "verified", "absent", or "encrypted" if there is no root key to decrypt it.
	Keyring string `json:"keyring"`
	// Archived is the last entry of the ledger's archive, if that is ahead of the backup.
	Archived uint64 `json:"archived,omitzero"`
}

// BootstrapOptions configures [Bootstrap].
type BootstrapOptions struct {
	Options
	// Create allows a new ledger if there is no evidence of an earlier one.
	Create bool
	// Waiting is called with the reason whenever an attempt fails and will be repeated.
	Waiting func(reason error)
}

func (o BootstrapOptions) toOffline() offline.BootstrapOptions {
	return offline.BootstrapOptions{Options: o.toSite(), Create: o.Create, Waiting: o.Waiting}
}

// An Existing describes the ledger that an earlier [Init] or [Join] has left in a data directory.
type Existing struct {
	InitResult
	// Anchored is the entry in the node's anchor, or zero if the anchor cannot be read.
	Anchored events.Position
}

// InitOptions configures [Init]. Data is the new data directory.
type InitOptions struct {
	Data    string
	NATSURL string // if set, the log is stored on the external NATS server at this URL
	// NKeyFile is the seed file of the ledger's NATS user. By default, it is created in Data.
	NKeyFile string
	NATS     natsconn.Settings // additional settings for the external server
	// Profile selects a preset of limits: [home.ProfileService], or "local" (the default).
	Profile string
	Logger  *slog.Logger
}

// InitResult describes the ledger that [Init] created.
type InitResult struct {
	LedgerID string `json:"ledger_id"`
	Data     string `json:"data"`
	// Keys lists the key files. There is one for each role, and one for the ledger itself.
	Keys []string `json:"keys"`
	// NKeyFile is the key file that the ledger uses to connect to an external server.
	NKeyFile string `json:"nkey,omitzero"`
}

// JoinOptions configures [Join].
type JoinOptions struct {
	Data     string
	NATSURL  string // the server that stores the log
	NKeyFile string // seed file of the ledger's NATS user
	// CA is the CA file that verifies the server's certificate. If empty, the system roots are
	// used.
	CA   string
	NATS natsconn.Settings // additional connection settings
	// Archive is the archive directory on this machine. If it is empty, the node reads segments
	// from the directory recorded in the log, and does not archive entries while it is the leader.
	Archive string
	Logger  *slog.Logger
	// Progress is called periodically while the log is verified.
	Progress func(what string, done, total uint64)
}

// JoinResult describes the ledger that [Join] joined.
type JoinResult struct {
	LedgerID string `json:"ledger_id"`
	Data     string `json:"data"`
	// Checked is the position up to which the log was verified. It is also recorded in the anchor.
	Checked events.Position `json:"checked"`
}

// Migration describes the result of [EnableArchive].
type Migration struct {
	LedgerID string `json:"ledger_id"`
	Dir      string `json:"dir"` // the archive's directory
	// Repeat is true if the stream already allowed purges, so no migration was needed.
	Repeat         bool          `json:"repeat"`
	OldFingerprint events.Digest `json:"old_fingerprint,omitzero"` // empty if Repeat is set
	NewFingerprint events.Digest `json:"new_fingerprint"`
	// Former is the path of the previous store, if an interruption prevented its removal.
	Former string `json:"former,omitzero"`
}

// MoveResult describes a completed [Move].
type MoveResult struct {
	LedgerID string `json:"ledger_id"`
	From     string `json:"from"`
	To       string `json:"to"`
	Seq      uint64 `json:"seq"`    // sequence number of the log's last entry
	Copied   bool   `json:"copied"` // the ledger was copied to the destination
}

// A PermissionReport is the result of [CheckPermissions].
type PermissionReport struct {
	Users   int      // number of users in the user list
	Checked int      // number of users for which every check ran
	Excess  []string // actions that the server should have denied but allowed
	Failed  []string // errors that prevented a user's checks from running
}

// PlaceOptions configures [ConfirmPlace].
type PlaceOptions struct {
	Data, Config string
	// External is true if the log is on a NATS server that all nodes share. In that case, a copy of
	// this directory cannot have a diverging log.
	External bool
	// Allow lists the operations that should accept new effects anyway, even though part of the
	// history is missing and their services do not deduplicate requests.
	Allow []events.OperationName
	Show  bool // dry run: only report what a confirmation would do
	// AlreadySent is the path of a file with the keys under which the services of the operations in
	// Allow have acted, one on each line. No effect with such a key is sent.
	AlreadySent string
	// NotSent lists keys that were recorded as already sent by mistake. A name can begin with "TENANT/".
	NotSent map[events.OperationName][]string
	// TakeBackup lets a restored or copied ledger write to the original's backup and archive.
	TakeBackup bool
	// Rules specifies whether the log ([RulesFromLog]) or the configuration files ([RulesFromFiles])
	// hold where they differ after a recovery. It does not apply to outdated files.
	Rules string
	// EachEntry calls its argument for each entry of the log, or at least for those that set the users,
	// the policy or the limits. It is used to recognize outdated files. If it is nil, every file that
	// differs requires Rules.
	EachEntry func(func(*events.Stored)) error
}

// ConfirmedPlace is the result of [ConfirmPlace].
type ConfirmedPlace struct {
	Place          string         `json:"place"`
	Reason         string         `json:"reason,omitzero"` // why a confirmation was needed
	HistoryMissing bool           `json:"history_missing"`
	Since          events.Instant `json:"since,omitzero"`
	// SinceIsUncertain is set if Since may come from a wrong clock, so that the gap may begin earlier.
	SinceIsUncertain bool `json:"since_is_uncertain,omitzero"`
	// Unknown is the number of effects that become unknown because they may have been sent.
	Unknown int `json:"unknown"`
	// RestoredRequests is the number of requests from a backup's queue that will be decided again.
	RestoredRequests int `json:"restored_requests,omitzero"`
	// Refused lists the operations that refuse new effects until they are explicitly allowed.
	Refused []events.OperationName `json:"refused,omitzero"`
	// Until maps each operation that is not in Refused to the time when it will start refusing new
	// effects. New effects are safe before then, because the operation's service can still
	// recognize duplicates of the requests that are missing from the history.
	Until map[events.OperationName]events.Instant `json:"until,omitempty"`
	// AlreadySent describes the file [PlaceOptions.AlreadySent] for each allowed operation.
	AlreadySent []sentkeys.Summary `json:"already_sent,omitzero"`
	// AlsoRemoved lists the other readings that [PlaceOptions.NotSent] removes, each as OPERATION=KEY.
	AlsoRemoved []string `json:"also_removed,omitzero"`
	// HeadKey is the ledger's new public key for signed heads. The key is replaced because the
	// previous one may have signed entries that are missing from this log.
	HeadKey string `json:"head_key,omitzero"`
	// BackupWithheld is true if a restored ledger still leaves the backup and archive to the original.
	BackupWithheld bool `json:"backup_withheld,omitzero"`
	// BackupTaken is true if this confirmation has handed them over.
	BackupTaken bool `json:"backup_taken,omitzero"`
	// OwnBackup is true if a copied or restored ledger's settings name another backup than the original's.
	OwnBackup bool `json:"own_backup,omitzero"`
	// SharedBackup is the backup that the ledger writes to after the confirmation, if an original may use it too.
	SharedBackup string `json:"shared_backup,omitzero"`
	// Differences lists the configuration files that differ from a recovered log.
	Differences []RuleDifference `json:"differences,omitzero"`
}

func newConfirmedPlace(r offline.ConfirmedPlace) ConfirmedPlace {
	var differences []RuleDifference
	for _, d := range r.Differences {
		differences = append(differences, RuleDifference(d))
	}
	return ConfirmedPlace{Place: r.Place, Reason: r.Reason, HistoryMissing: r.HistoryMissing, Since: r.Since,
		SinceIsUncertain: r.SinceIsUncertain, Unknown: r.Unknown, RestoredRequests: r.RestoredRequests, Refused: r.Refused,
		Until: r.Until, AlreadySent: r.AlreadySent, AlsoRemoved: r.AlsoRemoved, HeadKey: r.HeadKey, BackupWithheld: r.BackupWithheld,
		BackupTaken: r.BackupTaken, OwnBackup: r.OwnBackup, SharedBackup: r.SharedBackup, Differences: differences}
}

// A RuleDifference describes a configuration file that differs from a recovered log.
type RuleDifference struct {
	File string `json:"file"`
	// Change lists the lines that loading the file would remove (-) and add (+).
	Change string `json:"change"`
	// Outdated is true if the file matches an earlier revision in the log. It is never loaded.
	Outdated bool `json:"outdated"`
	// ByRevision is true if the revision in effectd.yaml decides, and not [PlaceOptions.Rules]. The
	// file is then outdated unless that revision is higher than the last one that was applied.
	ByRevision bool `json:"by_revision,omitzero"`
}

// RecoverOptions configures [Recover].
type RecoverOptions struct {
	Options
	// the kind of copy to recover from ("backup", "export" or "nats"), which is recorded in the log
	From string
	// AcceptLoss allows recovery even if entries or the anchor are missing. The owner must then
	// confirm the loss, and all open effects become unknown.
	AcceptLoss bool
	// Entries iterates over the copy of the log from its first entry, calling `use` for each entry
	// in order. It may be called more than once.
	Entries func(ctx context.Context, use func(events.Stored) error) error
	// Beside is an optional backup directory from which missing payloads and queued requests are
	// restored.
	Beside string
}

func (o RecoverOptions) toOffline() offline.RecoverOptions {
	return offline.RecoverOptions{Options: o.toSite(), From: o.From, AcceptLoss: o.AcceptLoss, Entries: o.Entries, Beside: o.Beside}
}

// Recovered describes a completed recovery.
type Recovered struct {
	LedgerID string          `json:"ledger_id"`
	Data     string          `json:"data"`
	From     string          `json:"from"`
	LastGood events.Position `json:"last_good"`
	// number of entries that were found only in the damaged store
	Own     uint64 `json:"own"`
	Damaged string `json:"damaged,omitzero"` // where the damaged store was moved
	// Fresh lists the auxiliary streams that were missing and were recreated empty.
	Fresh []string      `json:"fresh,omitzero"`
	Store events.Digest `json:"store_fingerprint"` // fingerprint of the new store
	// DeniedRequests is the number of requests that will not be processed, because they were only in
	// a copy of the queue that is older than the log. Each has a denial.
	DeniedRequests int `json:"denied_requests,omitzero"`
	// Unconfirmed is true if the owner must confirm that the ledger continues without the missing
	// history.
	Unconfirmed bool `json:"unconfirmed,omitzero"`
	// Awaits names the nodes, separated by commas, whose anchors have not been compared with the log
	// yet. No node writes until each of them has run recover, or the owner has accepted the loss.
	Awaits string `json:"awaits,omitzero"`
	// Unread describes the required marks with which the log could not be compared, and what to do.
	// The node waits for them.
	Unread string `json:"unread,omitzero"`
	// BackupWithheld is true if the ledger does not write to the original's backup and archive until
	// [PlaceOptions.TakeBackup].
	BackupWithheld bool `json:"backup_withheld,omitzero"`
	// Verdict is why the node will not write yet, if there is a reason.
	Verdict
	// AlreadySent is the number of another copy's sends that were recorded as already sent.
	AlreadySent int `json:"already_sent,omitzero"`
	// MissingKey is the file of the payload key, if the ledger needs that key and no keyring supplied it.
	MissingKey string `json:"missing_key,omitzero"`
	// MissingPayloads lists the effects whose protected payloads were still kept at the log's last
	// entry, and are neither in the store nor in the backup.
	MissingPayloads []events.EffectID `json:"missing_payloads,omitzero"`
	// NeedsRaisedLimit is true if the log has room for new effects only with the log_bytes in
	// effectd.yaml, which a confirmation loads if [PlaceOptions.Rules] is "files".
	NeedsRaisedLimit bool `json:"needs_raised_limit,omitzero"`
}

// A ServerReport is the result of [CheckServers].
type ServerReport struct {
	Limits   error // why the account's limits are too low, or nil
	Replicas []eventlog.Replica
	// Contents is true if the check read every entry from each server, and false if it only
	// compared entry counts.
	Contents bool
	// Outdated describes the known fault of the version of the server that answered, or is nil.
	Outdated error
	// Compression is why that server must not store a log with the configured compression, or nil.
	Compression error
}

// Restored describes a ledger that [Restore] has restored.
type Restored struct {
	Recovered
	// NKeyFile is the key with which the ledger connects to the external server, if it uses one.
	NKeyFile string `json:"nkey,omitzero"`
	// Operators lists the operators whose keys are not in the data directory.
	Operators []events.Actor `json:"operators,omitzero"`
	// Producers, Approvers and Auditors are like Operators.
	Producers []events.Actor `json:"producers,omitzero"`
	Approvers []events.Actor `json:"approvers,omitzero"`
	Auditors  []events.Actor `json:"auditors,omitzero"`
	// Secrets lists the operations' secrets that this process cannot find.
	Secrets []string `json:"secrets,omitzero"`
	// Files lists the files that effectd.yaml refers to and that do not exist.
	Files []string `json:"files,omitzero"`
	// Directories lists the missing directories to which file operations write.
	Directories []string `json:"directories,omitzero"`
	// Settings is the effectd.yaml that was created because the original's was not available.
	Settings string `json:"settings,omitzero"`
	// Damage describes objects that are known to be missing from the backup.
	Damage string `json:"damage,omitzero"`
	// Archive is the location of the archive, if entries were archived and it cannot be read.
	Archive string `json:"archive,omitzero"`
	// SpareSeq is the last entry that a spare had audited, or 0 if no spare was used.
	SpareSeq uint64 `json:"spare_seq,omitzero"`
}

// UpdatedSpare describes a spare after [UpdateSpare].
type UpdatedSpare struct {
	LedgerID string `json:"ledger_id"`
	// Seq, Time and AgeMS describe the last entry.
	Seq   uint64         `json:"seq"`
	Time  events.Instant `json:"time"`
	AgeMS int64          `json:"age_ms"`
	// NewEntries is the number of entries that the call has audited.
	NewEntries uint64 `json:"new_entries"`
}

func newRestored(r offline.Restored) Restored {
	return Restored{Recovered: Recovered(r.Recovered), NKeyFile: r.NKeyFile, Operators: r.Operators, Producers: r.Producers,
		Approvers: r.Approvers, Auditors: r.Auditors, Secrets: r.Secrets, Files: r.Files,
		Directories: r.Directories, Settings: r.Settings, Damage: r.Damage, Archive: r.Archive, SpareSeq: r.SpareSeq}
}

// A LogSnapshot is a copy of a running node's log, so it may end before the node's anchor.
type LogSnapshot struct{ eventlog.Log }
