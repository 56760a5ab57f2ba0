package aggregate

// This file names the rules that differ between log formats.

// Each constant is the first log format that has a rule. A ledger in an earlier format must not write
// what its readers do not know, and must fold its log as it always has. So no value may ever change.
//
// They are grouped by chapter. Package audit keeps its own numbers, or a wrong one would pass `verify`.
const (
	// core.go
	formatWithClockOffsets = 5 // a confirmation of the clock is an event, with its offset

	// request.go
	formatWithSubjects           = 2 // the context names on whose behalf the effect is requested
	formatWithUserIDs            = 2 // a user has an identity as well as a name, and the context records it
	formatWithTraceparent        = 2
	formatWithRequiredGuarantees = 2 // a request or a policy can require guarantees of an operation
	formatWithKeysFromSteps      = 2 // the idempotency key derives from the run and the step, and so survives a restore
	formatWithPolicyErrors       = 2 // a refusal records the policies that could not be evaluated
	formatWithTracestate         = 3
	formatWithPreparedPosition   = 3 // the record has the position of `prepared`, and what its result will need
	formatWithDenyingPolicies    = 3 // a refusal names the policies that caused it
	formatWithTokens             = 4 // the context names the caller's bearer token
	formatWithRequestedExpiry    = 6 // `prepared` has the expiry that the producer asked for
	formatWithReliedOnMarks      = 6 // a claim marks the effects that it relies on
	formatWithSentByNode         = 7 // the guarantee `sent_by_node`

	// repeat.go
	formatWithRepeatsFromNewProcess = 5 // the repeat of a submit may have another session or process

	// admission.go
	formatWithBoundSecrets      = 2 // the permit has a fingerprint of the send's secrets
	formatWithAdmissionRefusals = 2 // a refused admission is an event, and is not recomputed by the fold
	formatWithBoundQuerySecrets = 4
	formatWithShortfalls        = 5 // a refused admission names the unit and the missing amount
	formatWithLastingPermits    = 5 // a new ledger has no default permit TTL

	// sending.go
	formatWithRateInState   = 5 // the state has the time of an operation's next send
	formatWithResourceTests = 8 // a claim can be the test of a held resource

	// result.go
	formatWithCleanup        = 2 // evidence reports whether the send's processes have ended
	formatWithSpooled        = 2 // the event `spooled`
	formatWithLateStorage    = 3 // a result that the log stored late counts as spooled
	formatWithResultsInLog   = 3 // evidence has the service's result
	formatWithCustomRuleName = 4 // evidence without the name of one of the contract's rules is marked as custom

	// storage.go
	formatWithReservedSpace = 2 // space is reserved for an effect's later events, which are trimmed to fit

	// configuration.go
	formatWithContractFormats       = 2 // a stored contract has the format in which it was registered
	formatWithLimitChanges          = 2 // the ledger's limits change only by an event of their own
	formatWithStoreKind             = 2 // `ledger-opened` describes the store
	formatWithKeyRotation           = 2
	formatWithStandbys              = 2
	formatWithHiddenOperations      = 2 // a producer is shown only the operations that the policy may allow it
	formatWithEnforcedSchemaFormats = 2 // an input schema's `format` is enforced
	formatWithLargePolicies         = 3
	formatWithConfigRevisions       = 4
	formatWithTrail                 = 7 // a node's stop, shredding and the authors of changes are logged
	formatWithHandovers             = 8 // `ledger-opened` records that the previous leader handed over

	// user.go
	formatWithPasskeys        = 2
	formatWithTokenUsers      = 3 // a user can have bearer tokens
	formatWithEmails          = 4
	formatWithAuditorPasskeys = 4
	formatWithRemovedTokens   = 7 // the state remembers a removed token, so that it differs from an expired one

	// secret.go
	formatWithLastCredentials = 6 // an effect that can wait for a missing secret is bound to its last value

	// task.go
	formatWithRelativeTaskExpiry = 2
	formatWithCheckedRunOutcomes = 2 // a run's outcome must not contradict the log
	formatWithAmendments         = 3
	formatWithCancellingOutcome  = 3 // the outcome `cancelled` also cancels the run
	formatWithExpirySetAt        = 5 // a task records when its expiry was set

	// budget.go
	formatWithTaskLimits      = 3
	formatWithBacklogReserve  = 3 // one producer's backlog leaves space for the others
	formatWithExactSums       = 4 // a sum stays exact beyond the maximum amount, so that a correction can undo it
	formatWithUsageAtLastSend = 4 // a cost counts in the window of its last send, not of its admission
	formatWithReleasableUsage = 4 // an effect records its usage, so that a lower cost can release it
	formatWithSharedUsage     = 4 // limits that count the same usage share a counter, which outlives their removal
	formatWithStartOverHints  = 5 // the logged refusal for a soft limit says how to ask for an approval
	formatWithLimitApprovers  = 4 // a soft limit can name its approvers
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

	// approval.go
	formatWithRevokedApprovals = 2 // an approval ends with its approver
	formatWithQuorums          = 3 // several approvers, from groups
	formatWithLifts            = 3 // an approval can lift a control
	formatWithHeldToolErrors   = 6 // a guarded tool's error counts toward limits only in the window of its claim

	// pause.go
	formatWithPauses           = 3
	formatWithProgress         = 6 // the state records when an operation last moved or was resumed
	formatWithHoldResources    = 6 // a hold records the resources that have failed
	formatWithHoldCredential   = 6 // a hold records the fingerprint of the last failed send's secrets
	formatWithVersionHolds     = 7 // each version has its own hold, with the status that caused it
	formatWithProbeSchedules   = 8 // untried resources have their own probes, and throttling is told from failure
	formatWithQueueDuringPause = 8 // the pause of a task or an operation lets a queued `keep_trying` request be decided

	// unsent.go
	formatWithStepEnding        = 4 // a cancellation ends a step that could be retried
	formatWithExpiredRevocation = 5 // an expired step can be revoked
	formatWithTimelessStepEnds  = 7 // the end of a step leaves its attempt's `updated_at` unchanged
	formatWithEndCauses         = 5 // the end of an accepted effect records its cause
	formatWithStepRevocation    = 7 // a revocation closes the whole step, whichever attempt it names
	formatWithSurvivingDenials  = 8 // a step with a business key survives the policy's denial

	// call.go
	formatWithCalls       = 6
	formatWithCallProcess = 7 // the claim of a call names the producer's process
	formatWithCallEndings = 7 // a call reports how it ended, also late, so that finding nothing can count

	// unknown.go
	formatWithUnansweredQueries   = 2 // a query without an answer does not count toward the limit
	formatWithAttemptEvidence     = 2 // an inconclusive attempt keeps its evidence
	formatWithCompletions         = 2 // the final result of an accepted job is an event
	formatWithAttemptEndsWithUser = 3 // an attempt ends when its operator expires
	formatWithOperatorValues      = 4 // an operator's settlement can state a cost and a reference
	formatWithReleasedJobCosts    = 4 // a completion can lower a job's cost
	formatWithJobReferences       = 4 // after a retry or a resubmission, a result with another reference does not complete a job
	formatWithUnansweredPolls     = 7 // the first poll without an answer is logged, and the next one with an answer
	formatWithExpectedJobFailures = 7 // a job's failure by an `expected` rule needs no attention

	// evidence.go
	formatWithComparedValues           = 4 // later evidence is compared in its cost and reference too, and an operator closes a contradiction
	formatWithCorrections              = 4 // a signed correction of a cost
	formatWithUnappliedEvidence        = 4 // evidence that cannot be applied is logged as a warning
	formatWithLateJobs                 = 5 // a late job keeps a collected step in doubt
	formatWithDoubtFromEarlierAttempts = 6 // unapplied evidence about an earlier attempt puts its step in doubt

	// retry.go
	formatWithRetries                 = 3
	formatWithOperatorRetries         = 6
	formatWithLedgerRetryLimit        = 7 // the ledger leaves a step's last attempts to people
	formatWithGrowingRetryDelays      = 7 // the delay grows with the effect's lifetime, and also after a Retry-After
	formatWithReissues                = 7 // an operator can request a replaceable step again
	formatWithForbiddenRequestsInKeys = 8 // a key's record notes a request that the policy denied at once

	// replacement.go
	formatWithReplacements = 6
	formatWithStops        = 7 // a correction that cannot be applied stops the old request
	formatWithReturns      = 8 // a producer can return to a stopped payload

	// attention.go
	formatWithAttention        = 6 // ended work needs attention until it is dismissed
	formatWithNotDoneRecords   = 5 // collection keeps a record of a step that is not done
	formatWithUndecidedDenials = 7 // an effect that a later policy has ended needs attention

	// collection.go
	formatWithRetainedFlags    = 2 // a collected effect keeps `accepted` and `audit_incomplete`
	formatWithArchives         = 3
	formatWithRetainedDisputes = 4 // `retained` postpones a job's collection, and a collected effect keeps its dispute

	// restore.go
	formatWithGaps               = 2 // a restore records the history that is missing
	formatWithAmendmentsAfterGap = 3 // an effect that a gap makes unknown reserves nothing if only an amendment could make it fit
	formatWithReadsAfterGap      = 4 // a gap does not block a read without a business key
	formatWithForgottenMarks     = 4
	formatWithAlreadySent        = 5
)

// The fold records where a log was upgraded to one of these formats, for several rules each.
const (
	format4 = 4
	format5 = 5
	format6 = 6
	format7 = 7
)
