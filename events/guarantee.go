package events

// A Guarantee is a property that a contract declares for its operation (SPEC 13).
type Guarantee string

// The guarantees.
const (
	// the log records the required details of a success
	GuaranteeAudit Guarantee = "audit"
	// a completed success implies that the required cleanup has finished
	GuaranteeCleanup Guarantee = "cleanup"
	// a response can prove completion, not only acceptance
	GuaranteeCompletion Guarantee = "completion"
	// "not found" proves that nothing happened
	GuaranteeConclusiveAbsence Guarantee = "conclusive_absence"
	// the service acts only if the observed state is unchanged
	GuaranteeConditionalWrite Guarantee = "conditional_write"
	// the contract specifies a maximum cost
	GuaranteeFiniteCost Guarantee = "finite_cost"
	// the service uses the effect's idempotency key
	GuaranteeIdempotency Guarantee = "idempotency"
	// the service acts once per key, for a stated time
	GuaranteeKeyEnforced Guarantee = "key_enforced"
	// a request may carry a precondition
	GuaranteePrecondition Guarantee = "precondition"
	// every request must carry a precondition
	GuaranteePreconditionRequired Guarantee = "precondition_required"
	// the service can preview the effect
	GuaranteePreview Guarantee = "preview"
	// the service can be queried for the outcome
	GuaranteeQuery           Guarantee = "query"
	GuaranteeResubmitSameKey Guarantee = "resubmit_same_key" // the same request may be sent again
)

// Guarantees returns all guarantees, sorted by name.
func Guarantees() []Guarantee {
	return []Guarantee{
		GuaranteeAudit, GuaranteeCleanup, GuaranteeCompletion, GuaranteeConclusiveAbsence, GuaranteeConditionalWrite, GuaranteeFiniteCost,
		GuaranteeIdempotency, GuaranteeKeyEnforced, GuaranteePrecondition, GuaranteePreconditionRequired, GuaranteePreview, GuaranteeQuery,
		GuaranteeResubmitSameKey,
	}
}
