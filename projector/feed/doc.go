// Package feed writes the stream EFFECT_FEED, which has one message per log event, for filtering
// and integrations (SPEC 4). The log remains the only source of truth.
//
//	log ──up to the projection's position──▶ one message per event ──publish, expecting n−1──▶ EFFECT_FEED at n
//	 ▲                                                                                              │
//	 └──────── find events n−k … n and compare ◀── last messages ◀── after a start or rejection ────┘
//
// Readers use a consumer, or subscribe to effects.event.> if they can tolerate missed messages.
//
// Invariants:
//
//	F1  Message n is the n-th event of the log, exactly as stored. Events appear in order and
//	    exactly once, even after a crash or with several writing nodes.
//	F2  The feed resumes from the stream's actual contents, never from acknowledgements,
//	    because a stream that persists asynchronously can lose its tail in a crash.
//	F3  The tail of the stream is compared with the log before publishing resumes. If they
//	    differ, the stream is rebuilt with a new epoch.
//	F4  The log, its writer and the projection never wait for the feed. A feed that cannot
//	    publish reports the reason and its lag, and retries.
//	F5  Cached entries are not read again, because reading costs as much as publishing. This
//	    keeps the feed close to the end of the log under any load.
//
// Publishes are pipelined, and each message expects to follow its predecessor. That would be unsafe
// for the log. It is safe here because all writers publish the same message for a given sequence,
// and a foreign message causes the rest of the pipeline to be rejected.
package feed
