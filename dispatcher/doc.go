// Package dispatcher sends admitted effects to the outside world, each at most once.
//
//	log ──durable consumer──▶ work set ──slot──▶ verify ──▶ render ──▶ token, connection ──▶ spool slot
//	                                                                                             │
//	       report ◀── result ◀── adapter: one send ◀── anchor fsynced ◀── claim won ◀────────────┘
//	          └─ ledger unavailable ──▶ spool ──▶ reported when the ledger is back
//
// Invariants:
//
//	D1  Nothing is sent for a claim that this process did not win, or before the claim's entry
//	    is acknowledged and its position is fsynced in the anchor. A token request, a
//	    handshake and the listing of an MCP server's tools may precede the claim, because they
//	    carry no part of the effect's request.
//	D2  One claim leads to at most one send. Redelivery, restarts and lost acknowledgments
//	    change nothing, because only the claim decides.
//	D3  The deadline counts on the monotonic clock from before the claim was requested, and the
//	    adapter checks it immediately before the first byte.
//	D4  An effect that cannot be rendered is settled as no_effect before any claim. After the
//	    claim, only the adapter's proof settles it.
//	D5  A result that cannot be appended stays in the fsynced spool, in a slot that was reserved
//	    before the claim, until it can be. So does a result whose append is slow. The send is
//	    never repeated for it.
//	D6  Each operation has its own slots, so a slow operation delays no other. Tenants take
//	    turns at the slots, and so do the principals of a tenant.
//	D7  After a stop nothing is claimed. Running sends get the shutdown budget, and are then
//	    reported as unknown(shutdown).
//	D8  Only the leader sends the effects of a paced operation, so its rate and Retry-After
//	    apply across all nodes. A waiting effect stays admitted and occupies no slot.
//	D9  An effect is sent with the secret values that its permit bound, or not at all. No secret
//	    or token leaves this package in a result, a kept response or an error.
//	D10 A paused effect stays admitted, occupies no slot and causes no I/O. It is queued again
//	    when its pause is lifted.
package dispatcher
