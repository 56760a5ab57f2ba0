package embedded

import (
	"context"

	"github.com/effectd/effectd/embedded/internal/offline"
	"github.com/effectd/effectd/embedded/internal/sentkeys"
	"github.com/effectd/effectd/embedded/internal/site"
	"github.com/effectd/effectd/events"
)

// These types were released as types of this package, so they cannot be aliases. Those that contain
// another of them repeat their fields.

// A BackupReport describes a backup that [CheckBackup] has accepted.
type BackupReport offline.BackupReport

// BootstrapOptions configures [Bootstrap].
type BootstrapOptions struct {
	Options
	// Create allows a new ledger if there is no evidence of an earlier one.
	Create bool
	// Waiting is called with the reason whenever an attempt fails and will be repeated.
	Waiting func(reason error)
}

func (o BootstrapOptions) toOffline() offline.BootstrapOptions {
	return offline.BootstrapOptions{Options: site.Options(o.Options), Create: o.Create, Waiting: o.Waiting}
}

// An Existing describes the ledger that an earlier [Init] or [Join] has left in a data directory.
type Existing struct {
	InitResult
	// Anchored is the entry in the node's anchor, or zero if the anchor cannot be read.
	Anchored events.Position
}

// InitOptions configures [Init]. Data is the new data directory.
// [offline.InitOptions] describes all fields.
type InitOptions offline.InitOptions

// InitResult describes the ledger that [Init] created.
type InitResult offline.InitResult

// JoinOptions configures [Join].
type JoinOptions offline.JoinOptions

// JoinResult describes the ledger that [Join] joined.
type JoinResult offline.JoinResult

// Migration describes the result of [EnableArchive].
type Migration offline.Migration

// MoveResult describes a completed [Move].
type MoveResult offline.MoveResult

// Options configures a node. Zero values select the defaults. Most programs set only Data, which is the
// data directory, Listen, which is the embedded server's HOST:PORT, and Logger. [site.Options]
// describes all fields.
type Options site.Options

// A PermissionReport is the result of [CheckPermissions].
type PermissionReport offline.PermissionReport

// PlaceOptions configures [ConfirmPlace].
type PlaceOptions offline.PlaceOptions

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
		Until: r.Until, AlreadySent: r.AlreadySent, HeadKey: r.HeadKey, BackupWithheld: r.BackupWithheld,
		BackupTaken: r.BackupTaken, OwnBackup: r.OwnBackup, SharedBackup: r.SharedBackup, Differences: differences}
}

// A RuleDifference describes a configuration file that differs from a recovered log.
type RuleDifference offline.RuleDifference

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
	return offline.RecoverOptions{Options: site.Options(o.Options), From: o.From, AcceptLoss: o.AcceptLoss, Entries: o.Entries, Beside: o.Beside}
}

// Recovered describes a completed recovery.
type Recovered offline.Recovered

// A ServerReport is the result of [CheckServers].
type ServerReport offline.ServerReport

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
}

func newRestored(r offline.Restored) Restored {
	return Restored{Recovered: Recovered(r.Recovered), NKeyFile: r.NKeyFile, Operators: r.Operators, Producers: r.Producers,
		Approvers: r.Approvers, Auditors: r.Auditors, Secrets: r.Secrets, Files: r.Files,
		Directories: r.Directories, Settings: r.Settings, Damage: r.Damage, Archive: r.Archive}
}

// A LogSnapshot is a copy of a running node's log, so it may end before the node's anchor.
type LogSnapshot offline.LogSnapshot
