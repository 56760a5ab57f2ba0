// Package policy authorizes requests. It evaluates the owner's Cedar policy and verifies the signed
// statements of approvers and operators.
//
//	policy.cedar ──Parse──▶ Policy ──Decide(Request)──▶ allow or deny, and the deciding policies
//	statement + signature ──Verify──▶ the statement that a registered key signed for this effect
//
// The package does not read the clock, use randomness or perform I/O.
//
// For a new effect, a node evaluates the policy before the request reaches the writer. The later
// checks of that effect run in the writer.
//
// Invariants:
//
//	P1  Requests are denied by default. The zero Decision, a nil Policy and an empty
//	    source allow nothing. A matching forbid overrides every permit.
//	P2  A decision depends only on the policy source and the request, and lists the
//	    deciding policies in a fixed order. [Request.JSON] encodes the complete request,
//	    so anyone who reads the log can reproduce the decision.
//	P3  If a forbid cannot be evaluated, the request is denied. If a permit cannot be
//	    evaluated, it is ignored. Both are listed in Failed. After an error, evaluation of
//	    a forbid continues as long as another part of it can determine the result. A forbid
//	    that reads a field or unit that no version of the operation has had is assumed to be
//	    meant for other operations, unless its scope specifies this operation. Numbers are
//	    compared by value, whatever their type.
//	P4  Parse rejects an unknown action or role, because such a policy cannot mean what
//	    its author intended. In a proposed policy, it also rejects an unknown operation,
//	    attribute, exposed field or unit, and comparisons of values that can never be equal.
//	    A policy from the log is not checked against the operations, because they can
//	    change later.
//	P5  A statement has exactly one canonical encoding, and a signature covers all of its
//	    fields. A statement that differs from the expected one in any field is invalid.
//	P6  Errors identify policies, lines and fields, but never include payload values.
//	P7  Log format 1 always uses plain Cedar semantics (see DecideAsCedar).
//	P8  A request cannot bypass a forbid or satisfy a permit by changing the Unicode
//	    normalization of a string, or by adding invisible characters or extra spaces.
package policy
