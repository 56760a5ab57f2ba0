// Package monitor counts what a node does, and says how it stands: to Prometheus, and in words to
// whoever asks whether the ledger works.
//
//	entries of the log ─▶ Monitor.Entry ─┐
//	refusals, durations ─────────────────┼─▶ Handler: /metrics ─▶ alert rules
//	View, of the node at a moment ───────┤
//	                                     └─▶ Findings: ledger.status, doctor, console, /readyz
//
// Invariants:
//
//	O1  Nothing waits for a scrape, and a scrape changes nothing.
//	O2  No label names an effect, a run or a user: the number of series follows from what the
//	    owner has registered.
//	O3  What is wrong is found in one place. A finding is there exactly while the expression of its
//	    alert holds on the metrics of the same view.
//	O4  Appends and requests that fail for a reason that an operator must fix lead to a finding,
//	    even if no other finding knows their cause.
package monitor
