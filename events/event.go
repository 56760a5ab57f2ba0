package events

// Format is the version of the event format. It is also the default version of the other JSON
// documents that are hashed. Readers reject any other version.
const Format = 1

// NewestLogFormat is the newest entry format that this version reads and writes. The format
// determines which members and events an entry may contain, and which decision rules apply to the
// entry. This version reads every earlier format.
const NewestLogFormat = 9

// OldestWrittenLogFormat is the oldest entry format that this version writes. A ledger keeps a format
// from this one on until it is upgraded (see [LedgerOpened]), so that the nodes of neighboring
// releases can run together. An older log must be upgraded before anything is decided.
const OldestWrittenLogFormat = 8

// Type identifies a kind of event. Its values are in the past tense, such as "task-opened".
type Type string

// The complete set of event types, as defined in section 4 of the specification.
const (
	TypeLedgerOpened        Type = "ledger-opened"
	TypeLedgerRecovered     Type = "ledger-recovered"
	TypeOperationRegistered Type = "operation-registered"
	TypeOperationRetired    Type = "operation-retired"
	TypePolicyChanged       Type = "policy-changed"
	TypeAccessChanged       Type = "access-changed"
	TypeTaskOpened          Type = "task-opened"
	TypeTaskClosed          Type = "task-closed"
	TypePrepared            Type = "prepared"
	TypePermitted           Type = "permitted"
	TypeRefused             Type = "refused"
	TypeAdmitted            Type = "admitted"
	TypeDispatched          Type = "dispatched"
	TypeSettled             Type = "settled"
	TypeUnknown             Type = "unknown"
	TypeReconcileStarted    Type = "reconcile-started"
	TypeReconcileEnded      Type = "reconcile-ended"
	TypeAcknowledged        Type = "acknowledged"
	TypeContradicted        Type = "contradicted"
	TypeRunCancelled        Type = "run-cancelled"
	TypeRunFinished         Type = "run-finished"
	TypeCollected           Type = "collected"
	TypePaused              Type = "paused"            // added in log format 3
	TypeResumed             Type = "resumed"           // added in log format 3
	TypeApproved            Type = "approved"          // added in log format 3
	TypeAdmissionRefused    Type = "admission-refused" // added in log format 2
	TypeCompleted           Type = "completed"         // added in log format 2
	TypeLimitsChanged       Type = "limits-changed"    // added in log format 2
	TypeKeyChanged          Type = "key-changed"       // added in log format 2
	TypeSpooled             Type = "spooled"           // added in log format 2
	TypePasskeysChanged     Type = "passkeys-changed"  // added in log format 2
	TypeTaskAmended         Type = "task-amended"      // added in log format 3

	TypeTokenAdded   Type = "token-added"   // added in log format 3
	TypeTokenRemoved Type = "token-removed" // added in log format 3

	TypeArchived Type = "archived" // added in log format 3

	TypeCorrected         Type = "corrected"          // added in log format 4
	TypeCorroborated      Type = "corroborated"       // added in log format 4
	TypeEvidenceUnapplied Type = "evidence-unapplied" // added in log format 4
	TypeRetained          Type = "retained"           // added in log format 4
	TypeMarkForgotten     Type = "mark-forgotten"     // added in log format 4
	TypeConfigApplied     Type = "config-applied"     // added in log format 4
	TypeAccountPinned     Type = "account-pinned"     // added in log format 4
	TypeDismissed         Type = "dismissed"          // added in log format 6
	TypeDenialsDismissed  Type = "denials-dismissed"  // added in log format 6
	TypeStepEnded         Type = "step-ended"         // added in log format 4

	TypeAlreadySent    Type = "already-sent"    // added in log format 5
	TypeClockConfirmed Type = "clock-confirmed" // added in log format 5

	TypeCallEnded       Type = "call-ended"       // added in log format 7
	TypeStepReopened    Type = "step-reopened"    // added in log format 7
	TypeNodeStopped     Type = "node-stopped"     // added in log format 7
	TypePayloadShredded Type = "payload-shredded" // added in log format 7

	TypeKeyReserved Type = "key-reserved" // added in log format 9
	TypeKeyReleased Type = "key-released" // added in log format 9

	TypeReturned         Type = "returned"          // added in log format 9
	TypeEvidenceDeferred Type = "evidence-deferred" // added in log format 9

	TypeKeyReported   Type = "key-reported"   // added in log format 9
	TypeKeysDismissed Type = "keys-dismissed" // added in log format 9
)

// Data is the type-specific part of an event.
//
//sumtype:decl
type Data interface {
	// Type returns the type of the event that carries the data.
	Type() Type
	isData()
}

// An Event is a single fact recorded in the log. Fields that do not apply to the event's type are
// omitted from its encoding.
type Event struct {
	Actor        Actor         `json:"actor"`
	CausalID     CausalID      `json:"causal_id,omitzero"`
	Data         Data          `json:"data"`
	EffectID     EffectID      `json:"effect_id,omitzero"`
	ID           EventID       `json:"id"`
	IntentSHA256 Digest        `json:"intent_sha256,omitzero"`
	Operation    OperationName `json:"operation,omitzero"`
	RunID        RunID         `json:"run_id,omitzero"`
	TaskID       TaskID        `json:"task_id,omitzero"`
	Tenant       Tenant        `json:"tenant"`
	Time         Instant       `json:"time"`
	Type         Type          `json:"type"`
	V            int           `json:"v"`
}

// Effects returns the IDs of the effects that the event refers to.
func (e *Event) Effects() []EffectID {
	if d, ok := e.Data.(Collected); ok {
		return d.Effects
	}
	if e.EffectID == "" {
		return nil
	}
	return []EffectID{e.EffectID}
}

// An Entry is one message in the log. It contains events that were decided together and appended
// atomically at sequence number Seq.
type Entry struct {
	Events   []Event     `json:"events"`
	LedgerID LedgerID    `json:"ledger_id"`
	Prev     Digest      `json:"prev"`
	Seq      uint64      `json:"seq"`
	Time     Instant     `json:"time"`
	V        int         `json:"v"`
	Writer   Incarnation `json:"writer"`
}
