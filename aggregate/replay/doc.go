// Package replay reconstructs a ledger's past from its log. It can show the complete state at any
// point in the log, the changes between two points, and the decisions that a different policy would
// have made.
//
//	            ┌ Point A ─▶ Moment A ─▶ Show, List
//	log ─▶ Fold ┤                 └──────┬▶ Compare
//	            └ Point B ─▶ Moment B ───┘
//
// A single pass over the log is enough for any number of points, because each [Moment] is a branch
// of the state that is taken when the replay reaches its point.
//
// Invariants:
//
//	R1  A Moment is exactly the result of folding the log up to its point. The same log
//	    and the same point always produce the same result.
//	R2  No effect is ever executed. The package is pure and does not use adapters.
//	R3  A point inside an entry includes the events up to and including that point. A
//	    point beyond the log is an error, and is never treated as the end of the log.
//	R4  A fold from an intact [Checkpoint] gives the same answers as one from the first
//	    entry. Its indexes select candidates, and the state decides which of them match.
package replay
