package audit

import (
	"slices"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
)

// Code is a stable, machine-readable identifier for a kind of finding.
type Code string

// Finding codes.
const (
	CorruptEntry   Code = "corrupt_entry"   // the entry is malformed
	UnknownVersion Code = "unknown_version" // unknown format version
	SequenceGap    Code = "sequence_gap"    // an entry is missing or duplicated
	ChainBroken    Code = "chain_broken"    // `prev` does not match the previous entry's hash
	ForeignLedger  Code = "foreign_ledger"  // the entry's ledger ID is wrong or missing
	TimeReversed   Code = "time_reversed"   // ledger time goes backward
	// the event ID is not a ULID with the event's timestamp
	EventIDInvalid   Code = "event_id_invalid"
	DuplicateEventID Code = "duplicate_event_id" //
	DigestMismatch   Code = "digest_mismatch"    // a digest does not match its content
	// the event's envelope contradicts its data or its effect
	EnvelopeMismatch Code = "envelope_mismatch"
	RevisionGap      Code = "revision_gap" // the policy or user list skips a revision
	RulesInvalid     Code = "law_invalid"  // an invalid contract, policy or user list
	// the operation does not match the registered contract
	OperationMismatch Code = "operation_mismatch"
	// The effect's resource, maximum cost, payload or expiry violates its contract.
	ContractMismatch Code = "contract_mismatch"
	Unauthorized     Code = "unauthorized" // the logged rules did not allow the event
	// A signed statement has an invalid signature, or its content is not what was expected.
	SignatureInvalid Code = "signature_invalid"
	// the log does not support the reason that the event gives
	ReasonUnfounded    Code = "reason_unfounded"
	IllegalTransition  Code = "illegal_transition"  //
	DuplicateEffect    Code = "duplicate_effect"    // the same effect ID is prepared twice
	DuplicateCausalID  Code = "duplicate_causal_id" //
	DuplicatePermit    Code = "duplicate_permit"    //
	DuplicateAdmission Code = "duplicate_admission" //
	DuplicateClaim     Code = "duplicate_claim"     //
	DuplicateSettle    Code = "duplicate_settle"    //
	DuplicateTask      Code = "duplicate_task"      //
	DuplicateOperation Code = "duplicate_operation" //
	RetryUnfounded     Code = "retry_unfounded"     // the earlier attempts do not allow this retry
	ReceiptMismatch    Code = "receipt_mismatch"    // the receipt does not match the admission
	ClaimMismatch      Code = "claim_mismatch"      // the contract or rules do not allow the claim
	// a pause was ignored, or a required pause is missing
	PauseIgnored    Code = "pause_ignored"
	TooFewApprovers Code = "too_few_approvers" // a policy requires more distinct approvers
	ResultNoIntent  Code = "result_without_intent"
	// an effect was garbage-collected before it was settled
	IntentNoResult Code = "intent_without_result"
	IntentMismatch Code = "intent_commitment_mismatch"
	// a reservation has the wrong tasks, units or amounts
	ReservationWrong  Code = "reservation_mismatch"
	BudgetOverdrawn   Code = "budget_overdrawn"   //
	ExposureOverdrawn Code = "exposure_overdrawn" //
	LimitOverdrawn    Code = "limit_overdrawn"    // a windowed limit is exceeded or malformed
	// the charged cost contradicts the cost bound or the outcome
	CostMismatch Code = "cost_mismatch"
	// The rule, statement or reason that an event names cannot give the recorded outcome.
	OutcomeUnfounded Code = "outcome_unfounded"
	// The budget accounts in the ledger's state differ from the accounts recomputed from the log.
	BooksDiffer Code = "books_differ"
	// A record was garbage-collected while later events could still refer to it.
	CollectedEarly Code = "collected_early"
	// another effect held the business key, and no approval allowed the duplicate
	DuplicateBusinessKey Code = "duplicate_business_key"
	HeadMismatch         Code = "head_mismatch" // the log does not match the signed head
)

// A Finding describes one rule violation and its position in the log. A finding about a whole entry
// uses the position of the entry's first event.
type Finding struct {
	Code     Code            `json:"code"`
	Position events.Position `json:"position"`
	Message  string          `json:"message"`
	// Newer is set by a caller that has stopped at an entry of a newer version of effectd.
	Newer bool `json:"-"`
}

// A Rule summarizes the results of one kind of check in a [Report].
type Rule struct {
	Name       string   `json:"name"`
	Checked    int64    `json:"checked"` // 0 if there was nothing to check
	Violations int64    `json:"violations"`
	First      *Finding `json:"first,omitzero"`
}

// Verdict returns "ok", "violated" or "nothing to check".
func (r Rule) Verdict() string {
	switch {
	case r.Violations > 0:
		return "violated"
	case r.Checked == 0:
		return "nothing to check"
	}
	return "ok"
}

// A Report contains the results of an audit, covering all entries that have been read so far.
type Report struct {
	Entries int64    `json:"entries"`
	Events  int64    `json:"events"`
	Rules   []Rule   `json:"rules"`
	First   *Finding `json:"first,omitzero"` // the earliest finding in the log, if any
	// Open counts the admitted effects that are not settled. A nonzero count is normal while
	// effects are in flight.
	Open int64 `json:"open"`
	// Protected counts the effects whose payload is stored outside the log. The audit does not
	// recheck the schema and cost bound of these effects, even if the payload has not been
	// shredded.
	Protected int64 `json:"protected,omitzero"`

	// digest of the final state; empty for a partial log
	Digest events.Digest `json:"digest,omitzero"`
	// Before is the sequence number of the last entry that an earlier audit verified. If it is
	// nonzero, Digest is empty.
	Before uint64 `json:"verified_before,omitzero"`
	// Begins is the sequence number of the first entry if only part of the log was audited, and 0
	// otherwise.
	Begins uint64           `json:"begins,omitzero"`
	State  *aggregate.State `json:"-"`
}

// ruleID identifies a rule and determines its position in a report.
type ruleID int

const (
	ruleSequence ruleID = iota
	ruleChain
	ruleLedger
	ruleTime
	ruleIDs
	ruleDigests
	ruleChanges
	ruleAuthority
	ruleContracts
	ruleTransitions
	ruleUnique
	rulePairs
	ruleReceipts
	ruleReservations
	ruleBudget
	ruleCollected
	ruleHead
	ruleCount
)

// ruleNames identify the rules in JSON reports, so they must not change.
var ruleNames = [ruleCount]string{
	ruleSequence:     "the sequence has no gap",
	ruleChain:        "every entry names the hash of the one before",
	ruleLedger:       "one ledger, one format",
	ruleTime:         "ledger time never goes back",
	ruleIDs:          "every event id is one of its time, once",
	ruleDigests:      "every digest is that of its body",
	ruleChanges:      "the law changes in order and can be read",
	ruleAuthority:    "every decision is allowed by the law as logged",
	ruleContracts:    "every binding is what its contract makes of the payload",
	ruleTransitions:  "every effect, run and task goes its legal way",
	ruleUnique:       "permit, admission, claim, settle and causal id are there once",
	rulePairs:        "every result has its intent, and carries its digest",
	ruleReceipts:     "every receipt is that of its admission",
	ruleReservations: "every reservation is exactly the bound, in task and ancestors",
	ruleBudget:       "no account is overdrawn at any position",
	ruleCollected:    "nothing is forgotten that could still be referred to",
	ruleHead:         "everything is as the signed head says",
}

// ruleTitles describe the rules in text output.
var ruleTitles = [ruleCount]string{
	ruleSequence:     "the sequence of entries has no gaps",
	ruleChain:        "every entry contains the hash of the previous entry",
	ruleLedger:       "all entries belong to one ledger and have a valid format",
	ruleTime:         "ledger time never goes backward",
	ruleIDs:          "every event ID is unique and matches the event's timestamp",
	ruleDigests:      "every digest matches its content",
	ruleChanges:      "rule changes are valid and in order",
	ruleAuthority:    "every decision is allowed by the rules recorded in the log",
	ruleContracts:    "every binding matches its contract and payload",
	ruleTransitions:  "all state changes of effects, runs and tasks are valid",
	ruleUnique:       "permits, admissions, claims, settlements and steps are unique",
	rulePairs:        "every result matches the intent recorded at admission",
	ruleReceipts:     "every receipt matches its admission",
	ruleReservations: "every effect reserves exactly its maximum cost in each task",
	ruleBudget:       "no effect is admitted beyond a budget or a limit",
	ruleCollected:    "no record is garbage-collected while it may still be needed",
	ruleHead:         "the log matches the signed head",
}

// Title returns a human-readable description of the rule. Programs should match on Name instead.
func (r Rule) Title() string {
	if i := slices.Index(ruleNames[:], r.Name); i >= 0 {
		return ruleTitles[i]
	}
	return r.Name
}
