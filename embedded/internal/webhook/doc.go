// Package webhook receives the webhooks of services, and records what they prove.
//
//	POST /hooks/OPERATION ─▶ verify the signature ─▶ find the effect ─▶ classify ─▶ ledger
//
// Invariants:
//
//	K1  No part of a request is parsed or evaluated before its signature is verified.
//	K2  A request is evidence only about an effect of its operation that may have been sent. The
//	    secret and the rules are those of the effect's own version.
//	K3  The response is 2xx only if the result is in the log, or if there is nothing to record. Any
//	    doubt is 503, so that the service delivers the webhook again.
//	K4  "No such effect" is concluded only from a state that has every entry that was in the log
//	    when the request arrived, and the results of all sends that were running then.
package webhook
