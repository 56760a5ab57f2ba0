// Package operation compiles and evaluates contracts. A contract is a YAML file that defines one
// kind of effect. It is compiled once and then evaluated for each effect.
//
//	YAML text ──Compile──▶ Contract ─┬─ Validate, Resource, Bound, Exposed   at prepare
//	                                 ├─ HTTPPreview, Show                    before binding
//	                                 ├─ HTTPSend, FileWrite, ToolCall        after the claim
//	                                 ├─ Classify                             on the response
//	                                 └─ HTTPQuery, RunQuery                  to reconcile
//
// The package does not read the clock, use randomness or perform I/O. Every result depends only on
// the contract's source and the arguments, so anyone who can read the log can recompute every
// decision.
//
// A node validates a payload, and computes its resource and cost, before the request reaches the
// writer, which reuses the results. The writer evaluates a payload itself, under the same limits,
// only if the contract, the policy or a referenced effect has changed in the meantime, or if a
// retry uses an older version of the contract. The expressions that build a send or read a response
// run outside of the writer.
//
// Invariants:
//
//	O1  Compile is deterministic: the same source always produces the same contract and
//	    digest. Comments and layout do not affect the digest.
//	O2  All errors in a contract are reported together, each with its file, line and key.
//	    Unknown keys, duplicate keys and wrong types are errors.
//	O3  Substituting a value into a template never changes the surrounding structure. The
//	    scheme and host of a URL are always literal, and a value stays within one path
//	    segment, query component, header line or resource segment.
//	O4  Secrets never appear in a URL. Any payload field that is used in a resource or a
//	    URL is exposed to the policy and to approvers, except in a protected payload's `params`.
//	O5  Computing a unit's cost bound yields either an integer in [0, 2^53−1] or an error.
//	O6  A rule that cannot be evaluated does not match. If no rule matches, the outcome
//	    is unknown.
//	O7  Evaluation is deterministic and has cost and memory limits. Maps are iterated in
//	    key order, and expressions cannot read the clock or the time zone.
//	O8  Errors include the names of fields, units and secrets, but never their values.
//	O9  A rule with a `provider_ref` matches only if the response contains the reference.
//	    A response is never classified as "not found" if it satisfies the condition of
//	    such a rule, or if it is not the JSON that the rules expect.
//	O10 Values of schema type "number" behave the same in arithmetic whether or not they
//	    have a fractional part.
//	O11 A contract is interpreted by the rules of the log format in which it was
//	    registered. Later versions of effectd never change its meaning.
//	O12 Provider references, audit values and results are scrubbed before their size is
//	    checked. A result that is missing or too large never changes the outcome.
//	O13 A query proves that an effect is absent only if it reached the last page and every
//	    page proved its absence. A failure that identifies no record is an absence, and an
//	    empty result shows no action. Pages are never fetched from a different origin.
//	O14 Credentials are sent only to the origin for which they were declared. A fingerprint
//	    covers every secret that is used to send the effect, but not the tokens that are
//	    derived from those secrets. It covers a credential identity or a role in place of the
//	    secrets that another program renews.
//	O15 Validating a payload takes a bounded number of steps. The number of steps depends
//	    only on the schema and the payload, and so does the decision to reject a payload
//	    as too complex.
//	O16 A condition reads only exposed fields and the references in the binding, so the log
//	    alone decides it. A condition that cannot be evaluated is unmet.
//	O17 No rule matches once a rule has exceeded the limits in O7, or has depended on a body
//	    that is not provably complete or not decoded. The outcome is then unknown.
//	O18 A query, a preview and an action by GET forbid a cached response. One that a cache has
//	    marked proves neither an absence nor the outcome of such an action.
//	O19 A new version is refused if it has a plain mistake, leaves open where its hidden fields go,
//	    or has a hazard for which `because` gives no reason. A registered version always compiles.
//	    Once it no longer takes new steps, a rule with such an error settles nothing.
package operation
