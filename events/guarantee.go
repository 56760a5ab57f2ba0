package events

// A Guarantee is a property that a contract declares for its operation (specification section 13).
type Guarantee string

// The guarantees that a contract can declare.
const (
	// GuaranteeAudit means that the contract requires a successful effect to report certain
	// details, and that the log records all of them.
	GuaranteeAudit Guarantee = "audit"
	// GuaranteeCleanup means that once an effect has completed successfully, any required cleanup
	// has also finished.
	GuaranteeCleanup Guarantee = "cleanup"
	// GuaranteeCompletion means that the service's response can prove that the action was
	// completed, and not merely accepted.
	GuaranteeCompletion Guarantee = "completion"
	// GuaranteeConclusiveAbsence means that a "not found" result proves that nothing happened.
	GuaranteeConclusiveAbsence Guarantee = "conclusive_absence"
	// GuaranteeConditionalWrite means that the service acts only if the target has not changed
	// since the producer observed it.
	GuaranteeConditionalWrite Guarantee = "conditional_write"
	// GuaranteeFiniteCost means that the contract specifies a maximum cost.
	GuaranteeFiniteCost Guarantee = "finite_cost"
	// GuaranteeIdempotency means that the service uses the effect's idempotency key.
	GuaranteeIdempotency Guarantee = "idempotency"
	// GuaranteeKeyEnforced means that the service acts at most once for each idempotency key,
	// within a period that the contract specifies.
	GuaranteeKeyEnforced Guarantee = "key_enforced"
	// GuaranteePrecondition means that a request may carry a precondition.
	GuaranteePrecondition Guarantee = "precondition"
	// GuaranteePreconditionRequired means that every request must carry a precondition.
	GuaranteePreconditionRequired Guarantee = "precondition_required"
	// GuaranteePreview means that the service can preview the effect.
	GuaranteePreview Guarantee = "preview"
	// GuaranteeQuery means that the service can be queried for the outcome.
	GuaranteeQuery           Guarantee = "query"
	GuaranteeResubmitSameKey Guarantee = "resubmit_same_key" // the same request may be sent again
	// GuaranteeSentByNode means that the node makes the call, and not a producer or a guard. It was added
	// in log format 7.
	GuaranteeSentByNode Guarantee = "sent_by_node"
)

// Guarantees returns all guarantees, sorted by name.
func Guarantees() []Guarantee {
	return []Guarantee{
		GuaranteeAudit, GuaranteeCleanup, GuaranteeCompletion, GuaranteeConclusiveAbsence, GuaranteeConditionalWrite, GuaranteeFiniteCost,
		GuaranteeIdempotency, GuaranteeKeyEnforced, GuaranteePrecondition, GuaranteePreconditionRequired, GuaranteePreview, GuaranteeQuery,
		GuaranteeResubmitSameKey, GuaranteeSentByNode,
	}
}
