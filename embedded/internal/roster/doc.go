// Package roster chooses which node replies to a request. This choice is needed because every node
// of a ledger receives every request.
//
//	request ──▶ every node ──▶ Receive ──▶ assigned to this node? act on it : buffer it
//	                                                 │
//	heartbeats, and the leader from the log ─────────┴──▶ assignee is gone or missed it: reassign
//
// A NATS queue group would not be enough, because it would keep delivering requests to a stalled
// node.
//
// Invariants:
//
//	Q1  Nodes that have seen the same heartbeats and agree on the leader assign a request to the
//	    same node. While they disagree, a request may get two replies, but never none.
//	Q2  Only the leader serves commands. The log determines which node is the leader.
//	Q3  If a leader may have decided a command but does not reply, another node replies "unknown".
//	    A different leader serves the command only after a handover. A node reports that nothing
//	    was decided only if the leader has left or is known to be disconnected, and no other node
//	    could have replaced the leader.
//	Q4  When this process resumes after a stall, it serves the reads that arrived during the stall.
//	    It does not serve the commands, because other nodes may already have replied to them.
//	Q5  A request is not ignored because another node has answered an earlier one with its ID. Of the
//	    open requests that share an ID, only one is reassigned if their node fails.
package roster
