// Package policy authorizes requests. It evaluates the owner's Cedar policy and verifies the signed
// statements of approvers and operators.
//
//	policy.cedar ──Parse──▶ Policy ──Decide(Request)──▶ allow or deny, and the deciding policies
//	statement + signature ──Verify──▶ the statement that a registered key signed for this effect
//
// The package uses no clock, randomness or I/O.
//
// Invariants:
//
//	P1  The default is to deny: the zero Decision, a nil Policy and an empty source allow
//	    nothing. A matching forbid overrides every permit.
//	P2  A decision depends only on the policy source and the request, and lists the
//	    deciding policies in a fixed order. [Request.JSON] encodes the complete request,
//	    so any reader of the log can repeat the decision.
//	P3  A forbid that cannot be evaluated denies, and a permit that cannot be evaluated is
//	    ignored. Both are listed in Failed. A forbid is evaluated as long as any part of
//	    it can determine the result. If it reads a field or unit that no version of the
//	    operation has had, it is treated as meant for other operations, unless its scope
//	    specifies this operation. Numbers are compared by value, whatever their type.
//	P4  Parse rejects an unknown action or role, because such a policy cannot mean what
//	    its author intended. In a proposal, it also rejects an unknown operation,
//	    attribute, exposed field or unit, and comparisons that are never true. A policy
//	    from the log is not checked against the operations, because they change later.
//	P5  A statement has exactly one canonical encoding, and a signature covers all of its
//	    fields. A statement that differs from the expected one in any field is invalid.
//	P6  Errors identify policies, lines and fields, but never include payload values.
//	P7  Log format 1 permanently keeps plain Cedar semantics (DecideAsCedar).
//	P8  A different Unicode normalization, invisible characters or extra spaces in a
//	    string can neither bypass a forbid nor satisfy a permit.
package policy
