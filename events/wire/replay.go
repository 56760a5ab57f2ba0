package wire

import "github.com/effectd/effectd/events"

// Replay is the output of `effectd replay --json`: the complete state of a ledger at one position,
// computed only from the log. It uses the same types as the replies of a running ledger.
type Replay struct {
	LedgerID         events.LedgerID `json:"ledger_id"`
	StoreFingerprint events.Digest   `json:"store_fingerprint"`
	// Position is the position of the last event that was applied to the state, or 0.0 if no events
	// were applied.
	Position events.Position `json:"position"`
	// Time is the ledger time of the state. If the replay was requested as of a time, Time is that
	// time. Otherwise it is the time of the last applied entry, and is absent if there is none.
	Time events.Instant `json:"time,omitzero"`
	// Digest is the digest of the whole state, even if the output is filtered.
	Digest        events.Digest        `json:"digest"`
	Damage        *Damage              `json:"damage,omitzero"`
	EffectRecords int64                `json:"effect_records"`
	LiveBytes     int64                `json:"live_bytes"`
	Limits        events.Limits        `json:"limits"`
	Policy        events.PolicyChanged `json:"policy"`
	Users         []events.User        `json:"users"`
	Operations    []Operation          `json:"operations"`
	Tasks         []TenantTask         `json:"tasks"`
	Runs          []TenantRun          `json:"runs"`
	Pauses        []Pause              `json:"pauses,omitempty"`
	States        map[State]int64      `json:"states"`  // number of effects in each state
	Effects       []*Effect            `json:"effects"` // newest first
}

// Damage identifies the first log entry that could not be read, and gives the reason.
type Damage struct {
	Seq    uint64 `json:"seq"`
	Reason string `json:"reason"`
}

// A TenantTask is a task with its tenant, for lists that span tenants.
type TenantTask struct {
	Tenant events.Tenant `json:"tenant"`
	Task
}

// A TenantRun is a run with its tenant, for lists that span tenants.
type TenantRun struct {
	Tenant events.Tenant `json:"tenant"`
	Run
}

// An Instance identifies a log position and the digest of the state at that position.
type Instance struct {
	Position events.Position `json:"position"`
	Time     events.Instant  `json:"time,omitzero"` // absent if no log entries have been applied
	Digest   events.Digest   `json:"digest"`
}

// A Change contains the old and new value of an item. Was is nil for an added item, and Is is nil
// for a removed item.
type Change[T any] struct {
	Was *T `json:"was,omitzero"`
	Is  *T `json:"is,omitzero"`
}

// Difference is the output of `effectd diff --json`: the changes between two log positions.
type Difference struct {
	From       Instance                      `json:"from"`
	To         Instance                      `json:"to"`
	Damage     *Damage                       `json:"damage,omitzero"`
	Policy     *Change[events.PolicyChanged] `json:"policy,omitzero"`
	Limits     *Change[events.Limits]        `json:"limits,omitzero"`
	Users      []Change[events.User]         `json:"users"`
	Tokens     []Change[events.Token]        `json:"tokens,omitempty"`
	Operations []Change[Operation]           `json:"operations"`
	Tasks      []Change[TenantTask]          `json:"tasks"`
	Pauses     []Change[Pause]               `json:"pauses,omitempty"`
	Runs       []Change[TenantRun]           `json:"runs"`
	Effects    []Change[Effect]              `json:"effects"` // newest first
	// Events lists the events between the positions whose results no other member shows, such as starts
	// and rotations of the ledger's keys, oldest first.
	Events []HistoryItem `json:"events,omitempty"`
}

// A Verdict is the decision that a policy makes about an effect at the time that the effect is
// prepared.
type Verdict struct {
	Decision string `json:"decision"` // "commit", "request_approval" or "deny"
	// IDs of the deciding policies; empty if denied by default
	Determining []string `json:"determining"`
	// Quorums lists the approvals that a request_approval decision needs. It is empty if a single
	// approval from any approver is enough.
	Quorums []Quorum `json:"quorums,omitempty"`
}

// Retrial is the output of `effectd replay --policy FILE --json`: the decisions that an alternative
// policy would have made.
type Retrial struct {
	Position     events.Position `json:"position"` // effects up to this position were evaluated
	Time         events.Instant  `json:"time"`
	Damage       *Damage         `json:"damage,omitzero"`
	PolicySHA256 events.Digest   `json:"policy_sha256"` // digest of the alternative policy
	Judged       int64           `json:"judged"`
	Otherwise    []Otherwise     `json:"otherwise"` // in log order
	// Errors lists the errors that occurred while evaluating the policies, with each distinct error
	// listed once per policy. A `permit` policy that fails to evaluate is ignored, whereas a
	// `forbid` policy that fails to evaluate is treated as if it had matched.
	Errors []events.PolicyError `json:"errors,omitzero"`
}

// Otherwise describes an effect for which the alternative policy disagrees with the policy that was
// in force when the effect was prepared.
type Otherwise struct {
	Position events.Position `json:"position"` // position of the effect's `prepared` event
	Logged   Verdict         `json:"logged"`
	Revision int64           `json:"revision"` // revision of the policy that was in force
	Other    Verdict         `json:"other"`
	Effect   *Effect         `json:"effect"` // the effect's actual state
}
