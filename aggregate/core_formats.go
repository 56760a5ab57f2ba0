package aggregate

// This file names the rules that differ between log formats.

// Each constant is the first log format that has a rule. A log must fold and read as it always has, so no
// value may ever change. A rule that only decides needs a constant only while this version writes a format
// without it; see [events.OldestWrittenLogFormat].
//
// They are grouped by chapter. Package audit keeps its own numbers, or a wrong one would pass `verify`.
const (
	// core.go
	formatWithAbout = 9 // the events that end an effect name its producer and its step

	// request.go
	formatWithUserIDs          = 2 // a user has an identity as well as a name, and the context records it
	formatWithKeysFromSteps    = 2 // the idempotency key derives from the run and the step, and so survives a restore
	formatWithPolicyErrors     = 2 // a refusal records the policies that could not be evaluated
	formatWithPreparedPosition = 3 // the record has the position of `prepared`, and what its result will need
	formatWithReliedOnMarks    = 6 // a claim marks the effects that it relies on
	formatWithSentByNode       = 7 // the guarantee `sent_by_node`

	// admission.go
	formatWithAdmissionRefusals = 2 // a refused admission is an event, and is not recomputed by the fold
	formatWithLastingPermits    = 5 // the head records that the ledger never had a default permit TTL

	// sending.go
	formatWithRateInState = 5 // the state has the time of an operation's next send

	// configuration.go
	formatWithContractFormats  = 2 // a stored contract has the format in which it was registered
	formatWithExactArithmetic  = 2 // a contract calculates in decimal
	formatWithLimitChanges     = 2 // the ledger's limits change only by an event of their own
	formatWithHiddenOperations = 2 // a producer is shown only the operations that the policy may allow it
	formatWithDeletedPayloads  = 9 // `payload-shredded` records that the payload was only deleted
	formatWithHandovers        = 8 // `ledger-opened` records that the previous leader handed over
	formatWithClosedVersions   = 9 // a version closes earlier ones, and can have `also_accept` and `unique.since`

	// user.go
	formatWithRemovedTokens = 7 // the state remembers a removed token, so that it differs from an expired one
	formatWithTokenExpiry   = 9 // a binding, a permit and the ledger's retries end with the request's token

	// secret.go
	formatWithLastCredentials = 6 // an effect that can wait for a missing secret is bound to its last value

	// task.go
	formatWithExpirySetAt = 5 // a task records when its expiry was set

	// budget.go
	formatWithExactSums       = 4 // a sum stays exact beyond the maximum amount, so that a correction can undo it
	formatWithUsageAtLastSend = 4 // a cost counts in the window of its last send, not of its admission
	formatWithReleasableUsage = 4 // an effect records its usage, so that a lower cost can release it
	formatWithSharedUsage     = 4 // limits that count the same usage share a counter, which outlives their removal
	formatWithLastUsageTime   = 5 // a bucket has the time of its last cost, so that it outlasts a clock that was ahead

	// businesskey.go
	formatWithKeyStates           = 4 // the record stores whether the effect holds its key
	formatWithNewestUnique        = 4 // the newest version's `unique` section governs older effects too
	formatWithNamedHolders        = 4 // the approval of a duplicate names every holder of its key
	formatWithKeyHistory          = 5 // a key's record keeps its lapsed holders, and its denials
	formatWithUndoing             = 5 // releasing a key undoes the step
	formatWithTwins               = 5 // an effect is refused while its twin waits for approval
	formatWithRivalsOfAllVersions = 6 // a rival is found under the key of every version
	formatWithReopening           = 7 // a step whose cost was taken back can continue in place
	formatWithReservedKeys        = 9 // a revocation reserves its step's key, which a collected effect therefore keeps

	// approval.go
	formatWithRevokedApprovals = 2 // an approval ends with its approver
	formatWithKeyedCalls       = 9 // a protected guarded call has a keyed digest of its arguments
	formatWithQuorums          = 3 // several approvers, from groups
	formatWithHeldToolErrors   = 6 // a guarded tool's error counts toward limits only in the window of its claim

	// pause.go
	formatWithProgress       = 6 // the state records when an operation last moved or was resumed
	formatWithHoldResources  = 6 // a hold records the resources that have failed
	formatWithHoldCredential = 6 // a hold records the fingerprint of the last failed send's secrets
	formatWithVersionHolds   = 7 // each version has its own hold, with the status that caused it
	formatWithProbeSchedules = 8 // untried resources have their own probes, and throttling is told from failure

	// unsent.go
	formatWithTimelessStepEnds = 7 // the end of a step leaves its attempt's `updated_at` unchanged
	formatWithStepRevocation   = 7 // a revocation closes the whole step, whichever attempt it names
	formatWithSurvivingDenials = 8 // a step with a business key survives the policy's denial

	// unknown.go
	formatWithAttemptEvidence     = 2 // an inconclusive attempt keeps its evidence
	formatWithUnansweredPolls     = 7 // the first poll without an answer is logged, and the next one with an answer
	formatWithExpectedJobFailures = 7 // a job's failure by an `expected` rule needs no attention

	// evidence.go
	formatWithLateJobs                 = 5 // a late job keeps a collected step in doubt
	formatWithDoubtFromEarlierAttempts = 6 // unapplied evidence about an earlier attempt puts its step in doubt
	formatWithServiceReturns           = 9 // a return or a release can keep a fee, and an operator can overrule a reliance

	// retry.go
	formatWithRetries                 = 3
	formatWithOperatorRetries         = 6
	formatWithReissues                = 7 // an operator can request a replaceable step again
	formatWithForbiddenRequestsInKeys = 8 // a key's record notes a request that the policy denied at once

	// replacement.go
	formatWithReplacements = 6
	formatWithReturns      = 8 // a producer can return to a stopped payload

	// attention.go
	formatWithAttention        = 6 // ended work needs attention until it is dismissed
	formatWithNotDoneRecords   = 5 // collection keeps a record of a step that is not done
	formatWithUndecidedDenials = 7 // an effect that a later policy has ended needs attention

	// collection.go
	formatWithRetainedFlags    = 2 // a collected effect keeps `accepted` and `audit_incomplete`
	formatWithRetainedDisputes = 4 // `retained` postpones a job's collection, and a collected effect keeps its dispute

	// restore.go
	formatWithGaps          = 2 // a restore records the history that is missing
	formatWithReadsAfterGap = 4 // a gap does not block a read without a business key
	formatWithGapEffects    = 9 // a request with a listed key becomes unknown, and a list can clear an older step

	// restore_feed.go
	formatWithNewFeedNumbers = 9 // a gap gives all events new numbers in the feed
)

// The fold records where a log was upgraded to one of these formats, for several rules each.
const (
	format4 = 4
	format5 = 5
	format6 = 6
	format7 = 7
)
