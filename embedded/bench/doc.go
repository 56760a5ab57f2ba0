// Package bench, which only effectd should import, measures the performance of a temporary ledger.
// As a baseline, it also measures a "bare" pipeline, which has the same stages but does not apply
// the ledger's rules. The diagram shows each setup and the result field that it produces:
//
//	producers (real client, TCP) ──▶ node with a zero-latency service         effects_per_s
//	producers (real client, TCP) ──▶ bare: queue ▶ entry ▶ consumer ▶ claim   bare_per_s
//	                                       ▶ anchor ▶ result ▶ reply
//	one publisher ──▶ stream, expected last sequence, 1 KiB                   raw_publish_per_s
//
// Both pipelines use the same code for the server, accounts, permissions, streams, subjects,
// requests, events, entries and replies. The bare pipeline does not make decisions or maintain a
// state or projection, and the only hashes that it computes are those of the entry chain.
//
// [RunTransport] instead compares two nodes that send to a web server on the loopback interface.
//
// [RunQueue] compares the request queue with direct requests.
//
// [RunControls] compares a ledger that has business keys and limits with one that has neither.
//
// Invariants:
//
//	B1  Only one pipeline exists at a time, and each round starts with an empty log. Rounds
//	    alternate, so that drift in machine speed favors neither pipeline.
//	B2  Every counted effect is verified to have succeeded after exactly one send, and no effect
//	    is left pending.
//	B3  No files are left on disk.
package bench
