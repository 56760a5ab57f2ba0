// Package operation compiles and evaluates contracts. A contract is a YAML file that defines one
// kind of effect. It is compiled once and then evaluated for each effect.
//
//	YAML text ──Compile──▶ Contract ─┬─ Validate, Resource, Bound, Exposed   at prepare
//	                                 ├─ HTTPPreview, Show                    before binding
//	                                 ├─ HTTPSend, FileWrite, ToolCall        after the claim
//	                                 ├─ Classify                             on the response
//	                                 └─ HTTPQuery, RunQuery                  to reconcile
//
// The package uses no clock, randomness or I/O. Every result depends only on the contract's source
// and the arguments, so any reader of the log can recompute every decision.
//
// Invariants:
//
//	O1  Compile is deterministic: the same source always produces the same contract and
//	    digest. Comments and layout do not affect the digest.
//	O2  All errors in a source are reported together, each with file, line and key.
//	    Unknown keys, duplicate keys and wrong types are errors.
//	O3  A substituted value never changes the surrounding structure. Scheme and host are
//	    literal, and a value stays within one path segment, query component, header line
//	    or resource segment.
//	O4  Secrets never appear in a URL. Payload fields that a resource or URL uses are
//	    exposed to policy and approvers.
//	O5  The cost bound of every unit is an integer in [0, 2^53−1], or an error.
//	O6  A rule whose evaluation fails does not match. Without a match there is no outcome.
//	O7  Evaluation is deterministic and has cost and memory limits. Maps are iterated in
//	    key order, and nothing reads a clock or a time zone.
//	O8  Errors include the names of fields, units and secrets, but never their values.
//	O9  A rule with a provider_ref matches only a response that contains the reference.
//	    A response is never classified as "not found" if it meets the condition of such a
//	    rule, if it is not the JSON that the rules expect, or if an earlier rule exceeded
//	    the limits of O7 on it.
//	O10 Values of schema type number behave the same in arithmetic whether or not they
//	    have a fractional part.
//	O11 A contract is interpreted by the rules of the log format in which it was
//	    registered. Later versions of effectd never change its meaning.
//	O12 A reference, an audit value and a result are scrubbed before their size is
//	    checked. A result that fails or is too large never changes the outcome.
//	O13 A query shows that an effect is absent only if it reached the last page and
//	    every page showed that. No page is read from another origin.
//	O14 Credentials go only to the origin that they were declared for. A fingerprint
//	    covers every secret that the send uses, but no tokens derived from them.
//	O15 Validating a payload takes a bounded number of steps. The count, and therefore
//	    whether a payload is too complex, depends only on the schema and the payload.
package operation
