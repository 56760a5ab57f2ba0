// Package webhook receives webhooks from external services, and records the outcomes that they
// prove.
//
//	POST /hooks/OPERATION ─▶ verify the signature ─▶ find the effect ─▶ classify ─▶ ledger
//
// Invariants:
//
//	K1  No part of a request is parsed or evaluated before its signature has been verified.
//	K2  A request counts as evidence only for an effect that belongs to the same operation and may
//	    have been sent. The secret and the rules come from that effect's contract version.
//	K3  The response is 2xx only if the result is in the log, or if there is nothing to record. If
//	    the handler cannot be sure, it responds with 503, so that the service redelivers the
//	    webhook. A request that the contract cannot read gets 400.
//	K4  The handler concludes that an effect does not exist only after its state has caught up. The
//	    state must include every entry that was in the log when the request arrived, and the results
//	    of all sends that were in flight at that time.
//	K5  Evidence for a known idempotency key is never dropped silently. If the effect was collected,
//	    or a rule needs its shredded payload, the ledger raises a warning. If the key's latest attempt
//	    has no rule for the evidence, the attempts that it has replaced are tried.
//	K6  A return that the effect's version cannot apply raises a warning. One that names only an unknown
//	    reference gets 503 while an effect of the operation is unknown, or a key that was already sent awaits one.
//	K7  A webhook for such a key is logged under that key, unless it can only report a success.
package webhook
