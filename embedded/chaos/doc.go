// Package chaos tries a contract out against faults: it starts a scratch ledger on a
// server of its own, runs the program as a process beside it, and ends or cuts that
// process at every boundary of the protocol. What really happened is counted where it
// happens: between the node and the service.
//
//	producer ─▶ NATS server ◀─ line ◀─ effectd serve ─▶ gateway ─▶ the service
//	             (this process)  │     (a process:       │
//	                             │      kill -9, start)  │
//	                             └── trap: holds what ───┘
//	                                 comes to a boundary
//
// Invariants:
//
//	H1  A fault strikes while the boundary is held: what was to pass there has not
//	    passed, and what passed before is durable or on the other side.
//	H2  A send counts from its first byte at the gateway, by idempotency key, and is
//	    forwarded only when the whole request has arrived.
//	H3  A boundary that nothing came to is reported as not reached, never as survived.
//	H4  Nothing of the scratch ledger is outside its directory; nobody else can connect.
//	H5  The signed report lists the promises of the contract that the run did not test.
package chaos
