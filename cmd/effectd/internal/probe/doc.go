// Package probe tests an operation file without a ledger. [Render] builds the request that an
// effect would send, and [Run] tests the declared guarantees against a sandbox of the service.
//
// Invariants:
//
//   - Render reads no secret and does no I/O.
//   - Run reports that a guarantee holds only if it has observed the behavior, and a control
//     request shows that the service does not respond that way to everything. Equal references for
//     one key count only if another key gets another reference. A refusal counts only if a request
//     that differs in the tested part succeeds.
//   - Run reports that a guarantee is violated only if a response contradicts it. A lost response,
//     a server error and a rate limit prove nothing.
//   - Every key is random, so a probe never collides with an effect or with an earlier probe.
package probe
