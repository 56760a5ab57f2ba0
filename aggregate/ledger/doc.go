// Package ledger implements the log's single writer and the endpoints that send it commands.
//
// The writer decides commands in batches, and appends each batch to the log as one entry:
//
//	requests ──▶ queue ──▶ decide on a branch of state N ──▶ append entry N+1 ──▶ publish its state ─▶ replies
//	            (round-robin by     ▲                            │ conflict: read the new entries, decide again
//	             principal)         │                            └ unknown: retry the same bytes until resolved
//	                                └── concurrently: decide the next batch on state N+1
//
// The writer maintains the following invariants:
//
//	W1  A reply, including a refusal, is sent only after every entry that it depends
//	    on is acknowledged.
//	W2  At most one entry is in flight. Nothing else is appended until its outcome is known.
//	W3  The published state is exactly the fold of the log, and never moves backward. A
//	    branch is published only when the entry with its events is acknowledged.
//	W4  A caller that stops waiting gets commit_unknown, unless its command was
//	    provably never sent to the log.
//	W5  Ledger time never goes backward, and no entry is written while the clock is
//	    untrusted.
//	W6  Once the log is untrusted, nothing more is written.
//	W7  New work is accepted only while the log has space for it and for all events
//	    that previously accepted work may still need.
//	W8  A claim is sent to the log only while at least half of its send timeout
//	    remains, so nothing is claimed while the log is unavailable.
//	W9  Nothing is decided after another incarnation has opened the ledger.
//	W10 The writer passes a cached state to the projection only for an entry with exactly
//	    the same bytes. That state equals the result of applying the entry.
//	W11 Payloads are evaluated before they reach the writer, one at a time for each
//	    principal. The writer evaluates a payload again only if its inputs have changed.
//	W12 A command that is slow to decide is the last one in its batch. If the delay makes
//	    the batch too old, the other commands are committed first. The slow command is then
//	    committed in a new batch, and its decision time does not count toward that
//	    batch's age.
//	W13 A request of a sequence is decided only in the same entry as the previous one, and
//	    only if that one was accepted.
//	W14 Neither a slow eviction nor the timeouts of principals discard one batch after another.
//	W15 A claim shares its admission's entry only for the first attempt of a call, in a
//	    batch that nothing has delayed, and if the dispatcher is ready to grant it.
//	W16 The IDs of one writer increase in the order of the log, even within a millisecond.
package ledger
