// Package intake processes submitted effects from a durable queue, and records the denials that
// leave no trace in the log (SPEC 6, 12).
//
//	producer ─ effects.requests.main.p ─▶ EFFECT_REQUESTS ─▶ worker for main/p, one at a time ─▶ ledger
//	                                       (work queue)         │ refused permanently              │
//	                                                            ▼                                  ▼ committed
//	endpoint requests ─ refused ─ bounded queue ─────────▶ EFFECT_DENIALS                  request removed
//
// Invariants:
//
//	I1  A request is removed only after its decision is durable, either in the log or
//	    as a stored denial.
//	I2  A principal's request is processed only after the previous one is removed.
//	I3  A blocked principal does not delay other principals.
//	I4  A request that can never be accepted is denied and removed. A request that can
//	    be accepted later waits, without being redelivered.
//	I5  A denial contains no payload values.
//	I6  The caller's identity comes from the subject.
//	I7  An endpoint never waits for a denial to be stored. Dropped denials are counted.
//	I8  A request that may contain a protected payload is overwritten once it is decided.
//	I9  A principal without waiting requests costs nothing, and any number of principals
//	    can have waiting requests, because the queue uses no JetStream consumer.
//
// Delivery is at least once. A redelivered request refers to the same effect.
package intake
