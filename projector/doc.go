// Package projector folds the log into a Pebble store that contains the live state and its indexes,
// and serves reads from that store.
//
//	log ──Tail──▶ Apply: fold the entry ─▶ publish the state, wake waiters ─▶ backlog
//	                                              │                            │ on a row read, when the
//	                                              │                            ▼ backlog is large, on close
//	                            queries ◀── state and rows ◀── one batch { records, indexes, head }
//	                                        at one position
//
// An entry is visible to reads as soon as it has been folded, but it waits in a backlog before it
// is written to the store. As a result, a record that changes many times is written only once. The
// only reads that force the backlog to be written first are those that need stored rows: a list, a
// history or a collected effect.
//
// When the projection is catching up with a long log, it accumulates the rows of many backlogs and
// then ingests them into Pebble as sstables. Most effects are both created and collected within one
// such window, so only their permanent rows are ever written. If many effects are retained, the
// windows are shorter, so that their records can be evicted.
//
// The package maintains these invariants:
//
//	P1  The position is stored atomically with the data. The records, the indexes and the head
//	    (which contains the position) are written for all unstored entries in one batch or in
//	    one sstable ingestion, so after a crash the store contains the fold of a prefix of the log.
//	P2  The projection is exactly the fold of the log up to its position. The rows do not
//	    depend on how entries were grouped, interrupted or replayed. [Projection.Digest]
//	    can be used to verify this.
//	P3  The projection never writes to the log and has no access to an adapter, so replaying
//	    the log has no external effects.
//	P4  Every reply includes a log position and is consistent with that position. Rows are read
//	    only from a snapshot that matches the state.
//	P5  An entry is never applied unless it directly follows the last applied entry. Reads
//	    keep working after an entry is rejected.
//	P6  Damaged data is never served. The damage is reported, as [ErrRebuild] if it is found
//	    while the store is being opened. Once a store fails, it is not used again, and the state
//	    is maintained in memory until the store has been reopened and has caught up.
//	P7  An effect, task or run that the caller is not allowed to see is indistinguishable from
//	    one that does not exist.
//	P8  A caller that is waiting for an effect is woken only by entries that refer to that
//	    effect. Waiting for a live effect does not read or write any rows. A producer that is
//	    waiting for changes is woken only by its own effects' entries and its own denials.
//	P9  The backlog is bounded. It is discarded if the store has failed.
//	P10 A trace of the resulting state is stored for every entry. If two folds of a log diverge,
//	    their traces match before the first diverging entry and differ from there on.
//	    [Stored.Replayed] and [Stored.Beside] find that entry.
//	P11 The charges of a task's effects, including collected ones, add up to the task's accounts.
//	    Each daily or hourly sum equals the total of the charges in that day or hour. A report
//	    reads only these rows and the state, and it reads individual charges only for partial
//	    hours, or if the policy has to be evaluated for each effect.
//	P12 Every effect, including a collected one, has one row at the position of its last change.
//	    A row only moves forward, so a producer that reads its rows in order sees every effect
//	    again after its last change, and a step's latest attempt after the last change of any of
//	    its attempts. A page is marked incomplete if, and only if, it lists a collected effect for a
//	    change, the log has recorded a gap since the cursor was made, or the log no longer contains
//	    the entry from which the cursor was made.
//	P13 A step has a row in table L if, and only if, it is not done or only a decision about its
//	    task says otherwise. Lists and counts of such steps read no other step's rows.
//	P14 An effect has a row in table ! if, and only if, it has ended without an alarm, and needs
//	    attention now or will if nothing changes. The table is empty before log format 6.
//	P15 The index of exposed fields has the values of every effect, except those that were created in
//	    one recorded range of entries. [Projection.Run] indexes that range, and until then a search
//	    reports that it is incomplete. A value that the caller may not read affects no part of a
//	    reply. The index is not part of the digest.
//	P16 A checkpoint is a copy of the store after some entry, made of hard links. It is used only if
//	    the log has that entry, and is removed together with the projection. The files that only
//	    checkpoints keep are pruned to the size of the store, and to nothing if the disk is nearly full.
//	P17 A page's cursor passes a denial only if the page has it, says that it may have been dropped,
//	    or the step has an effect that stands for the request. A denial without an effect ID precedes
//	    every item of its step. One with an effect ID follows the last change that its step has had.
//
// Entries are not synced individually, and Pebble's write-ahead log is disabled. A crash loses the
// backlog and any unflushed data, which are then replayed from the log.
//
// # Memory
//
// A node keeps in memory the rules, the open tasks, a few thousand terminal records, and the
// non-terminal effects except for a large backlog. It reads any other record from Pebble when a
// request or an event refers to it, and not at startup. A large record counts as several; see
// [aggregate.Effect.ExtraWeight].
//
// If more than [aggregate.Resident] admitted effects wait, their records leave memory, and the
// state counts them in cohorts of up to 512. The effects of a cohort were admitted one after
// another, and have the same producer, task, operation version, credential and delay. The status,
// attention and the metrics read those counts, so the forecast of expiries is exact to one cohort.
// If only a part of a cohort needs attention, its records are read, up to maxEvictedReads.
//
// # Key space
//
// The first byte of a key identifies its table. Each name in a key is prefixed with its length
// (uvarint), so names cannot collide. Effect IDs are ULIDs, so within a prefix they sort by
// creation time.
//
//	V                                     → format version
//	Vf tenant, value, name, effect        → operation, principal and version; a long value is hashed
//	Vt topic, position                    → nothing; the events that are not routine
//	Vp                                    → the last applied entry, and the range that Vf and Vt lack
//	# order, key, effect                  waiting effects in five orders (aggregate.KindWaiting); no value
//	h l t r c e k m n s w y, ID           → encoded record (aggregate.Kind); h has the position
//	C tenant, effect → filter summary     by creation    ┐
//	S tenant, state, effect               by state       │ live effects only;
//	O tenant, operation, effect           by operation   │ no value
//	T tenant, task, effect                by task        ┘
//	G tenant, effect                      live effects that were contradicted; no value
//	L tenant, effect                      → producer, task and amounts of a step that is not done
//	@ time, effect                        → the same, by the time from which the step is dropped
//	! tenant, effect                      → cause and time from which it needs attention, then as in L
//	M kind, ID, effect                    a record that those three rows depend on; no value
//	P effect, sequence, index             position of an event of the effect, big-endian → later positions
//	                                      from the same batch: sequence delta, index (uvarint)
//	J tenant, task, sequence, index       position of an event that changed the task; no value
//	N tenant, run_id, causal_id           → effect
//	B effect                              → tenant, run_id, causal_id (the inverse of N)
//	I intent_sha256                       → effect
//	K idempotency_key                     → effect
//	D sequence (big-endian)               → trace after the entry (aggregate.Trace), start of its digest
//	W tenant, principal, sequence, index  → effect whose last change is at that position
//	E tenant, time, effect                → group, spending (the effect's charge)
//	Q tenant, day, group                  → spending; a group is an operation, task, principal and version
//	R tenant, hour, group                 → spending
//	Z number                              → compression dictionary for records
//
// The rows in tables Vf, Vt, P, J, N, B, I, K, D, W, E, Q and R are kept for as long as the log is, even
// after their effects have been collected.
package projector
