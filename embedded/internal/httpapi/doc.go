// Package httpapi serves the ledger's verbs over HTTP (docs/reference/protocol.md).
//
//	POST /v1/VERB ─▶ authenticate ─▶ read the body ─▶ the node's request path, as for NATS ─▶ reply
//
// The package does not contain any logic for specific verbs. The node's routes and the role table
// determine what a user is allowed to do.
//
// Invariants:
//
//	A1  The caller is identified only by the bearer token in the Authorization header, never by
//	    cookies or the URL, so a page on another site cannot act on behalf of a user.
//	A2  Only the token's digest and user leave this package. Its secret is never logged or echoed.
//	A3  A request body is not read until the caller has been authenticated. All reads and writes
//	    have a size limit and a timeout.
//	A4  Every response body is the same JSON that the verb returns over NATS. The HTTP status of a
//	    refusal is the number associated with its error code.
package httpapi
