// Package eventlog implements the ledger's log as a JetStream stream with one entry per message. It
// also provides an in-memory log for tests. Both implementations pass the same conformance suite.
//
//	writer ──Append(entry at N+1)──▶ publish, expected last sequence N ──▶ EFFECTS
//	            │  ▲                                                           │
//	            │  └── no clear reply: read N and N+1 ◀── direct get ──────────┤
//	            ▼                                                              │
//	     nil · conflict · full · unavailable · unknown                         │
//	                                                                           │
//	reader ◀── Read (direct get, from N for N+1) ◀── decode once, check chain ◀┤
//	reader ◀── Tail (Read while behind, then a consumer) ◀── same checks ◀─────┤
//	           with a single writer: directly from Append                      │
//	dispatcher ◀── Follow (like Tail, but always a consumer) ◀─────────────────┘
//
// The package maintains the following invariants:
//
//	L1  An entry is stored durably at exactly the sequence number that it specifies.
//	L2  Append returns nil only if the log contains the same bytes at that sequence number. It
//	    confirms this either by reading the entry, or by receiving an acknowledgement that has
//	    the right stream and sequence number and is not marked as a duplicate.
//	L3  Append returns ErrConflict only after reading a different entry at that sequence number.
//	    It returns ErrFull or ErrUnavailable only if it is certain that the entry is not stored
//	    and that no message in flight can store it later. If the server rejects one attempt, an
//	    earlier attempt that received no reply may still have succeeded.
//	L4  While the outcome of an append is unknown, the writer publishes only the same bytes with
//	    the same expected sequence number, even in later calls to Append.
//	L5  A reader never skips an entry. It returns a Distrust error with the sequence number if it
//	    finds a gap, a missing, lost or deleted message, or a broken hash chain. It does the same
//	    if an entry cannot be decoded, has the wrong sequence number or belongs to another ledger.
//	    A timeout is not treated as damage. Neither is a short reply, because a direct get has a
//	    size limit and may be served by a lagging replica or mirror. An entry counts as missing
//	    only if the stream leader confirms it and no other replica returns the entry.
//	    [Stream.CheckReplicas] finds the server whose files are damaged.
//	L6  Only Create creates the stream. If the stream is missing, or its configuration is weaker
//	    than required, the package reports a Distrust error instead of creating or changing it.
//	L7  Entries can be removed only from the beginning of a stream that was created as purgeable,
//	    and only if an "archived" event in the stream covers them. Any other missing prefix
//	    causes a Distrust error. Read serves the removed entries from an [Archive], and they are
//	    verified against that event. If the archive is unreadable, Read returns [ErrArchive]
//	    rather than reporting the end of the log.
//	L8  Tail and Follow keep their own position. If their consumer is deleted, lost or stalled, or
//	    cannot be created, they read the log directly and create another one.
//	L9  Tail and Follow prefer a consumer on the server to which they are connected. The search for
//	    one never holds up an entry.
//
// A writer should open its connection with nats.ReconnectBufSize(-1). With this option, a message
// that is published while the client is disconnected is known not to have been sent, and is not
// flushed after a reconnect. Without the option, invariant L4 still keeps appends safe, but more of
// them end with an unknown outcome.
package eventlog
