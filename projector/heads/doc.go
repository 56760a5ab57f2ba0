// Package heads signs and publishes the log's heads (specification section 17). A head is a
// statement of the size and Merkle root of the log's events.
//
//	tree ──root──▶ does it extend the last signed head? ──▶ sign ──▶ save ──▶ publish
//	                        │ no                            (key)   (fsync)   (EFFECT_HEADS)
//	                        ▼
//	                  ErrContradicted: the log differs from the one that was signed
//
// Invariants:
//
//	J1  If this node signs two heads of the same size, they have the same root. Every head
//	    extends all earlier heads, and is saved durably before it becomes visible.
//	J2  A head that was saved but not published is published after a restart.
//	J3  The stream contains only derived data, and is recreated if it is missing. The sizes of
//	    the heads in the stream never decrease, regardless of which node signed them.
package heads
