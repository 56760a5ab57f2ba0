// Package repair replaces a request queue whose replicas have stopped.
//
// nats-server 2.15 checks the header Nats-Expected-Last-Msg-Id only after a replicated message has been
// committed, and treats a mismatch as a write error. The replicas then stop permanently, so that any
// producer can stop the queue. The only cure is a new stream:
//
//	watch ─▶ close the queue ─▶ save ─▶ delete ─▶ create, closed ─▶ refill ─▶ open ─▶ delete the copy
//	                             └────────── EFFECT_REQUESTS_SAVED ────┘
//
// Invariants:
//
//	R1 The queue is deleted only if every one of its replicas has answered for longer than
//	   an election takes, and the stream has had no leader in that time. A majority has
//	   then stopped, after applying every acknowledged request. A stream that merely lacks
//	   a quorum is never deleted.
//	R2 The queue is deleted only while it is closed to producers, and while a stream with as
//	   many replicas holds every request on which a majority of its replicas agrees. A
//	   later request that only a minority has is denied, because it may have been decided.
//	R3 The copy is deleted only while the queue's stream has its requests, or has had them,
//	   or after they have been denied.
//	R4 The new queue opens only after it has been refilled, so nothing overtakes a saved
//	   request. Its sequence numbers are above the old ones, so readers keep their positions.
//	R5 A request keeps its subject, body and trace context, and its first time and sequence
//	   number. A producer's headers cannot forge any of these.
//	R6 All progress is recorded in the two streams, so any node can continue after a crash.
//	   Each copy is published with its expected position, so two nodes write the same stream.
//	R7 JetStream cannot delete a stream conditionally. A node therefore sends a change only
//	   within a lease that starts before it looks at the queue, and the queue opens only
//	   after a longer wait. A deposed leader's deletion thus finds the copy still there.
package repair
