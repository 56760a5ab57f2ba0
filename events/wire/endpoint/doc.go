// Package endpoint serves the ledger's verbs over NATS request/reply, as a NATS micro service named
// "effectd" (specification sections 6, 12).
//
//	effects.api.<tenant>.<principal>.<verb> ─▶ Service ─▶ Serve, one goroutine each ─▶ reply inbox
//	                                              │
//	                                              └─▶ at the limit: quota_exceeded; stopping: ledger_unavailable
//
// Invariants:
//
//	N1  The caller's identity comes from the subject, which the NATS server authorizes, and
//	    never from the body.
//	N2  Replies are sent only to inbox subjects, and never to a node's inbox, or to that of a user
//	    who cannot have sent the request. A request with any other reply subject is dropped.
//	N3  Every request that is not dropped gets exactly one reply, regardless of how its handler
//	    behaves. If several services receive the same request, exactly one of them replies.
//	N4  After Stop returns, no handler is running and no new handler will be started.
//	N5  The statistics count a request once, on the service that replies, with its time from
//	    arrival to reply.
package endpoint
