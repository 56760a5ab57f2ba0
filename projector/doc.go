// Package projector folds the log into a Pebble store that contains the live state and its indexes,
// and serves reads from it.
//
//	log ──Tail──▶ Apply: fold the entry ─▶ publish the state, wake waiters ─▶ backlog
//	                                              │                            │ on a row read, when the
//	                                              │                            ▼ backlog is large, on close
//	                            queries ◀── state and rows ◀── one batch { records, indexes, head }
//	                                        at one position
//
// A folded entry is visible to reads immediately, but is stored later, so a record that changes
// many times is written only once. Only a read that needs rows (a list, a history or a collected
// effect) forces the backlog to be stored first. While catching up with a long log, rows accumulate
// over many backlogs and are then ingested as sorted tables. Most effects are created and collected
// within that time, so only their permanent rows are written.
//
// Invariants:
//
//	P1  The position is stored atomically with the data. Records, indexes and the head, which
//	    contains the position, are written in one batch or in one ingestion of tables. After
//	    a crash, the store contains the fold of a prefix of the log.
//	P2  The projection is exactly the fold of the log up to its position. The rows do not
//	    depend on how entries were grouped, interrupted or replayed. [Projection.Digest]
//	    verifies this.
//	P3  The projection never writes to the log and cannot reach an adapter, so replaying has
//	    no external effects.
//	P4  Every reply carries its position and is consistent with that position. Rows are read
//	    only from a snapshot that matches the state.
//	P5  An entry that does not follow the state is never applied. Reads continue.
//	P6  Damage is reported, with [ErrRebuild] if it is found on opening, and damaged data is
//	    never served. A store that fails is no longer used. The state continues in memory
//	    until the store has been reopened and has caught up.
//	P7  An effect, task or run that the caller may not see is indistinguishable from one that
//	    does not exist.
//	P8  A waiter for an effect is woken only by entries that refer to that effect. Waiting
//	    for a live effect reads and writes no rows.
//	P9  The backlog is bounded. It is discarded if the store has failed.
//	P10 Every entry stores a trace of the resulting state. If two folds of a log diverge,
//	    their traces match before the first diverging entry and differ from there on.
//	    [Stored.Replayed] and [Stored.Beside] find that entry.
//	P11 The charges of a task's effects, including collected ones, add up to its accounts, and each
//	    sum equals the charges of its day or hour. A report reads only these rows and the state.
//	    It reads single charges only for partial hours, or if the policy must see each effect.
//
// Entries are not synced individually, and Pebble's write-ahead log is disabled. A crash loses the
// backlog and any unflushed data, which are then replayed from the log.
//
// # Key space
//
// The first byte of a key identifies its table. Each name in a key is prefixed with its length
// (uvarint), so names cannot collide. Effect ids are ULIDs, so within a prefix they sort by
// creation time.
//
//	V                                     → format version
//	h l t r c e k m (aggregate.Kind), id  → encoded state record; h contains the position
//	C tenant, effect → filter summary     by creation    ┐
//	S tenant, state, effect               by state       │ live effects only;
//	O tenant, operation, effect           by operation   │ no value
//	T tenant, task, effect                by task        ┘
//	G tenant, effect                      live effects that were contradicted; no value
//	P effect, sequence, index             position of an event of the effect, big-endian → later positions
//	                                      from the same batch: sequence delta, index (uvarint)
//	N tenant, run_id, causal_id           → effect
//	B effect                              → tenant, run_id, causal_id (the inverse of N)
//	I intent_sha256                       → effect
//	K idempotency_key                     → effect
//	D sequence (big-endian)               → trace after the entry (aggregate.Trace)
//	E tenant, time, effect                → group, spending (the effect's charge)
//	Q tenant, day, group                  → spending; a group is an operation, task, principal and version
//	R tenant, hour, group                 → spending
//	Z number                              → compression dictionary for records
//
// Rows in P, N, B, I, K, D, E, Q and R are kept as long as the log, even after an effect is
// collected.
package projector
