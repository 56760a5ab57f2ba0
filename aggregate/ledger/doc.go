// Package ledger is the single writer of the log and the endpoints of its
// commands.
//
//	requests ──▶ queue ──▶ decide on a branch of state N ──▶ append entry N+1 ──▶ adopt the branch ──▶ replies
//	            (turns between      ▲                            │ conflict: read what others wrote, decide again
//	             principals)        │                            └ unknown: only the same bytes again, until resolved
//	                                └── meanwhile: decide the next batch on what N+1 leaves
//
// Invariants:
//
//	W1  A reply, a refusal too, goes out only after every entry it was decided on
//	    is acknowledged.
//	W2  One entry is in flight; while its fate is open nothing else is appended.
//	W3  The adopted state is exactly the fold of the log: a branch is adopted only
//	    with the acknowledgement of the entry that holds its events. It never goes back.
//	W4  A caller that stops waiting is told commit_unknown unless its command was
//	    provably never offered to the log.
//	W5  Ledger time never goes back, and no entry is written while the clock is not
//	    trusted.
//	W6  Once the log is not trusted, nothing is written any more.
//	W7  New work is taken only while the log has room for it and for all that the
//	    work taken before must still record.
//	W8  A claim is offered to the log while at least half of the time of its send is
//	    left, or never: while the log takes no entries nothing is claimed.
//	W9  Nothing is decided any more once another life has opened the ledger.
//	W10 A state is handed over for the very bytes of its entry, and is their fold.
//	W11 Payloads are evaluated before they reach the writer, one at a time for each
//	    principal. The writer evaluates one only if its inputs have changed since.
//	W12 A slow decision ends its batch. If it makes the batch too old, the other commands
//	    land without it, and it lands in a batch that does not count its time.
package ledger
