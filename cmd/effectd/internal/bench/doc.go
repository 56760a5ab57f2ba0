// Package bench measures the performance of a temporary ledger. As a baseline, it also measures a
// "bare" pipeline, which has the same stages but does not apply the ledger's rules. The diagram
// shows each setup and the result field that it produces:
//
//	producers (real client, TCP) ──▶ effectd serve ──▶ HTTP service           effects_per_s
//	producers (real client, TCP) ──▶ bare: queue ▶ entry ▶ consumer ▶ claim   bare_per_s
//	                                       ▶ anchor ▶ send ▶ result ▶ reply
//	one publisher ──▶ stream, expected last sequence, 1 KiB                   raw_publish_per_s
//
// The node is a child process, unless [Options.Program] is empty. It has the settings that `effectd
// init` writes, except that a principal may have [MaxInFlight] requests in flight. Its operation
// has `keep_trying` and the maximum concurrency. The producers, the service and the bare pipeline
// run in the calling process. The service is on the loopback interface, and responds immediately.
//
// Both pipelines use the same code for the server, accounts, permissions, streams, subjects,
// requests, events, entries, HTTP calls and replies. The bare pipeline does not make decisions or
// maintain a state or projection, and the only hashes that it computes are those of the entry chain.
//
// [RunTransport] instead compares two nodes that reach the service over different transports.
//
// [RunQueue] compares the request queue with direct requests. The producer waits while the queue is
// full, and its round ends when every effect is settled.
//
// [RunControls] compares a ledger that has business keys and limits with one that has neither.
//
// Invariants:
//
//	B1  Only one pipeline exists at a time, and each round starts with an empty log. Rounds
//	    alternate, so that drift in machine speed favors neither pipeline.
//	B2  Every counted effect is verified to have succeeded after exactly one send, and no effect
//	    is left pending.
//	B3  No files are left on disk, and no child process is left running.
package bench
