// Package probe tests an operation file without a ledger. [Render] builds the request that an
// effect would send, and [Run] tests the file's declared guarantees against the service's sandbox
// environment.
//
// The package maintains these invariants:
//
//   - Render does not read secrets or perform any I/O.
//   - Run reports that a guarantee holds only if it has observed the promised behavior and a
//     control request has shown that the service does not treat every request that way. For
//     example, getting the same provider reference twice for one idempotency key counts only if a
//     different key produces a different reference. Likewise, a refusal counts only if the request
//     succeeds when the part under test is changed.
//   - Run reports that a guarantee is violated only if a response contradicts the guarantee. Lost
//     responses, server errors and rate limiting do not prove anything.
//   - Every idempotency key is random, so a probe never reuses the key of a real effect or of an
//     earlier probe.
package probe
