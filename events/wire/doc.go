// Package wire defines the protocol between a ledger and its users: subjects, the JSON of requests
// and replies, error codes, and request validation (docs/reference/protocol.md). It is pure.
//
//	bytes ──Decode──▶ request ──▶ the ledger ──▶ reply or *Error
//	        └── invalid_payload or invalid_request, with the field's name
//
// Package endpoint serves the verbs, and package events/client is the Go client.
//
// Invariants:
//
//	W1  A request that Decode accepts is well-formed. Identifiers are bounded, tokens are
//	    valid, amounts are integers from 0 to 2^53−1, and raw members are canonical.
//	W2  An error may mention field names, but never values from the request.
//	W3  Two requests have the same digest if and only if they have the same members and
//	    values, treating null as absent (specification section 3, request_sha256).
package wire
