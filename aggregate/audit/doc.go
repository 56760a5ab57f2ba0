// Package audit implements `effectd verify`. It reads a log from its first entry and checks that
// the rules could have produced every event. It is pure, and trusts neither the writer nor the fold
// that produced the log.
//
//	                 ┌▶ chain, times, ids, digests             (the entry only)
//	entry ──▶ event ─┼▶ effects: a state machine per effect    (SPEC 5)
//	                 ├▶ rules: contracts, policy and users, as logged so far
//	                 ├▶ books: every account of every task     (SPEC 10)
//	                 └▶ then fold it, and compare the books with the state
//
// An entry's digests depend on no other entry. [Digest] can compute them on any goroutine, ahead of
// the goroutine that checks the entries in order.
//
// Each event is checked before it is folded, against the audit's own records. The audit consults
// the state of package aggregate only for permanent names (runs and causal ids) and for copies of
// the events of evicted effects. Finally it compares that state with its books.
//
// Invariants:
//
//	U1  A log that package aggregate wrote has no findings.
//	U2  No log makes the audit fail other than with a finding.
//	U3  The first finding is at the first event that the rules could not have
//	    produced. Later findings may be consequences of it.
//	U4  A rule that checked nothing has Checked == 0, and its verdict is not "ok".
//	U5  With a [Store], only records that can still change stay in memory, and the
//	    report is the same as without one.
//	U6  If a log differs from a signed head in any way up to that head, there is a
//	    finding, even if the hash chain was recomputed.
//	U7  A passport is verified with only the public key. Rules that need the rest of
//	    the log report that they had nothing to check.
//
// # Limits of auditing only the log
//
// The hash chain reveals any change of history to anyone who kept a later hash. An attacker who
// rewrites the log and recomputes the chain is detected only where an event contradicts another
// event or the rules. Without a signed head, a witness or the anchor, the audit cannot detect:
//
//   - truncation of the log, or its replacement by another log;
//   - removal of an event that no later event depends on, such as the end of a run. A whole entry
//     can be removed only after the last claimed admission, because receipts contain positions;
//   - changes to the evidence, provider reference, measured cost or outcome of a dispatcher's
//     settlement, because the service's response is not in the log (changes to a settlement that an
//     operator signed are detected);
//   - changes to a payload field that no schema, cost, resource or policy reads, if every digest
//     from payload_sha256 to intent_sha256 is recomputed;
//   - a protected payload that violates its schema or cost bound, because it is not in the log (its
//     dispatcher checks both before the claim);
//   - changes to a result or to the rule that a response matched, and thus to whether it allows a
//     retry;
//   - changes to request_sha256, because the log does not record how absent members were sent;
//   - time shifts that respect the order of events and every expiry, and changes to writer names,
//     program names and claim nonces;
//   - UTC offsets that differ from those of the named time zone;
//   - a false refusal for a context mismatch, because the request is not in the log.
package audit
