// Package replay answers questions about a ledger's past using only its log. It shows the whole
// state at any point, the changes between two points, and the decisions that a different policy
// would have made.
//
//	            ┌ Point A ─▶ Moment A ─▶ Show, List
//	log ─▶ Fold ┤                 └──────┬▶ Compare
//	            └ Point B ─▶ Moment B ───┘
//
// One pass over the log serves all points, because a [Moment] is a branch of the state at its
// point.
//
// Invariants:
//
//	R1  A moment is exactly the fold of the log up to its point. The same log and
//	    point always give the same result.
//	R2  Nothing is executed. The package is pure and uses no adapter.
//	R3  A point inside an entry includes the events up to and including that point. A
//	    point beyond the log is an error, and is never treated as the end of the log.
package replay
