// Package chaos tests a contract under fault injection. It creates a scratch ledger on a dedicated
// NATS server and runs effectd as a child process. At every protocol boundary, it kills the process
// or cuts its connection. A gateway between the node and the service counts the actual sends.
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
//	    passed, and all earlier data is durable or delivered.
//	H2  The gateway counts a send by idempotency key from its first byte, and forwards it only
//	    after the whole request has arrived.
//	H3  A boundary that no traffic reached is reported as not reached, never as survived.
//	H4  The scratch ledger stays inside its directory, and accepts no outside connections.
//	H5  The signed report lists the guarantees of the contract that the run did not test.
package chaos
