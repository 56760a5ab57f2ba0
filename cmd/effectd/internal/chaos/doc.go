// Package chaos tests a contract under fault injection. It creates a scratch ledger on a dedicated
// NATS server and runs effectd as a child process. At every protocol boundary (a point between two
// steps of handling an effect), it kills the process or cuts its connection. A gateway between the
// node and the service counts the requests that are actually sent.
//
//	producer ─▶ NATS server ◀─ proxy ◀─ effectd serve ─▶ gateway ─▶ the service
//	             (this process)  │     (child process:    │
//	                             │      kill -9, restart) │
//	                             └── trap: blocks traffic ┘
//	                                 at a boundary
//
// Invariants:
//
//	H1  A fault is injected while traffic is blocked at the boundary. The blocked data has not
//	    been forwarded, and all earlier data has been stored durably or delivered.
//	H2  The gateway counts a send under its idempotency key as soon as the first byte arrives,
//	    but forwards it only after the whole request has arrived.
//	H3  If no traffic reaches a boundary, the boundary is reported as not reached, and never
//	    as survived.
//	H4  The scratch ledger writes only inside its directory, and does not accept connections
//	    from outside.
//	H5  The signed report lists the contract's guarantees that the run did not test.
package chaos
