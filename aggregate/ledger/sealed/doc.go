// Package sealed stores protected payloads and service responses in encrypted form, outside the log
// (specification section 14).
//
//	endpoint ─ the rules allow it ─▶ Seal ─▶ EFFECT_PAYLOADS ─ durable ─▶ prepared: salted digest, reference, exposed fields
//	                                                  │
//	dispatcher, reconciler ◀── decrypted and verified ┤
//	                                                  └── shredded by an operator, or when no longer needed
//
// Invariants:
//
//	S1  A payload is stored durably before any event refers to it, unless the effect is
//	    refused in the same log entry.
//	S2  Each request's payload has its own subject and is written only once. If the
//	    request is repeated, the existing message is reused.
//	S3  A payload is returned only if it matches the digest in its effect's binding.
//	S4  The digest is computed with a secret key and differs between effects, so the log
//	    reveals neither a payload's contents nor which payloads are equal. A repeated
//	    request gets the same digest for as long as the key exists.
//	S5  A payload is never removed while an unfinished effect may still need it, and does
//	    not expire while a request that has stored or read it is being decided.
//	S6  The result of a protected effect is logged only as ciphertext, and cannot be decrypted
//	    without a copy of the stored payload.
//	S7  Storing a response never blocks the caller. A response that cannot be stored is dropped.
//	S8  Once an effect has been shredded, none of the responses received before then can be
//	    read from the stream, including a response that another node is still writing.
//	S9  The exception of an unknown call does not expire while the call is unknown.
//	S10 Before an expired payload is removed, the time at which its effect ended is recorded. The
//	    effects that had ended by then have expired, even if the time to keep payloads is raised.
//	S11 Expiry writes about as much as it removes. The embedded server's files lose an expired payload
//	    in the same scan. An external server's lose it with its block, which spans at most a day, or
//	    when more than half of that block has been deleted.
//
// To erase a message, the server writes its block to a new file without it, and renames that file.
// The old file's sectors are only freed. A server with JetStream's encryption, and a replica that
// catches up from a snapshot, merely delete the message, which leaves it in the block's file. So
// does a crash before the rename, because the server has already written the message's tombstone.
//
// A single X25519 key is used for both encryption and digests. Every node has a copy of this key in
// a file.
package sealed
