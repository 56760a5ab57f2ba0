// Package audit implements `effectd verify`. It reads a log from the first entry and checks that
// every event is one that the ledger's rules could have produced. The package is pure, and it
// trusts neither the node that wrote the log nor the state that the node computed.
//
//	                 ┌▶ chain, times, ids, digests             (the entry only)
//	entry ──▶ event ─┼▶ effects: a state machine per effect    (specification section 5)
//	                 ├▶ rules: contracts, policy and users, as logged so far
//	                 ├▶ books: every account of every task     (specification section 10)
//	                 └▶ then fold it, and compare the books with the state
//
// An entry's digests do not depend on any other entry, so [Digest] can compute them on any
// goroutine, ahead of the goroutine that checks the entries in order.
//
// The audit checks each event against its own records before the event is applied to the aggregate
// state. It reads that state only to look up run IDs and causal IDs, which are kept permanently,
// and to retrieve the events of evicted effects. Finally, it compares the accounts in that state
// with the accounts that it has computed itself.
//
// Invariants:
//
//	U1  A log that package aggregate wrote has no findings, provided that each
//	    result that names one of a contract's rules is that rule's verdict.
//	U2  Whatever a log contains, the audit reports problems only as findings.
//	U3  The first finding is at the first event that the rules could not have
//	    produced. Later findings may be consequences of it.
//	U4  A rule that checked nothing has Checked == 0, and its verdict is not "ok".
//	U5  With a [Store], finished and waiting effects do not stay in memory, and the
//	    report is the same as without one.
//	U6  If a log differs from a signed head in any way up to that head, there is a
//	    finding, even if the hash chain was recomputed.
//	U7  Verifying a passport requires only the public key. Rules that need the rest of
//	    the log report that they had nothing to check.
//
// # Limits of auditing only the log
//
// Anyone who has saved an entry's hash can use the hash chain to detect changes to the history up
// to that entry. However, if an attacker rewrites the log and recomputes the chain, the audit
// notices only if an event contradicts another event or the rules. Without a signed head, a witness
// or the anchor, the audit cannot detect:
//
//   - truncation of the log, or its replacement by another log;
//   - removal of an event that no later event depends on, such as the end of a run. A whole entry
//     can be removed only after the last claimed admission, because receipts contain positions;
//   - changes to the outcome, provider reference or measured cost of a settlement together with its
//     evidence, if another response or a custom adapter could have produced the result, because the
//     service's response is not in the log (changes to what an operator signed are detected);
//   - likewise, a return whose evidence names no rule, if the operation has a rule for a return;
//   - changes to a payload field that no schema, cost, resource or policy reads, if every digest
//     from payload_sha256 to intent_sha256 is recomputed;
//   - a protected payload that violates its schema or cost bound, because it is not in the log (its
//     dispatcher checks both before the claim);
//   - changes to the value of a rule's result expression;
//   - changes to request_sha256, because the log does not record how absent members were sent;
//   - time shifts that respect the order of events and every expiry, and changes to writer names,
//     program names and claim nonces;
//   - a false report by the producer of a call, or one without the claim's secret;
//   - UTC offsets that differ from those of the named time zone;
//   - a false stop of a request in its producer's name, because the correction is not in the log;
//   - a reissue that keeps its version although the newest one would do;
//   - a false refusal for a context mismatch, because the request is not in the log.
package audit
