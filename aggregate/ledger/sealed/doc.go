// Package sealed stores protected payloads and the responses of services outside of the log
// (SPEC 14).
//
//	endpoint ─ the rules allow it ─▶ Seal ─▶ EFFECT_PAYLOADS ─ durable ─▶ prepared: salted digest, reference, exposed fields
//	                                              │
//	dispatcher, reconciler ◀── opened and compared ◀──┤
//	                                              └── shredded: by an operator, or when nothing needs it any more
//
// Invariants:
//
//	S1  A payload is durable before an event refers to it, unless the same entry
//	    refuses the effect.
//	S2  One payload of one request has one subject, and is written once: whoever
//	    writes it again finds it there.
//	S3  A payload is given out only if it has the digest that its effect is bound to.
//	S4  The digest is keyed, and differs from effect to effect: the log tells neither
//	    what a payload is nor which are equal. A repeated request has the same one, for
//	    as long as the key exists.
//	S5  What an effect that is not over may need is never removed.
//	S6  The result of a protected effect is logged only as ciphertext, and cannot be decrypted
//	    after the payload has been shredded.
//	S7  Keeping a response never blocks the caller. A response that cannot be stored is dropped.
//	S8  After a successful shred, no response that was received earlier can be read, including
//	    one that another node is still writing.
//
// Sealing and digests come from one curve key, which every node has as a file.
package sealed
