// Package sealed stores protected payloads and the responses of services outside the log (SPEC 14).
//
//	endpoint ─ the rules allow it ─▶ Seal ─▶ EFFECT_PAYLOADS ─ durable ─▶ prepared: salted digest, reference, exposed fields
//	                                                  │
//	dispatcher, reconciler ◀── decrypted and verified ┤
//	                                                  └── shredded by an operator, or when no longer needed
//
// Invariants:
//
//	S1  A payload is durable before an event refers to it, unless the same entry
//	    refuses the effect.
//	S2  Each request's payload has one subject and is written once. A repeated write
//	    finds the existing message.
//	S3  A payload is returned only if it matches the digest in its effect's binding.
//	S4  The digest is keyed and differs between effects, so the log reveals neither a
//	    payload's contents nor which payloads are equal. A repeated request has the
//	    same digest for as long as the key exists.
//	S5  A payload that an unfinished effect may need is never removed.
//	S6  The result of a protected effect is logged only as ciphertext, and cannot be decrypted
//	    after the payload has been shredded.
//	S7  Keeping a response never blocks the caller. A response that cannot be stored is dropped.
//	S8  After a successful shred, no response that was received earlier can be read, including
//	    one that another node is still writing.
//
// Encryption and digests use one curve key, which every node has in a file.
package sealed
