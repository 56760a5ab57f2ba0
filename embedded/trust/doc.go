// Package trust answers one question: may this node write?
//
// [Gather] reads the evidence, and [Judge] turns it into a [Verdict]. judge.go has every state and
// its way out. A node, join, recover, verify and doctor differ only in the [Sources] that they have.
//
// The package maintains the following invariants:
//
//	T1  Judge is pure, and Gather changes nothing. The caller records the conflicts.
//	T2  A conflict outranks every cause that a confirmation or forget-mark can end.
//	T3  A remedy is one whole command, and works beside the node that printed it. It accepts a loss
//	    only if no backup is known to complete the log.
//	T4  No remedy makes a copy write to the backup or the archive of an original that may still run.
package trust
