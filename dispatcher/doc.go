// Package dispatcher sends admitted effects to the outside world, each at most once.
//
//	log ─────deliveries─────▶ work set ──slot──▶ verify ──▶ render ──▶ token, connection ──▶ spool slot
//	                                                                                             │
//	       report ◀── result ◀── adapter: one send ◀── anchor fsynced ◀── claim won ◀────────────┘
//	          └─ ledger unavailable ──▶ spool ──▶ reported when the ledger is back
//
// dispatch.go has these steps, from verify to report, in one function.
//
// Package internal/scheduler decides which effect gets a slot, and has the invariants whose numbers
// are missing here:
//
//	D1  An effect is sent only after this process has won the claim, the claim's log entry has
//	    been acknowledged, and the entry's position has been fsynced to the anchor. Requesting a
//	    token, performing a handshake and listing an MCP server's tools can happen before the
//	    claim, because they do not transmit any part of the effect's request. A call is granted
//	    under the same conditions, and only after the consumer has delivered its admission.
//	D2  Each claim results in at most one send. Only a claim authorizes a send, so redeliveries,
//	    restarts and lost acknowledgments cannot cause a second one.
//	D3  The send timeout is measured on the monotonic clock, starting before the claim is
//	    requested. The adapter checks the deadline immediately before sending the first byte.
//	D4  An effect that cannot be rendered is settled as no_effect without being claimed. Once an
//	    effect has been claimed, it is settled only if the adapter has proof of the outcome.
//	D5  If a result cannot be appended to the log, or the append is slow, the result is fsynced to
//	    a spool slot that was reserved before the claim. It stays there until the append succeeds.
//	    A failure to record a result never causes the effect to be sent again.
//	D7  Once the dispatcher has been stopped, it does not claim any more effects. In-flight sends
//	    that do not finish within the shutdown budget are reported as unknown(shutdown).
//	D8  Only the leader sends the effects of a paced operation, so the operation's rate limit and
//	    any Retry-After delay apply across all nodes. While an effect waits, it stays admitted and
//	    does not occupy a slot.
//	D9  An effect is sent only with the credential that was bound to its permit. Secrets and
//	    tokens never leave this package in a result, a stored response or an error.
//	D10 A paused effect stays admitted, does not occupy a slot and does not cause any I/O. It is
//	    queued again when the pause is lifted.
//	D16 If an operation waits for its service, a missing secret holds its effects, in spite of D4.
//	D17 The leader sends. A standby queues only unpaced effects that have stayed unclaimed for a
//	    second, and claims one only after it has connected to the service. It sends one at a time
//	    until one succeeds, and stops for a while after any other result.
//	D22 A claim is logged only after the previous result of its slot is in the log or the spool. The
//	    two may share an entry. So a crash leaves at most `concurrency` effects of an operation unknown.
package dispatcher
