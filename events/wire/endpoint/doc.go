// Package endpoint serves the ledger's verbs over NATS request/reply, as the micro service
// "effectd" (SPEC 6, 12).
//
//	effects.api.<tenant>.<principal>.<verb> ─▶ Service ─▶ Serve, one goroutine each ─▶ reply inbox
//	                                              │
//	                                              └─▶ at the limit: quota_exceeded; stopping: ledger_unavailable
//
// Invariants:
//
//	N1  The caller's identity comes from the subject, which the NATS server authorizes, and
//	    never from the body.
//	N2  Replies go only to inboxes. A request with any other reply subject, such as the log's
//	    subject, is dropped.
//	N3  Every other request gets exactly one reply, whatever Serve does. If several services
//	    share their requests, exactly one of them replies.
//	N4  After Stop returns, no Serve is running and none will start.
package endpoint
