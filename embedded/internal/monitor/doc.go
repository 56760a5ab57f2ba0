// Package monitor reports a node's activity and health, as Prometheus metrics and as readable
// findings.
//
//	log entries ─▶ Monitor.Entry ─┐
//	refusals, durations ──────────┼─▶ Handler: /metrics ─▶ alert rules
//	View, a snapshot of the node ─┤
//	                              └─▶ Findings: ledger.status, doctor, console, /readyz
//
// Invariants:
//
//	O1  A scrape blocks nothing and changes nothing.
//	O2  No label identifies an effect, a run or a user, so the owner's configuration bounds the
//	    number of series.
//	O3  Problems are detected in one place. A finding exists exactly when its alert's expression
//	    is true for the metrics of the same view.
//	O4  Appends and requests that fail for a reason that an operator must fix lead to a finding,
//	    even if no other finding explains their cause.
package monitor
