// Package eventlog implements the ledger's log as a JetStream stream with one entry per message,
// and as an in-memory log for tests. Both pass the same conformance suite.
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
//	dispatcher ◀── Deliveries (durable consumer, explicit ack) ◀───────────────┘
//
// Invariants:
//
//	L1  An entry is stored durably at exactly the sequence that it specifies.
//	L2  Append returns nil only if the log contains the same bytes at that sequence. The proof
//	    is a non-duplicate acknowledgement with the right stream and sequence, or a read.
//	L3  Append returns ErrConflict only after reading another entry at that sequence. It
//	    returns ErrFull or ErrUnavailable only if the entry is provably not stored and no
//	    message in flight can store it later. A rejection proves nothing about an earlier
//	    attempt that got no reply.
//	L4  While an append is unresolved, only the same bytes with the same expected sequence are
//	    published, even across calls.
//	L5  A reader never skips an entry. It returns a Distrust with the sequence for a gap, a
//	    missing, lost or deleted message, a broken chain, or an entry that does not decode,
//	    has the wrong sequence or belongs to another ledger. A timeout is not distrusted.
//	    Neither is a short reply, because a direct get has a size limit and may be served by a
//	    lagging replica or mirror. Only the stream leader can prove that an entry is missing,
//	    and only if no other replica returns it. [Stream.CheckReplicas] finds the server whose
//	    files are damaged.
//	L6  Only Create creates the stream. A stream that is missing or configured more weakly than
//	    required is distrusted, never created or changed.
//	L7  Entries may leave only a stream that was created as purgeable, only from its beginning,
//	    and only if an archived event in the stream covers them. Any other missing prefix is
//	    distrusted. Read serves the removed entries from an [Archive], verified against that
//	    event. An unreadable archive is [ErrArchive], never the end of the log.
//
// A writer should open its connection with nats.ReconnectBufSize(-1). A publish during a disconnect
// is then known not to have been sent, and nothing is flushed late. Without that option L4 still
// preserves the invariants, but more appends end as unknown.
package eventlog
