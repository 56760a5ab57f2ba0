package events

import "encoding/json/jsontext"

// This file defines the events that create the ledger and change its rules.

// LedgerOpened records that the ledger was created or that a node became the leader. If Standby is
// set, it instead records that a node started while another node was the leader. In each case, the
// event also implies that all earlier incarnations of the node have ended.
type LedgerOpened struct {
	// Format is the log format used from this entry onward. Zero means format 1.
	Format int `json:"format,omitzero"`
	// Handover is set if the previous leader asked this node to take over. It was added in log format 8.
	Handover bool     `json:"handover,omitzero"`
	LedgerID LedgerID `json:"ledger_id"`
	Limits   Limits   `json:"limits"`
	Node     string   `json:"node"`
	Program  string   `json:"program"`
	Standby  bool     `json:"standby,omitzero"`
	// Store describes the log's storage as the leader observed it. It was added in log format 2.
	Store            Store       `json:"store,omitzero"`
	StoreFingerprint Digest      `json:"store_fingerprint"`
	Writer           Incarnation `json:"writer"`
}

// Store describes how a ledger's log is stored.
type Store struct {
	Kind     StoreKind `json:"kind"`
	Replicas int       `json:"replicas"` // number of replicas, each on a different server
	Sync     Sync      `json:"sync"`
}

// StoreKind specifies which kind of NATS server stores the log.
type StoreKind string

// The kinds of stores.
const (
	StoreEmbedded StoreKind = "embedded" // the server embedded in the node
	StoreExternal StoreKind = "external" // separately configured NATS servers
)

// Sync specifies when an acknowledged entry is flushed to disk.
type Sync string

// Values of [Sync].
const (
	SyncAlways Sync = "always" // an entry is flushed before it is acknowledged
	SyncServer Sync = "server" // depends on the servers' configuration, which clients cannot query
)

// Limits holds a ledger's resource limits (specification section 14). Before the limits are written
// to the log, any field that is zero is set to the default for the selected profile.
type Limits struct {
	EffectRecords int64 `json:"effect_records"` // maximum number of effect records to retain
	// LiveBytes limits the total encoded size of the records in the state.
	LiveBytes   int64 `json:"live_bytes"`
	LogBytes    int64 `json:"log_bytes"`     // maximum size of the whole log
	PermitTTLMS int64 `json:"permit_ttl_ms"` // maximum lifetime of a permit; 0 adds no limit
	// PreparedPerPrincipal limits the number of prepared effects that one principal can have at a
	// time.
	PreparedPerPrincipal int64  `json:"prepared_per_principal"`
	Profile              string `json:"profile"`
	// RecordBytes limits the encoded size of one event, including its envelope.
	RecordBytes int64 `json:"record_bytes"`
	// maximum number of concurrent requests per principal
	RequestsInFlight int64 `json:"requests_in_flight"`
}

// LimitsChanged records a change to the ledger's limits, and contains all of the limits that apply
// after the change. It was added in log format 2. In format 1, the limits come from the most recent
// [LedgerOpened] event.
type LimitsChanged struct {
	Attribution
	Limits   Limits `json:"limits"`
	Revision int64  `json:"revision"` // the initial limits are revision 1
}

// LedgerRecovered records that an operator restored a damaged store or, if Confirmed is set,
// allowed the ledger to continue in its current directory.
type LedgerRecovered struct {
	Confirmed *PlaceConfirmed `json:"confirmed,omitzero"`
	From      string          `json:"from"`
	// HistoryMissing is set if this log may be missing entries after LastGood, either because they
	// were lost or because the ledger continued to run elsewhere. The ledger then writes and sends
	// nothing until an operator confirms that it may continue.
	HistoryMissing bool     `json:"history_missing,omitzero"`
	LastGood       Position `json:"last_good"`
	NewFingerprint Digest   `json:"new_fingerprint"`
	OldFingerprint Digest   `json:"old_fingerprint"`
	Since          Instant  `json:"since,omitzero"` // time of the last entry before the gap
}

// PlaceConfirmed is the owner's confirmation that the ledger may continue to run at a given
// location.
type PlaceConfirmed struct {
	// Allowed lists the operations that are allowed to accept new effects, despite the risk that
	// their service repeats an effect that was already sent during the missing part of the history.
	Allowed []OperationName `json:"allowed,omitempty"`
	// HeadKey is the public key that verifies signed heads from this event onward. The key is
	// rotated because the previous key may have been used to sign heads for the missing part of the
	// history.
	HeadKey string `json:"head_key,omitzero"`
	// Lists has the operations in Allowed that came with a list of sent keys. It was added in log format 9.
	Lists []SentList `json:"lists,omitempty"`
	Node  string     `json:"node"`
	Place string     `json:"place"`
}

// KeyChanged records the rotation of one of the ledger's keys. Data signed or sealed with the
// previous key remains valid. Added in log format 2.
type KeyChanged struct {
	Former    string    `json:"former"` // the previous public key
	Key       LedgerKey `json:"key"`
	PublicKey string    `json:"public_key"`
	// Statement is a declaration, signed with the previous key, that the new key is its successor.
	// It is set only if Key is [KeyOfHeads].
	Statement string `json:"statement,omitzero"`
}

// LedgerKey identifies one of the ledger's keys.
type LedgerKey string

// The keys of a ledger.
const (
	KeyOfHeads    LedgerKey = "heads"    // signs heads and proofs
	KeyOfPayloads LedgerKey = "payloads" // encrypts protected payloads
	KeyOfLedger   LedgerKey = "ledger"   // authenticates effectd to NATS servers
)

// OperationRegistered records a new contract version. The operation's name is in the event
// envelope.
type OperationRegistered struct {
	Attribution
	Contract string `json:"contract"` // the YAML text, as loaded
	Digest   Digest `json:"digest"`
	Version  int64  `json:"version"`
}

// OperationRetired records that a version of an operation was retired, so it does not accept any
// new effects.
type OperationRetired struct {
	Attribution
	Version int64 `json:"version"`
}

// PolicyChanged records a change to the Cedar policy, and contains the full text of the new policy.
type PolicyChanged struct {
	Attribution
	Policy       string `json:"policy"`
	PolicySHA256 Digest `json:"policy_sha256"`
	Revision     int64  `json:"revision"` // starts at 1
}

// A Role determines what a principal is allowed to do. See sections 6 and 12 of the specification.
type Role string

// The roles that a user can have.
const (
	RoleProducer Role = "producer"
	RoleApprover Role = "approver"
	RoleOperator Role = "operator"
	RoleAuditor  Role = "auditor"
	RoleExecutor Role = "executor"
)

// A User is one entry in the ledger's user list.
type User struct {
	// ID is the user's original public key. It is set only if the key has been rotated, and was
	// added in log format 2.
	ID string `json:"user_id,omitzero"`
	// Email is the normalized address that identifies the user in single sign-on. Added in log format
	// 4.
	Email string `json:"email,omitzero"`
	// ExpiresAt is when the user and the user's key expire. Zero means never. Added in log format
	// 2.
	ExpiresAt Instant `json:"expires_at,omitzero"`
	// FormerKey is the previous key during a key rotation. It remains valid, along with PublicKey,
	// until FormerUntil. Added in log format 2.
	FormerKey   string  `json:"former_key,omitzero"`
	FormerUntil Instant `json:"former_until,omitzero"`
	// Groups lists the groups that the user belongs to. A policy can use the `@approvers`
	// annotation to require approval from members of a group. The field was added in log format 3.
	Groups []string `json:"groups,omitempty"`
	// Log specifies whether an auditor may read the log and the feed. In a stored list, its absence
	// means true. See [User.ReadsLog] for what a node allows.
	Log *bool `json:"log,omitzero"`
	// Operations lists the operations that an executor serves.
	Operations []string  `json:"operations,omitempty"`
	Principal  Principal `json:"principal"`
	PublicKey  string    `json:"public_key"` // public user nkey, which starts with "U"
	Role       Role      `json:"role"`
	Tenant     Tenant    `json:"tenant"`
}

// Expired reports whether the user has expired at the given time.
func (u User) Expired(at Instant) bool { return u.ExpiresAt != 0 && at >= u.ExpiresAt }

// KeyNamed returns the public key with which to verify a signature that claims to have been made
// with the key `name`. It returns FormerKey if `name` equals FormerKey and that key is still valid
// at the given time. Otherwise it returns the user's current key.
func (u User) KeyNamed(name string, at Instant) string {
	if u.FormerKey != "" && name == u.FormerKey && at < u.FormerUntil {
		return name
	}
	return u.PublicKey
}

// Identity returns the user's original public key. This value does not change when the key is
// rotated, and distinguishes the user from a later user with the same name.
func (u User) Identity() string {
	if u.ID != "" {
		return u.ID
	}
	return u.PublicKey
}

// MainTenant is the tenant of a ledger's first users.
const MainTenant Tenant = "main"

// ReadsLog reports whether a node lets the user read the whole log, which has the payloads of every
// tenant. The result is meaningful only for auditors. It is not for a replay, because earlier releases
// also allowed that for a user who [User.LacksLogGrant].
func (u User) ReadsLog() bool { return !u.LacksLogGrant() && (u.Log == nil || *u.Log) }

// LacksLogGrant reports whether the user is an auditor outside [MainTenant], and Log is not set.
func (u User) LacksLogGrant() bool {
	return u.Role == RoleAuditor && u.Tenant != MainTenant && u.Log == nil
}

// AccessChanged records a change to the ledger's users. It contains the full user list after the
// change, sorted by tenant and principal.
type AccessChanged struct {
	Attribution
	Revision int64  `json:"revision"` // starts at 1
	Users    []User `json:"users"`
}

// TaskOpened records a new task. The task's ID is in the event envelope.
type TaskOpened struct {
	Budgets   Amounts `json:"budgets"`
	ExpiresAt Instant `json:"expires_at"`
	// ExpiresInMS is the task's requested lifetime. It is set if the request specified a duration
	// instead of an expiry time, and was added in log format 2.
	ExpiresInMS int64   `json:"expires_in_ms,omitzero"`
	Exposure    Amounts `json:"exposure,omitempty"`
	Holders     []Actor `json:"holders"`
	Parent      TaskID  `json:"parent,omitzero"`
	// Require lists the guarantees that every contract used in the task or its descendants must
	// provide. It was added in log format 2.
	Require []Guarantee `json:"require,omitempty"`
	// Limits lists the task's limits over time, and Zone is the time zone of their calendar
	// windows. Both fields were added in log format 3.
	Limits []TaskLimit `json:"limits,omitempty"`
	Zone   *Zone       `json:"zone,omitzero"`
}

// TaskClosed records that a task was closed, which revokes the authority of the task and its
// descendants.
type TaskClosed struct {
	Reason string `json:"reason,omitzero"`
}

// RunCancelled records that a run was canceled, after which none of its effects can be admitted.
// The run's outcome is always [RunOutcomeCancelled], although the oldest logs omit the Outcome
// field.
type RunCancelled struct {
	Outcome   RunOutcome `json:"outcome,omitzero"`
	Principal Principal  `json:"principal"`
	Reason    string     `json:"reason,omitzero"`
}

// RunOutcome is the final result of a run.
type RunOutcome string

// The run outcomes (specification section 15).
const (
	RunSucceeded         RunOutcome = "succeeded"
	RunRejected          RunOutcome = "rejected"
	RunApplicationFailed RunOutcome = "application_failed"
	RunExecutionFailed   RunOutcome = "execution_failed"
	RunOutcomeCancelled  RunOutcome = "cancelled"
)

// RunFinished records the final outcome of a run.
type RunFinished struct {
	Outcome   RunOutcome `json:"outcome"`
	Principal Principal  `json:"principal"`
}

// Collected records that old terminal effects were removed from the live state.
type Collected struct {
	Effects []EffectID `json:"effects"`
	Horizon Instant    `json:"horizon"`
}

// Raw holds an encoded JSON value in canonical form. Its bytes are exactly those that were hashed.
type Raw = jsontext.Value

func (LedgerOpened) Type() Type        { return TypeLedgerOpened }
func (LedgerRecovered) Type() Type     { return TypeLedgerRecovered }
func (OperationRegistered) Type() Type { return TypeOperationRegistered }
func (OperationRetired) Type() Type    { return TypeOperationRetired }
func (LimitsChanged) Type() Type       { return TypeLimitsChanged }
func (KeyChanged) Type() Type          { return TypeKeyChanged }
func (PolicyChanged) Type() Type       { return TypePolicyChanged }
func (AccessChanged) Type() Type       { return TypeAccessChanged }
func (TaskOpened) Type() Type          { return TypeTaskOpened }
func (TaskClosed) Type() Type          { return TypeTaskClosed }
func (RunCancelled) Type() Type        { return TypeRunCancelled }
func (RunFinished) Type() Type         { return TypeRunFinished }
func (Collected) Type() Type           { return TypeCollected }

func (LedgerOpened) isData()        {}
func (LedgerRecovered) isData()     {}
func (OperationRegistered) isData() {}
func (OperationRetired) isData()    {}
func (LimitsChanged) isData()       {}
func (KeyChanged) isData()          {}
func (PolicyChanged) isData()       {}
func (AccessChanged) isData()       {}
func (TaskOpened) isData()          {}
func (TaskClosed) isData()          {}
func (RunCancelled) isData()        {}
func (RunFinished) isData()         {}
func (Collected) isData()           {}
