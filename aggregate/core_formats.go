package aggregate

// This file names the rules that depend on the log format.

// Each constant is the first log format that has a rule. A ledger in an earlier format must not write
// what its readers do not know, and must fold its log as it always has.
const (
	// Requests
	formatWithSubjects         = 2 // the context names on whose behalf the effect is requested
	formatWithUserIDs          = 2 // the context has the caller's identity as well as its name
	formatWithTraceparent      = 2
	formatWithTracestate       = 3
	formatWithRetries          = 3
	formatWithPreparedPosition = 3 // the record has the position of `prepared`, and what its result will need
	formatWithTokens           = 4 // the context names the caller's bearer token
	formatWithReplacements     = 6
	formatWithRequestedExpiry  = 6

	// Permits and admission
	formatWithBoundSecrets      = 2 // the permit has a fingerprint of the send's secrets
	formatWithRevokedApprovals  = 2 // an approval ends with its approver
	formatWithAdmissionRefusals = 2 // a refused admission is an event, and is not recomputed by the fold
	formatWithBoundQuerySecrets = 4

	// Claims
	formatWithCallProcess   = 7 // the claim of a call names the producer's process
	formatWithResourceTests = 8 // a claim can be the test of a held resource

	// Results
	formatWithCleanup      = 2 // evidence reports whether the send's processes have ended
	formatWithSpooled      = 2 // the event `spooled`
	formatWithLateStorage  = 3 // a result that the log stored late counts as spooled
	formatWithResultsInLog = 3 // evidence has the service's result
)
