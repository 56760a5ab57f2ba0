// Package operation has the rules of one kind of effect: the contract that an
// owner writes in YAML, compiled once and asked many times.
//
//	YAML text ──Compile──▶ Contract ─┬─ Validate, Resource, Bound, Exposed   at prepare
//	                                 ├─ HTTPPreview, Show                    before it is bound
//	                                 ├─ HTTPSend, FileWrite                  after the claim
//	                                 ├─ Classify                             on the answer
//	                                 └─ HTTPQuery, RunQuery                  to reconcile
//
// The package is pure: no clock, no randomness, no I/O. What a contract says is
// a function of its text and of the arguments alone, so every reader of the log
// recomputes every decision.
//
// Invariants:
//
//	O1  Compile is deterministic: the same text gives the same contract and
//	    digest everywhere. Comments and layout do not change the digest.
//	O2  Every fault of a text is reported at once, with file, line and key.
//	    An unknown key, a duplicate key or a wrong type is a fault.
//	O3  A value fills a place and never changes structure: scheme and host are
//	    the literal ones, a value is one path segment, one query component, one
//	    header line or one segment of the resource.
//	O4  Secrets never appear in a URL; what a resource or URL says
//	    of the payload is exposed to policy and approvers.
//	O5  A bound is an integer in [0, 2^53−1] for every unit, or an error.
//	O6  A rule whose evaluation fails is no match. No rule, no outcome.
//	O7  Evaluation is bounded in cost and memory, and deterministic: maps are
//	    walked in the order of their keys, nothing reads a clock or a time zone.
//	O8  Errors name fields, units and secrets, never their values.
//	O9  A rule that names a reference matches only an answer that has one. An answer
//	    that such a rule would have taken for a find, or that is not the JSON that the
//	    rules read, is never "not found". Neither is one on which an earlier rule
//	    exceeded the limits of O7.
//	O10 What the schema calls a number is calculated with alike, with and without a
//	    fraction.
//	O11 A contract is read by the rules of the format that the log was in when it was
//	    registered: nothing that a later program does changes what it means.
//	O12 A reference, an audit value and a result are scrubbed before their size is
//	    checked. A result that fails or is too large never changes the outcome.
//	O13 A query shows that an effect is absent only if it reached the last page, and
//	    every page showed that. No page is read from another origin.
//	O14 Credentials go only to the origin that they were declared for. A fingerprint
//	    covers every secret that the send uses, and no token derived from one.
//	O15 Validating a payload takes a bounded number of steps. The count, and so whether a
//	    payload is too complex, depends only on the schema and the payload.
package operation
