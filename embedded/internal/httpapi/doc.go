// Package httpapi serves the ledger's verbs over HTTP (SPEC 20).
//
//	POST /v1/VERB ─▶ authenticate ─▶ read the body ─▶ the node's request path, as for NATS ─▶ reply
//
// The package knows no verb by name. The node's routes and the table of roles decide what a user
// may do.
//
// Invariants:
//
//	A1  Only the bearer token in the Authorization header identifies the caller. Cookies and the
//	    URL never do, so a page of another site cannot act as a user.
//	A2  The token leaves this package only as its digest. It is never logged or echoed.
//	A3  No body is read before its caller is authenticated. Reading and writing are bounded in size
//	    and time.
//	A4  Every response body is the JSON that the verb returns over NATS, and the status of a
//	    refusal is the number of its code.
package httpapi
