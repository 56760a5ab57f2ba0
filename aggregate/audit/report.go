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
	CorruptEntry      Code = "corrupt_entry"      // the entry is malformed
	UnknownVersion    Code = "unknown_version"    // unknown format version
	SequenceGap       Code = "sequence_gap"       // an entry is missing or duplicated
	ChainBroken       Code = "chain_broken"       // prev is not the previous entry's hash
	ForeignLedger     Code = "foreign_ledger"     // the entry has a different ledger id, or none
	TimeReversed      Code = "time_reversed"      // ledger time goes backward
	EventIDInvalid    Code = "event_id_invalid"   // not a ULID with the event's time
	DuplicateEventID  Code = "duplicate_event_id" //
	DigestMismatch    Code = "digest_mismatch"    // a digest does not match its content
	EnvelopeMismatch  Code = "envelope_mismatch"  // common fields contradict the data or the effect
	RevisionGap       Code = "revision_gap"       // the policy or user list skips a revision
	RulesInvalid      Code = "law_invalid"        // an invalid contract, policy or user list
	OperationMismatch Code = "operation_mismatch" // not the registered contract version
	// the resource, cost bound, payload or expiry violates the contract
	ContractMismatch Code = "contract_mismatch"
	Unauthorized     Code = "unauthorized" // the logged rules did not allow the event
	// a statement has a bad signature or wrong content
	SignatureInvalid   Code = "signature_invalid"
	ReasonUnfounded    Code = "reason_unfounded"    // the recorded end reason does not apply
	IllegalTransition  Code = "illegal_transition"  //
	DuplicateEffect    Code = "duplicate_effect"    // an effect id is prepared twice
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
	PauseIgnored      Code = "pause_ignored"
	TooFewApprovers   Code = "too_few_approvers" // a policy requires more distinct approvers
	ResultNoIntent    Code = "result_without_intent"
	IntentNoResult    Code = "intent_without_result" // collected before it was settled
	IntentMismatch    Code = "intent_commitment_mismatch"
	ReservationWrong  Code = "reservation_mismatch" // wrong tasks, units or amounts
	BudgetOverdrawn   Code = "budget_overdrawn"     //
	ExposureOverdrawn Code = "exposure_overdrawn"   //
	LimitOverdrawn    Code = "limit_overdrawn"      // a windowed limit is exceeded or malformed
	// the charged cost contradicts the cost bound or the outcome
	CostMismatch Code = "cost_mismatch"
	// the state's accounts differ from those recomputed from the log
	BooksDiffer Code = "books_differ"
	// a record was collected while it could still be referenced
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
}

// Rule is one kind of check, with its results.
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

// Report is the result of an audit up to the last entry read.
type Report struct {
	Entries int64    `json:"entries"`
	Events  int64    `json:"events"`
	Rules   []Rule   `json:"rules"`
	First   *Finding `json:"first,omitzero"` // earliest in log order
	// Open counts the admitted effects that are not settled. A nonzero count is normal while
	// effects are in flight.
	Open int64 `json:"open"`
	// Protected counts the effects whose payload is stored outside the log. The audit does not
	// recheck the schema and cost bound of these effects, even if the payload has not been
	// shredded.
	Protected int64 `json:"protected,omitzero"`

	// digest of the final state; empty for a partial log
	Digest events.Digest `json:"digest,omitzero"`
	// last entry that an earlier audit checked; if set, Digest is empty
	Before uint64 `json:"verified_before,omitzero"`
	// first entry of a partial log; 0 for a whole log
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
	rulePairs:        "every result matches the intent of an admission",
	ruleReceipts:     "every receipt matches its admission",
	ruleReservations: "every effect reserves exactly its maximum cost in each task",
	ruleBudget:       "no budget is overdrawn at any point in the log",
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
