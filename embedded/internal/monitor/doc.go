// Package monitor reports a node's activity and health, both as Prometheus metrics and as
// human-readable findings.
//
//	log entries ─▶ Monitor.Entry ─┐
//	refusals, durations ──────────┼─▶ Handler: /metrics ─▶ alert rules
//	View, a snapshot of the node ─┤
//	                              └─▶ Findings: ledger.status, doctor, console, notifications, /readyz
//
// Invariants:
//
//	O1  Scraping the metrics never blocks other work and never changes any state.
//	O2  Labels never identify an effect, a run or a user, so the number of series is bounded by the
//	    owner's configuration.
//	O3  Problems are detected in one place. For any given view, a finding is reported if and only
//	    if the corresponding alert expression is true for that view's metrics.
//	O4  If appends or requests fail for a reason that an operator must fix, a finding is reported,
//	    even when no other finding explains the cause.
//	O5  A user's findings reveal nothing about another tenant. A producer's or an executor's findings
//	    reveal no count, ID or error text of another producer's effects.
//	O6  Everything that stops work at a foreseeable time is in one list, [View.ends], from which its
//	    date, its warning and its metrics are derived.
package monitor
