// Package heads signs and publishes the heads of the log (SPEC 17).
//
//	tree ──root──▶ does it extend the last signed head? ──▶ sign ──▶ save ──▶ publish
//	                        │ no                            (key)   (fsync)   (EFFECT_HEADS)
//	                        ▼
//	                  ErrContradicted: the log differs from the one that was signed
//
// Invariants:
//
//	J1  Heads of the same size that are signed here have the same root, and every head extends
//	    all earlier heads. Each head is saved durably before it becomes visible.
//	J2  A head that was saved but not published is published after a restart.
//	J3  The stream is derived data, and is recreated if it is missing. The sizes of its heads
//	    never decrease, whichever node signed them.
package heads
