// Package probe tries an operation file without a ledger. [Render] builds the request that an
// effect would send, and [Run] tests the file's promises against a sandbox of the service.
//
// Invariants:
//
//   - Render reads no secret and does no I/O.
//   - Run reports that a promise holds only if it has seen the behavior, and a control shows that
//     the behavior is not the service's response to every request. Equal references for one key
//     count only if another key gets another reference. A refusal counts only if a request that
//     differs in the tested part succeeds.
//   - Run reports that a promise does not hold only if a response contradicts it. A lost response,
//     a server error and a rate limit prove nothing.
//   - Every key is random, so a probe never collides with an effect or with an earlier probe.
package probe
