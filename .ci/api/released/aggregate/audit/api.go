package audit

import (
	aggregate "github.com/effectd/effectd/aggregate"
	events "github.com/effectd/effectd/events"
	checkpoint "github.com/effectd/effectd/events/checkpoint"
	wire "github.com/effectd/effectd/events/wire"
)

type Audit struct {
	_ []int
}

func (*Audit) State() *aggregate.State                { panic(0) }
func (*Audit) Report() Report                         { panic(0) }
func (*Audit) Body(body []byte)                       { panic(0) }
func (*Audit) Entry(stored events.Stored)             { panic(0) }
func (*Audit) Next(d Digested)                        { panic(0) }
func (*Audit) Expect(h checkpoint.Head)               { panic(0) }
func (*Audit) WillSave()                              { panic(0) }
func (*Audit) Part()                                  { panic(0) }
func (*Audit) Save() ([]byte, error)                  { panic(0) }
func (*Audit) Seq() uint64                            { panic(0) }
func (*Audit) Knows(seq uint64, sha256 events.Digest) { panic(0) }
func (*Audit) Keep(in Store, resident int)            { panic(0) }
func (*Audit) Unread() error                          { panic(0) }

const BooksDiffer Code = "books_differ"
const BudgetOverdrawn Code = "budget_overdrawn"
const ChainBroken Code = "chain_broken"
const ClaimMismatch Code = "claim_mismatch"

type Code string

const CollectedEarly Code = "collected_early"
const ContractMismatch Code = "contract_mismatch"
const CorruptEntry Code = "corrupt_entry"
const CostMismatch Code = "cost_mismatch"

func Digest(e events.Stored) Digested { panic(0) }

const DigestMismatch Code = "digest_mismatch"

type Digested struct {
	events.Stored
	_ []int
}

const DuplicateAdmission Code = "duplicate_admission"
const DuplicateBusinessKey Code = "duplicate_business_key"
const DuplicateCausalID Code = "duplicate_causal_id"
const DuplicateClaim Code = "duplicate_claim"
const DuplicateEffect Code = "duplicate_effect"
const DuplicateEventID Code = "duplicate_event_id"
const DuplicateOperation Code = "duplicate_operation"
const DuplicatePermit Code = "duplicate_permit"
const DuplicateSettle Code = "duplicate_settle"
const DuplicateTask Code = "duplicate_task"
const EnvelopeMismatch Code = "envelope_mismatch"
const EventIDInvalid Code = "event_id_invalid"
const ExposureOverdrawn Code = "exposure_overdrawn"

type Finding struct {
	Code     Code            `json:"code"`
	Position events.Position `json:"position"`
	Message  string          `json:"message"`
}

const ForeignLedger Code = "foreign_ledger"
const HeadMismatch Code = "head_mismatch"
const IllegalTransition Code = "illegal_transition"
const IntentMismatch Code = "intent_commitment_mismatch"
const IntentNoResult Code = "intent_without_result"
const LawInvalid Code = "law_invalid"
const LimitOverdrawn Code = "limit_overdrawn"

func New() *Audit { panic(0) }

const OperationMismatch Code = "operation_mismatch"
const OutcomeUnfounded Code = "outcome_unfounded"

func Passport(p *wire.Passport, key checkpoint.Verifier) Report { panic(0) }

const PauseIgnored Code = "pause_ignored"

func ReadPassport(text []byte) (*wire.Passport, error) { panic(0) }

const ReasonUnfounded Code = "reason_unfounded"
const ReceiptMismatch Code = "receipt_mismatch"

type Report struct {
	Entries   int64            `json:"entries"`
	Events    int64            `json:"events"`
	Rules     []Rule           `json:"rules"`
	First     *Finding         `json:"first,omitzero"`
	Open      int64            `json:"open"`
	Protected int64            `json:"protected,omitzero"`
	Digest    events.Digest    `json:"digest,omitzero"`
	Before    uint64           `json:"verified_before,omitzero"`
	Begins    uint64           `json:"begins,omitzero"`
	State     *aggregate.State `json:"-"`
}

const ReservationWrong Code = "reservation_mismatch"
const ResultNoIntent Code = "result_without_intent"

func Resume(text []byte, in Store, resident int, state *aggregate.State) (*Audit, error) { panic(0) }

const RetryUnfounded Code = "retry_unfounded"
const RevisionGap Code = "revision_gap"

type Rule struct {
	Name       string   `json:"name"`
	Checked    int64    `json:"checked"`
	Violations int64    `json:"violations"`
	First      *Finding `json:"first,omitzero"`
}

func (Rule) Verdict() string { panic(0) }
func (Rule) Title() string   { panic(0) }

const RulesInvalid Code = "law_invalid"
const SequenceGap Code = "sequence_gap"
const SignatureInvalid Code = "signature_invalid"

type Store interface {
	Get(key string) ([]byte, error)
	Put(key string, value []byte) error
	Relieve(*aggregate.State) error
}

const TimeReversed Code = "time_reversed"
const TooFewApprovers Code = "too_few_approvers"
const Unauthorized Code = "unauthorized"
const UnknownVersion Code = "unknown_version"
