// Package feed publishes one message per log event to the EFFECT_FEED stream, where integrations
// can filter and consume the events (specification section 4). The log remains the only source of
// truth.
//
//	log ──up to the projection's position──▶ one message per event ──publish, expecting n−1──▶ EFFECT_FEED at n
//	 ▲                                                                                              │
//	 └──────── find events n−k … n and compare ◀── last messages ◀── at startup or on rejection ────┘
//
// Readers should use a JetStream consumer. A reader that can tolerate missed messages can subscribe
// to `effects.event.>` instead.
//
// Invariants:
//
//	F1  Message offset+n is the n-th event of the log, exactly as stored. Events appear in order
//	    and exactly once, even after a crash or when several nodes are publishing.
//	F2  The feed resumes from the stream's actual contents, never from acknowledgements,
//	    because a stream that persists asynchronously can lose its tail in a crash.
//	F3  The tail of the stream is compared with the log before publishing resumes. If they
//	    differ, the stream is rebuilt with a new epoch.
//	F4  The log, its writer and the projection never wait for the feed. A feed that cannot
//	    publish reports the reason and its lag, and retries.
//	F5  Cached entries are not read again, because reading costs as much as publishing. This
//	    keeps the feed close to the end of the log under any load.
//	F6  Within an epoch, a number names one event. The epoch changes before the first event
//	    after a gap in the history is published.
//	F7  A new stream begins with the oldest event that fits its size limit. Finding that event
//	    reads no older entries than the batch that contains it.
//	F8  A stream keeps the offset with which it was created, and the log determines that offset.
//	    A gap in log format 9 raises it beyond the numbers that have been used. The stream is
//	    rebuilt once that gap is in the log, and gets no further event before. A reader that
//	    resumes by number therefore gets duplicates and the gap's event, and skips no event that
//	    the stream retains.
//
// An event's ordinal is its place among all events of the log, from 1. Its number is its sequence
// number in the stream. Cursors use ordinals, which no gap changes.
//
// Publishing is pipelined, and the server accepts each message only if it directly follows its
// predecessor. Pipelining would be unsafe for the log. It is safe for the feed because all nodes
// publish the same message for a given sequence number, and because a message from any other
// publisher causes the rest of the pipeline to be rejected.
package feed
