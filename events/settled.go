package events

// This file defines the events that can follow an effect's settlement without changing its
// outcome. All of them were added in log format 4.

// Corrected records an operator's signed correction of the cost of a settled effect. It also closes
// the effect's open contradictions.
type Corrected struct {
	Charged Amounts `json:"charged,omitempty"` // amount by which the cost rises
	// Cost is the effect's new total cost in the units that it lists.
	Cost     Amounts  `json:"cost"`
	Evidence Evidence `json:"evidence"`
	// JobFinished is set if every job that was reported after the settlement has finished.
	JobFinished bool   `json:"job_finished,omitzero"`
	Number      int    `json:"number"` // an effect's first correction has number 1
	PublicKey   string `json:"public_key"`
	// ReleaseKey is set if the effect no longer holds its business key.
	ReleaseKey bool      `json:"release_key,omitzero"`
	Released   Amounts   `json:"released,omitempty"` // amount by which the cost falls
	Signature  string    `json:"signature,omitzero"`
	Statement  string    `json:"statement"`
	WebAuthn   *WebAuthn `json:"webauthn,omitzero"` // passkey signature, used instead of Signature
}

// Corroborated records evidence that agrees with a settled effect and is the first to state a
// provider reference. Later evidence is compared with that reference. After an operator's
// settlement, the event also records a job's acceptance, and then that job's result.
type Corroborated struct {
	Evidence    Evidence `json:"evidence"`
	Means       Means    `json:"means,omitzero"`
	ProviderRef string   `json:"provider_ref"`
}

// EvidenceUnapplied records that evidence named an effect but could not be applied to it. The
// effect may have been collected.
type EvidenceUnapplied struct {
	Cause UnappliedCause `json:"cause"`
	// Fingerprint is a keyed digest of the evidence, by which a redelivery is recognized.
	Fingerprint Digest `json:"fingerprint"`
}

// UnappliedCause is the reason why evidence could not be applied.
type UnappliedCause string

// Values of [UnappliedCause].
const (
	UnappliedCollected UnappliedCause = "collected" // the effect's record was collected
	UnappliedShredded  UnappliedCause = "shredded"  // the rule needs a payload that was shredded
	// UnappliedNoReturnRule means that the evidence may report a return, which no rule of the effect's
	// version can apply. It was added in log format 9.
	UnappliedNoReturnRule UnappliedCause = "no_return_rule"
)

// Retained records that an accepted job is not collected before Until, because its task has been
// extended and the job's result can still arrive.
type Retained struct {
	Until Instant `json:"until"`
}

// StepEnded records that a retryable attempt was revoked or withdrawn, so its step cannot be
// retried. Since log format 5, it also records the revocation of an attempt that expired, and of a
// retryable or expired one that has been collected. Since log format 7, it records the revocation of any
// step's latest attempt, and a correction that has stopped its request.
type StepEnded struct {
	By     Actor  `json:"by"`
	Detail string `json:"detail,omitzero"`
	// MaxCost is the maximum cost of the correction, if that could be computed. It, PayloadSHA256 and
	// RequestedAt are set only with [ReasonSuperseded].
	MaxCost       *Amounts `json:"max_cost,omitzero"`
	PayloadSHA256 Digest   `json:"payload_sha256,omitzero"`
	Reason        Reason   `json:"reason"` // ReasonRevoked, ReasonWithdrawn or ReasonSuperseded
	// RequestedAt is the wall-clock time at which the correction was queued or received.
	RequestedAt Instant `json:"requested_at,omitzero"`
}

// StepReopened records that an operator has freed the key of a call that is older than a gap in the history.
// Added in log format 7. Since log format 9, it also lets a producer replace a step that another effect relies on.
type StepReopened struct {
	By Actor `json:"by"`
}

func (Corrected) Type() Type         { return TypeCorrected }
func (Corroborated) Type() Type      { return TypeCorroborated }
func (EvidenceUnapplied) Type() Type { return TypeEvidenceUnapplied }
func (Retained) Type() Type          { return TypeRetained }
func (StepEnded) Type() Type         { return TypeStepEnded }
func (StepReopened) Type() Type      { return TypeStepReopened }

func (StepReopened) isData()      {}
func (Corrected) isData()         {}
func (Corroborated) isData()      {}
func (EvidenceUnapplied) isData() {}
func (Retained) isData()          {}
func (StepEnded) isData()         {}
