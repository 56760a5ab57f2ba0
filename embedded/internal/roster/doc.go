// Package roster chooses which node replies to a request, since all nodes of a ledger receive it.
//
//	request ──▶ every node ──▶ Receive ──▶ assigned to this node? act : keep it
//	                                                 │
//	heartbeats, and the leader from the log ─────────┴──▶ its node is gone or missed it: reassign
//
// A queue group is not enough, because it would also deliver requests to a stalled node.
//
// Invariants:
//
//	Q1  Nodes that know the same heartbeats and the same leader assign a request to the same node.
//	    While they disagree, a request may get two replies, but never none.
//	Q2  Only the leader serves a command. The log determines the leader.
//	Q3  If a leader may have decided a command and does not reply, the reply is "unknown". Another
//	    leader serves the command only after a hand-over. A node reports that nothing was decided
//	    only if the leader has left or is known to be disconnected, and no other node could have
//	    replaced it.
//	Q4  Of the requests that arrived while this process was stalled, it serves only reads, because
//	    other nodes may already have replied to the commands.
package roster
