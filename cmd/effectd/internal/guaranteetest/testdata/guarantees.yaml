# The guarantees, the code that implements them, and the tests that fail if they are violated.
# docs/verification.md explains the method, and ../doc.go how to add a guarantee.
#
#   guarantee  the promise, whose first words identify it in mutants.yaml
#   code       Go files, or directories with a final slash, from the root of the repository
#   tests      each as DIRECTORY.NAME, followed by (system) or (soak) unless it is in the default tier

- section: At-most-once sending
  guarantees:
    - guarantee: >-
        An admitted effect is claimed once, in the log, before anything is sent. Only the winner of the claim sends it
      code: [aggregate/sending.go, dispatcher/claim.go, dispatcher/dispatch.go]
      tests:
        - embedded/internal/clustertest.TestOnlyOneConcurrentClaimSucceeds
        - embedded/internal/clustertest.TestAllNodesDispatchAndServeReads
        - dispatcher.TestClaimIsLoggedAndAnchoredBeforeSend
        - aggregate.TestEveryCommandInEveryState
        - dispatcher.TestNoSendIfAnotherNodeWinsClaim
        - dispatcher.TestEarlyDeliveryWaitsForLedger
        - embedded/internal/effecttest.TestDeletedConsumerCausesNoDuplicateSends

    - guarantee: No effect reaches the service twice, no matter which process crashes or when
      code: [aggregate/unsent_sweep.go, embedded/sender.go]
      tests:
        - embedded/internal/recoverytest.TestInvariantsHoldAtEveryCrashPoint
        - embedded/internal/recoverytest.TestInvariantsHoldAfterCrashDuringRecovery (system)
        - embedded/internal/recoverytest.TestInvariantsHoldUnderRandomCrashes
        - embedded/internal/recoverytest.TestRepeatedKillsUnderLoad (system)

    - guarantee: One send is one request on the wire, with no retry, redirect or delayed buffer
      code: [dispatcher/httpcall/, dispatcher/natscall/, dispatcher/execcall/, dispatcher/filewrite/, dispatcher/socket/]
      tests:
        - dispatcher/httpcall.TestCloseWithoutResponseIsNotRetried
        - dispatcher/httpcall.TestUnsentRequestDiesWithTheProcess
        - dispatcher/httpcall.TestEarlyAnswerLeavesNothingToSend
        - dispatcher/natscall.TestUnsentRequestDiesWithTheProcess
        - dispatcher/execcall.TestUnsentRequestDiesWithTheProgram
        - cmd/effectd/internal/guard/remote.TestUnsentCallDiesWithTheProcess
        - cmd/effectd/internal/servicetest.TestPaymentsOverALossyPathAreMadeOnce (system)
        - dispatcher/natscall.TestNoBytesArriveAfterDeadline
        - dispatcher/execcall.TestProgramIsNotStartedAfterDeadline
        - dispatcher/filewrite.TestOneConcurrentCreateSucceeds

    - guarantee: An MCP tool is called at most once, and only while its pinned schema is unchanged
      code: [dispatcher/mcpcall/, dispatcher/mcp.go]
      tests:
        - dispatcher/mcpcall.TestDocumentedOutcomes
        - cmd/effectd/internal/servicetest.TestOfficialMCPServers (system)
        - dispatcher.TestToolMustMatchItsPinnedSchema

    - guarantee: >-
        The claim's deadline is checked just before the send, so a process that was paused past it before that check
        sends nothing
      code: [dispatcher/claim.go, dispatcher/httpcall/do.go]
      tests:
        - embedded/internal/clustertest.TestProcessSuspendedPastClaimExpiryDoesNotSend (system)
        - dispatcher/httpcall.TestNothingIsSentIfDeadlinePassesAfterDial
        - dispatcher.TestDeadlineStartsBeforeClaim

    - guarantee: A copy of a data directory does not run concurrently with the original node
      code: [embedded/internal/leadership/probe.go, embedded/internal/leadership/heartbeat.go]
      tests:
        - embedded/internal/clustertest.TestCopiedNodeIsRefused
        - embedded/internal/clustertest.TestLaterIncarnationInLogStopsWrites
        - embedded/internal/leadership.TestStartingNodeFindsLeader

    - guarantee: A claim that was abandoned, or whose reply arrived too late, never leads to a send
      code: [dispatcher/nonce.go, aggregate/ledger/peer/remote.go]
      tests:
        - embedded/internal/clustertest.TestAbandonedClaimIsNotSent (system)
        - embedded/internal/clustertest.TestRetriedClaimIsGrantedOnce

    - guarantee: Once an incarnation of a node has ended, it cannot write to the log or claim effects
      code: [aggregate/sending.go, events/eventlog/append.go]
      tests:
        - aggregate/ledger.TestSupersededWriterRefusesCommands
        - embedded/internal/clustertest.TestStandbyTakesOverWhenLeaderStops (system)
        - aggregate.TestEveryCommandInEveryState

    - guarantee: >-
        A repeated request refers to the same step, however it is submitted, for as long as the log exists. Only a retry
        or a replacement adds an effect to the step
      code: [aggregate/request.go]
      tests:
        - embedded/internal/effecttest.TestConcurrentSubmitsCreateOneEffect
        - embedded/internal/recoverytest.TestQueuedRequestsSurviveKills (system)
        - embedded/internal/effecttest.TestFullLedgerCollectsRecords (system)
        - aggregate.TestEveryCommandInEveryState
        - embedded/internal/effecttest.TestInvalidQueuedRequestDoesNotBlockQueue

    - guarantee: Nothing is sent before the log has acknowledged the claim
      code: [dispatcher/claim.go, dispatcher/dispatch.go]
      tests:
        - dispatcher.TestNoSendBeforeClaimIsAcknowledged
        - dispatcher.TestLostAcknowledgmentSendsNothing

    - guarantee: A connection is reused only with `keep_alive`, and only after a clean exchange
      code: [dispatcher/httpcall/client.go]
      tests:
        - dispatcher/httpcall.TestConnectionIsReusedOnlyWhenSafe
        - dispatcher/httpcall.TestTLSSessionsAreNotSharedBetweenClients

    - guarantee: A former leader never writes to the log, under any combination of crashes, pauses and partitions
      code: [embedded/internal/leadership/]
      tests:
        - embedded/internal/leadership.TestFormerLeaderDoesNotWrite
        - embedded/internal/leadership.TestRequestsGetRepliesDuringFailovers
        - embedded/internal/leadership.TestOverlappingFaultsLoseNoCommands

    - guarantee: A tool that guard must ask about is never allowed
      code: [cmd/effectd/internal/guard/]
      tests: [cmd/effectd/internal/guard.TestAskOverridesOtherChoices]

    - guarantee: A guarded write is sent only with its claim, and while it is still wanted
      code: [cmd/effectd/internal/guard/]
      tests:
        - cmd/effectd/internal/guard.TestAmbiguousInputIsRefused
        - cmd/effectd/internal/guard.TestUnsentWritesAreGivenUp
        - cmd/effectd/internal/guard.TestEachInputRequestAllowsOneContinuation
        - cmd/effectd/internal/e2e.TestGuardPerformsEachStepOnce
        - aggregate.TestPolicyPermitsNoRepeatOfAnOpenGuardedCall
        - aggregate.TestRepeatedCallIsRecognizedUnderAnyDigest

    - guarantee: No HTTP error but a 403 for a missing scope proves that a guarded write was not performed
      code: [cmd/effectd/internal/guard/remote/http.go]
      tests:
        - cmd/effectd/internal/guard/remote.TestNoCallIsSentTwice
        - cmd/effectd/internal/guard/remote.TestOnlyA403ForAScopeProvesThatNothingHappened

    - guarantee: A guard that lacks `XDG_STATE_HOME` keeps the ledger that has its steps
      code: [cmd/effectd/internal/workstation/ledger.go]
      tests:
        - cmd/effectd/internal/e2e.TestGuardWithoutVariablesKeepsItsSteps (system)
        - cmd/effectd/internal/e2e.TestGuardWithoutVariablesFindsLedgerAndDesktop (system)

    - guarantee: A guard confirms no clock that could let an unknown call be repeated
      code: [cmd/effectd/internal/guard/local/sleep.go]
      tests: [cmd/effectd/internal/e2e.TestGuardConfirmsOnlyAHarmlessSleep (system)]

    - guarantee: A guarded write whose result was lost is not repeated without a person
      code: [cmd/effectd/internal/guard/delivery.go]
      tests:
        - cmd/effectd/internal/guard.TestLostResultIsNotRepeatedUnasked
        - cmd/effectd/internal/guard.TestResultAfterTheClientsExitIsLost
        - cmd/effectd/internal/guard.TestUnreadResultIsLost
        - cmd/effectd/internal/e2e.TestGuardAsksBeforeItRepeatsALostResult (system)
        - cmd/effectd/internal/clienttest.TestGuardInRealClients (soak)

- section: Durability and proven outcomes
  guarantees:
    - guarantee: >-
        With several nodes, every request gets a reply within five seconds, whatever happens to one node, unless the
        network loses it. Accepted effects are sent once the log accepts entries
      code: [embedded/internal/roster/, aggregate/ledger/ledger.go]
      tests:
        - embedded/internal/clustertest.TestRollingRestarts (soak)
        - embedded/internal/leadership.TestRequestsGetRepliesDuringFailovers
        - embedded/internal/roster.TestOtherNodeRepliesForStalledLeader
        - aggregate/ledger.TestStaleClaimIsNotAppended

    - guarantee: Every acknowledged write is in the log after any crash
      code: [events/eventlog/append.go, embedded/natsserver/server.go]
      tests:
        - embedded/internal/recoverytest.TestRepeatedKillsUnderLoad (system)
        - events/eventlog.TestAckedEntriesSurviveServerKill
        - embedded/internal/clustertest.TestClusterIsLinearizable (system)

    - guarantee: >-
        An unacknowledged append is looked up in the log. Callers receive its result, or are told that the result is
        unknown
      code: [events/eventlog/append.go, aggregate/ledger/writer.go]
      tests:
        - events/eventlog.TestAppendWithLostAckIsUnknown
        - aggregate/ledger.TestAppendErrorsMapToErrorCodes
        - embedded/internal/recoverytest.TestResultIsRecordedOnce
        - events/eventlog.TestAppendSucceedsWhenAckIsLostInDisconnect

    - guarantee: >-
        Replies to commands, and to reads that specify a position, are consistent with a single order of events, even
        while servers and nodes fail
      code: [aggregate/ledger/writer.go, embedded/internal/leadership/leader.go]
      tests:
        - embedded/internal/clustertest.TestClusterIsLinearizable (system)
        - embedded/internal/clustertest.TestTwoWritersSendEachEffectOnce
        - embedded/internal/effecttest.TestSweepWithStaleSnapshotPreservesOutcome

    - guarantee: An outcome is recorded only if a response proves it. Everything else is `unknown`
      code: [aggregate/operation/classify.go, dispatcher/httpcall/doc.go]
      tests:
        - embedded/internal/effecttest.TestInconclusiveResponseLeavesEffectUnknown
        - embedded/internal/effecttest.TestLostResponseLeavesEffectUnknown
        - embedded/internal/effecttest.TestSlowResponseIsAccepted
        - embedded/internal/effecttest.TestDuplicateKeyRejectionIsInconclusive
        - embedded/internal/effecttest.TestRejectedResubmissionIsInconclusiveByDefault

    - guarantee: >-
        An effect whose response is lost is settled as `no_effect` only if the owner has declared the operation
        `read_only`
      code: [aggregate/request_binding.go, aggregate/audit/readonly.go]
      tests:
        - aggregate/audit.TestLostReadsSettleAsNoEffect
        - aggregate/audit.TestAuditDetectsForgedReadOnlyEffects
        - aggregate.TestEveryCommandInEveryState

    - guarantee: >-
        An imported operation file declares no guarantees, and text from the server or document cannot change the file's
        structure
      code: [cmd/effectd/internal/importer/]
      tests:
        - cmd/effectd/internal/importer.TestToolTextCannotChangeFileStructure
        - cmd/effectd/internal/importer.TestDocumentTextCannotChangeFileStructure

    - guarantee: No success is recorded without the evidence that its contract requires, whoever reports it
      code: [aggregate/unknown_operator.go, aggregate/operation/requirement.go]
      tests:
        - aggregate.TestSuccessRequiresMandatoryEvidence
        - aggregate/operation.TestSuccessRequiresAuditAndCleanupValues
        - embedded/internal/effecttest.TestSuccessRequiresCleanup

    - guarantee: The ready-made contracts classify responses as documented, and survive faults at every boundary
      code: [cmd/effectd/internal/node/contracts.go]
      tests:
        - cmd/effectd/internal/e2e.TestContractsClassifyDocumentedResponses
        - cmd/effectd/internal/e2e.TestContractsSurviveChaos (system)

    - guarantee: A contract permanently keeps the meaning that it had when it was registered
      code: [aggregate/operation/contract.go]
      tests:
        - aggregate.TestContractKeepsItsRegistrationFormat
        - aggregate/operation.TestStringFormatsAreValidated

    - guarantee: >-
        A result that the log cannot accept waits on disk, in space reserved before the claim, and is recorded later. A
        late result settles the effect and is marked as late
      code: [dispatcher/spool/, dispatcher/report.go]
      tests:
        - embedded/internal/recoverytest.TestResponsesSurviveFullDisk (system)
        - embedded/internal/recoverytest.TestSpooledResultIsReplayedAfterRestart
        - embedded/internal/recoverytest.TestLogOutageDuringSend (system)
        - embedded/internal/clustertest.TestSuspendedProcessReportsLateResult (system)
        - dispatcher/spool.TestCrashAtEveryOperation

    - guarantee: >-
        While it performs an effect, an executor can check whether it is still authorized. The check reveals nothing to
        other callers
      code: [aggregate/sending.go]
      tests: [embedded/internal/effecttest.TestExecutorChecksAuthority]

    - guarantee: >-
        A program's response counts only after the program and all its child processes have ended. Its report alone does
        not complete a job
      code: [dispatcher/execcall/, aggregate/operation/rule.go]
      tests:
        - dispatcher/execcall.TestDetachedProcessesAreKilled
        - embedded/internal/effecttest.TestProgramChildrenAreKilled
        - aggregate/operation.TestExecSuccessMeansAcceptedByDefault

    - guarantee: >-
        If a result could not be recorded immediately, its effect is flagged permanently, regardless of how it is
        settled. A run cannot succeed with such an effect, or if its effects failed. A run cannot be rejected if its
        effects happened
      code: [aggregate/result.go, aggregate/task_run.go]
      tests:
        - aggregate.TestDataDrivenScenarios
        - aggregate/audit.TestAuditDetectsContradictedRunOutcome
        - embedded/internal/recoverytest.TestSpooledResultIsReplayedAfterRestart

    - guarantee: >-
        Evidence that differs in outcome, reference or cost is recorded and never changes the outcome. The effect is not
        collected until an operator has closed the alarm
      code: [aggregate/evidence.go, aggregate/unknown_job.go]
      tests:
        - aggregate.TestEvidenceThatDiffersIsAContradiction
        - aggregate.TestCostOfAJobIsComparedWithAnEarlierCorrection
        - aggregate.TestCompletionKeepsTheAlarmAndCostOfAnotherPayment
        - aggregate.TestSecondReferenceIsFoundAfterSettlementWithoutOne
        - aggregate.TestOpenContradictionIsNotCollected

    - guarantee: >-
        Evidence for a known key that cannot be applied raises a warning, and an accepted job is kept while its task
        lives
      code: [aggregate/evidence_step.go, aggregate/collection.go]
      tests:
        - aggregate.TestUnappliedEvidenceWarnsOnce
        - aggregate.TestAcceptedJobIsRetainedWhileItsTaskLives

    - guarantee: >-
        A cost falls only through a completion, a return or an operator's signature, and a delayed correction cannot undo
        a later one
      code: [aggregate/unknown_job.go, aggregate/evidence_correct.go]
      tests:
        - aggregate.TestCompletionSettlesItsStatedCost
        - aggregate.TestOperatorStatesTheCost
        - aggregate.TestWrongCorrectionIsRefused
        - aggregate.TestCorrectedJobIsSettledOnlyAtAStatedCost

    - guarantee: >-
        `verify` finds an outcome, reference or cost that its evidence cannot give
      code: [aggregate/audit/evidence.go]
      tests: [aggregate/audit.TestAuditDetectsResultThatItsRuleCannotGive]

    - guarantee: Go's `Once` runs its function only with a grant
      code: [events/client/once.go]
      tests:
        - events/client.TestOnceSharedCases
        - cmd/effectd/internal/e2e.TestOnceSurvivesKills (system)

    - guarantee: >-
        `effectd once` trusts no exit code after a signal, and frees no key while it detects a running child
      code: [cmd/effectd/internal/once/once.go]
      tests:
        - cmd/effectd/internal/once.TestExitCodeProvesNothingAfterSignal
        - cmd/effectd/internal/once.TestRunningChildKeepsTheKey

    - guarantee: Go's `Once` frees a key only if nothing was done, even by a nested call
      code: [events/client/once_perform.go]
      tests:
        - events/client.TestOnceNestedCalls
        - events/client.TestOnceNeedsProofThatNothingWasDone

    - guarantee: Go's `Once` trusts a failure to connect only if it observed that try, and no send
      code: [events/client/sendwatch.go, events/client/sendwatch_goroutines.go]
      tests:
        - events/client.TestOnceSharedSendCases
        - events/client.TestRefusalAfterServiceActsAndDiesProvesNothing
        - events/client.TestOnceFreesKeyOnlyForTimeoutWhileConnecting
        - events/client.TestOnceFreesKeyForFailureBeforeTheRequest
        - events/client.TestOnceSeesConnectionOpenedWithoutItsContext

    - guarantee: In Go, no lost response of gRPC or SMTP counts as nothing done
      code: [events/client/once_codes.go, events/client/once_proof.go, events/client/serve.go]
      tests:
        - events/client.TestOnceSharedCodeCases
        - events/client.TestLostResponsesOfGRPCAndSMTPProveNothing

    - guarantee: In Go, a code frees a key only if the service has sent it
      code: [events/client/once_codes.go]
      tests:
        - events/client.TestCodeCountsOnlyFromTheService
        - events/client.TestCodeThatGRPCMakesUpProvesNothing

    - guarantee: In Go, a returned response that is not 2xx is no success
      code: [events/client/once_response.go]
      tests:
        - events/client.TestReturnedResponseMustBeASuccess
        - events/client.TestJobThatReturnsAResponse

    - guarantee: Python's `once` never reports that an interrupted function did nothing
      code: [events/client/python/src/effectd/_once/]
      tests:
        - cmd/effectd/internal/e2e.TestPythonClient (system)
        - cmd/effectd/internal/e2e.TestPythonOnceInApplications (soak)

- section: Reconciliation
  guarantees:
    - guarantee: >-
        Logged attempts run one at a time, with authorization and a deadline. An interrupted attempt proves nothing
      code: [aggregate/unknown.go, reconciler/reconciler.go]
      tests:
        - embedded/internal/effecttest.TestReconcileAttemptsEndOnDeadlineOrRestart (system)
        - reconciler.TestCanceledAttemptIsRecorded
        - embedded/internal/effecttest.TestCannotSettleOwnEffect
        - aggregate.TestOperatorCannotActOnOwnEffect

    - guarantee: >-
        "Not found" is proof only if the contract declares it conclusive, the send has provably ended, and the settling
        window has passed since then
      code: [aggregate/unknown_absence.go]
      tests:
        - embedded/internal/effecttest.TestInconclusiveNotFoundNeverSettles
        - embedded/internal/effecttest.TestNotFoundSettlesAfterWindow
        - embedded/internal/clustertest.TestProcessSuspendedPastClaimExpiryDoesNotSend (system)
        - aggregate.TestNotFoundIsInconclusiveUntilProgramExits
        - aggregate.TestNotFoundIsJudgedAtTheStartOfTheQuery

    - guarantee: >-
        An absence frees a step only under the same conditions, and leads to at most five retries while the key lasts
      code: [aggregate/unknown_absence.go, aggregate/retry_keeptrying.go, aggregate/operation/norecord.go, reconciler/doubt.go]
      tests:
        - reconciler.TestCachedAnswerProvesNoAbsence
        - reconciler.TestFailureCountsAtOnceOnlyIfItIdentifiesARecord
        - reconciler.TestEachRuleWaitsForItsProof
        - reconciler.TestLedgerMakesFiveAttemptsAfterAbsences
        - reconciler.TestAbsenceLeadsToARetryOnlyWhileTheKeyIsRetained
        - reconciler.TestRecordOfAnEarlierAttemptIsAnAbsence
        - reconciler.TestEarlierAttemptsRecordHidesNoOther
        - reconciler.TestRecordFromBeforeAGapHidesNoLostAttempt

    - guarantee: >-
        An unknown effect is resubmitted only at an operator's request, and only while the service is certain to
        remember its key for a minute past the deadline
      code: [aggregate/unknown.go]
      tests:
        - aggregate.TestResubmitRequiresKeyRetention
        - embedded/internal/effecttest.TestUnsafeResubmitIsRefused
        - embedded/internal/effecttest.TestKillDuringResubmissionIsInconclusive (system)

    - guarantee: >-
        A resubmission needs everything that a claim needs, and is refused once another effect has been approved in its
        place, or history is missing
      code: [aggregate/sending.go]
      tests:
        - aggregate.TestResubmissionNeedsItsApprovers
        - aggregate.TestReplacedEffectIsNotResubmitted
        - aggregate.TestContradictedStepIsNotResubmitted
        - aggregate.TestEffectBeforeGapIsNotResubmitted

    - guarantee: >-
        An operator cannot record that an effect failed or did not happen, or release its business key, while its
        resubmission is running
      code: [aggregate/unknown_resubmit.go]
      tests:
        - aggregate.TestOnlySuccessIsSettledDuringResubmission
        - aggregate.TestKeyIsNotReleasedDuringResubmission

    - guarantee: A business key cannot be released while an accepted job has no result
      code: [aggregate/evidence.go]
      tests:
        - aggregate/audit.TestJobAfterOperatorsSettlementKeepsTheKey
        - aggregate/audit.TestLateJobsUnderRandomEvidence
        - aggregate.TestReferenceOfCorroboratedJob

    - guarantee: Queries and polls stay within the operation's `rate`, and a job's routine polls are not logged
      code: [dispatcher/internal/scheduler/turn.go, reconciler/poll.go]
      tests:
        - dispatcher.TestQueriesShareTheRateWithSends
        - reconciler.TestOnlyFirstAndLastPollAreLogged
        - reconciler.TestConclusivePollIsLogged

    # docs/reference/operation-outcomes.md, "When a rule cannot read the response", has the limits.
    - guarantee: >-
        A large, cut, compressed or padded response has the outcome of the intact one, or is `unknown`, if the damage
        can be detected
      code: [aggregate/operation/responsevars.go]
      tests: [dispatcher.TestDamagedResponseNeverChangesTheOutcome]

    - guarantee: The ledger queries automatically only if the contract allows it, and only a few times
      code: [aggregate/unknown.go, reconciler/auto.go]
      tests:
        - aggregate.TestAutoAttemptsAreOptInAndSurviveRestart
        - aggregate.TestAutoAttemptsBackOff
        - embedded/internal/effecttest.TestUnknownEffectIsReconciledAutomatically

    - guarantee: >-
        A webhook is evidence only with a valid signature, and never proves `no_effect`. Repeated and reordered webhooks
        record nothing false
      code: [aggregate/unknown_job.go, embedded/internal/webhook/delivery.go]
      tests:
        - embedded/internal/effecttest.TestWebhookSettlesUnknownEffect
        - embedded/internal/effecttest.TestWebhookArrivesBeforeResponse (system)
        - aggregate.TestWebhookWithUndeclaredOutcomeIsRejected

    - guarantee: An operator's statement that nothing happened requires a signature
      code: [aggregate/unknown_operator.go]
      tests:
        - embedded/internal/effecttest.TestOperatorCanSettleUnknownEffect
        - embedded/internal/effecttest.TestSettlementRequiresValidSignature

- section: Retries
  guarantees:
    - guarantee: >-
        Only an attempt that provably did not happen can be retried, so at most one attempt of a step takes effect
      code: [aggregate/retry.go]
      tests:
        - aggregate.TestOutcomeDeterminesRetryability
        - aggregate.TestAtMostOneAttemptTakesEffect

    - guarantee: Every retry sends the same request under the same key
      code: [aggregate/retry.go]
      tests:
        - aggregate.TestRetrySendsTheSameRequest
        - aggregate.TestReferencesAreFixedAtPrepare
        - cmd/effectd/internal/e2e.TestSubmitRetry
        - embedded/internal/effecttest.TestRetriesReuseFirstIdempotencyKey
        - embedded/internal/recoverytest.TestRetriesKeepIdempotencyKeyAfterRestore (system)

    - guarantee: One request creates at most one attempt
      code: [aggregate/retry.go, events/client/retry.go]
      tests:
        - aggregate/ledger.TestOneRequestCreatesOneAttempt
        - events/client.TestDoRetriesWithBackoff

    - guarantee: All copies of a request with `retry_of` create at most one attempt
      code: [aggregate/retry.go]
      tests:
        - aggregate.TestCopiesOfRetryOfCreateOneAttempt
        - cmd/effectd/internal/e2e.TestQueuedRetry

    - guarantee: A wait follows the node's own attempts, but never a replacement
      code: [projector/wait.go, aggregate/retry.go]
      tests:
        - projector.TestWaitFollowsLedgerRetries
        - cmd/effectd/internal/e2e.TestProducerKnowsOnlyFirstAttempt
        - cmd/effectd/internal/e2e.TestPlainNATSProducerDropsNoPayment (soak)

    - guarantee: A queued request that reuses a step for another action is reported as denied beside the step's effect
      code: [embedded/internal/queue/newest.go, events/client/stepcall.go]
      tests:
        - embedded/internal/effecttest.TestGetReportsDeniedRequestBesideEffect (system)
        - events/client.TestEarlierEffectIsNotTheResultOfAQueuedRequest

    - guarantee: An agent that is killed after a payment does not pay again if its step names are stable
      code: [events/client/python/recipes/]
      tests:
        - cmd/effectd/internal/e2e.TestPythonRecipesPayOnceAfterCrash (system)
        - aggregate.TestOutcomeDeterminesRetryability

    - guarantee: If the outcome of any attempt is contradicted, no further attempts are allowed
      code: [aggregate/retry.go]
      tests: [aggregate.TestContradictionEndsTheStep]

    - guarantee: >-
        An unanswered approval can be retried with a new approval, unless it was requested before the upgrade to log
        format 5
      code: [aggregate/retry.go]
      tests:
        - aggregate.TestUnansweredApprovalIsRetryableSinceFormat5
        - cmd/effectd/internal/e2e.TestUpgradeKeepsAdviceOfEndedSteps

    - guarantee: A revocation reserves its business key until it is released, and a request that meets the key needs attention
      code: [aggregate/businesskey_reservation.go, aggregate/businesskey_rivals.go, aggregate/audit/reservedkey.go]
      tests:
        - aggregate.TestRevocationReservesTheKeyUntilItIsReleased
        - aggregate.TestRevocationLeavesTheKeyToAnotherStep
        - aggregate.TestRevocationInFormat8ReservesNothing
        - aggregate/audit.TestAuditDetectsForgedReservations
        - aggregate/audit.TestAuditDetectsForgedReservationsOfCollectedSteps
        - aggregate/internal/explorer.TestEveryPlainHistoryOfAPaymentByHand
        - cmd/effectd/internal/e2e.TestRevokeReservesTheBusinessKey

    - guarantee: A closed version takes no new step or changed payload, unless it was queued before the closing
      code: [aggregate/configuration_versions.go, aggregate/audit/versions.go]
      tests:
        - aggregate.TestNewestVersionDecidesWhichAreOpen
        - aggregate.TestClosedVersionTakesNoOtherRequestOfAStep
        - aggregate.TestRequestQueuedBeforeTheClosingIsAccepted
        - aggregate/audit.TestAuditDetectsWorkUnderAClosedVersion

    - guarantee: A new business key needs `since` if an earlier effect may have happened
      code: [aggregate/configuration_versions.go, aggregate/audit/versions.go]
      tests:
        - aggregate.TestNewKeyIsRefusedAfterPossibleActions
        - aggregate.TestNewKeyIsRefusedAfterAGap
        - aggregate.TestNewKeyIsRefusedWhileARevocationHoldsTheOldOne
        - aggregate/audit.TestAuditDetectsANewKeyWithoutSince

    - guarantee: No attempt is made with a cost or a request that the arithmetic of log format 1 gets wrong
      code: [aggregate/request_arithmetic.go, aggregate/operation/format1.go, dispatcher/render.go]
      tests:
        - aggregate.TestMiscalculatedRequestIsRefusedOrWaits
        - aggregate.TestMiscalculatedStepIsNotRetried
        - dispatcher.TestMiscalculatedEffectIsNeitherSentNorResubmitted
        - aggregate/operation.TestFormat1MiscalculatesCostsAndRequests

    - guarantee: A revoked step is not retried, and a retry through an older version cannot avoid a business key
      code: [aggregate/unsent.go, aggregate/businesskey.go]
      tests:
        - aggregate.TestRevokingRetryableAttemptEndsTheStep
        - aggregate.TestNewestKeyGovernsEveryVersion

    - guarantee: >-
        A step that ends without its action, and without anybody's decision, is listed as not done, also after its
        effect is collected. If it expired or was not retried, it is reported until it is retried or revoked, or for
        seven days
      code:
        - aggregate/attention_notdone.go
        - aggregate/collection.go
        - projector/notdoneindex.go
        - projector/dropped.go
        - projector/countcache.go
      tests:
        - aggregate.TestWhichStepsAreNotDone
        - aggregate.TestEveryDroppedStepCanBeRevoked
        - projector.TestNotDoneIndexMatchesState
        - projector.TestDroppedStepsFollowVisibility
        - cmd/effectd/internal/e2e.TestDroppedStepsAreReportedUntilRevoked

    - guarantee: >-
        A step that may have happened, or whose business key another effect has taken, is never listed as not done
      code: [aggregate/attention_notdone.go]
      tests:
        - aggregate.TestWhichStepsAreNotDone
        - aggregate.TestOnlyTheLatestAttemptIsNotDone

    - guarantee: The ledger's own retry has the same request, key, expiry and secrets, and waits for its delay
      code: [aggregate/retry_keeptrying.go, aggregate/retry_operator.go]
      tests: [aggregate.TestLedgerRetriesWithTheSameRequest]

    - guarantee: The ledger never retries past an approval, a denial, a budget, a gap or a revocation
      code: [aggregate/retry_keeptrying.go, aggregate/unsent.go]
      tests: [aggregate.TestLedgerDoesNotRetryPastAControl]

    - guarantee: >-
        An operator retries only what the producer could, once for all copies of the command, and cannot approve that
        attempt
      code: [aggregate/retry_operator.go]
      tests: [aggregate.TestOperatorRetriesOnlyWhatTheProducerCould]

    - guarantee: An operator's retry never outlives the expiry that the producer set
      code: [aggregate/retry_operator.go]
      tests: [aggregate.TestOperatorNeverExtendsTheProducersExpiry]

    - guarantee: >-
        A retry of a backlog leaves a step that its producer has tried to correct, or has requested again in another run
      code: [aggregate/ledger/correction/guard.go, projector/repeatedwork.go]
      tests: [cmd/effectd/internal/e2e.TestRetryLeavesWorkThatItsProducerHasTakenUp]

    - guarantee: >-
        Work that a later policy ends, or that has lost only its permit or the step that it duplicated, needs attention
      code: [aggregate/attention_notdone.go]
      tests:
        - aggregate.TestWorkThatALaterPolicyEndsNeedsAttention
        - aggregate.TestDuplicateNeedsAttentionOnceItsOriginalMovesOn

    - guarantee: >-
        Work that is not done, underway or decided needs attention until it is dismissed, also after it is collected
      code: [aggregate/attention.go, aggregate/collection.go]
      tests:
        - aggregate.TestEndedWorkNeedsAttentionUntilItIsDismissed
        - aggregate.TestReturnNeedsAttentionAfterTheLatestAttemptIsCollected
        - aggregate/internal/explorer.TestEveryShortHistory (system)
        - embedded/internal/worldsim.TestTheBooksMatchTheWorld

    - guarantee: >-
        `verify` finds a retry by the ledger or an operator, or a dismissal, that was not authorized
      code: [aggregate/audit/keeptrying.go, aggregate/audit/operatorretry.go, aggregate/audit/dismiss.go]
      tests:
        - aggregate/audit.TestAuditDetectsForgedRetriesByAnOperator
        - aggregate/audit.TestAuditDetectsForgedRetriesByTheLedger
        - aggregate/audit.TestAuditDetectsForgedDismissals

    - guarantee: >-
        `verify` finds an attempt that the rules do not allow
      code: [aggregate/audit/retry.go]
      tests: [aggregate/audit.TestAuditDetectsForgedRetries]

    - guarantee: After an attempt ends in a retryable state, the command line suggests `--retry` and never a new step
      code: [cmd/effectd/internal/cli/hints_effect.go]
      tests:
        - cmd/effectd/internal/cli.TestHintDependsOnAttemptOutcome
        - cmd/effectd/internal/e2e.TestSubmitRetry

    - guarantee: A hint names the same run, step and task as the request, whatever characters they contain
      code: [cmd/effectd/internal/cli/hints_effect.go, events/base/hint/quote.go]
      tests:
        - cmd/effectd/internal/e2e.TestRetryHintNamesSameStep
        - cmd/effectd/internal/e2e.TestHintsKeepUsersValues
        - aggregate/words.TestShellWordSurvivesShell

- section: Replacements
  guarantees:
    - guarantee: Only a step's latest attempt is replaced, and only if it is unsent, did not happen or was undone
      code: [aggregate/replacement.go]
      tests:
        - aggregate.TestOnlyAnAttemptThatDoesNotStandIsReplaced
        - aggregate/internal/explorer.TestEveryShortHistory (system)

    - guarantee: A repeated `settle --step` or `correct --step` does not reach a later attempt
      code: [cmd/effectd/internal/effects/effectref_evidence.go]
      tests: [cmd/effectd/internal/e2e.TestOldEvidenceDoesNotReachTheReplacement]

    - guarantee: >-
        `match` settles nothing from a row that is unlike the rows that agree
      code: [cmd/effectd/internal/match/likeness.go]
      tests:
        - cmd/effectd/internal/match.TestRowMustBeLikeThoseThatAgree
        - cmd/effectd/internal/match.TestRealLayouts

    - guarantee: >-
        `match` settles nothing from a status that is unusual among the rows that agree
      code: [cmd/effectd/internal/match/likeness.go]
      tests: [cmd/effectd/internal/match.TestRowAmongMixedRowsThatAgree]

    - guarantee: >-
        `match` lets no pending or incoming row agree with a charge
      code: [cmd/effectd/internal/match/doubts.go]
      tests: [cmd/effectd/internal/match.TestDoubtfulRowDoesNotAgree]

    - guarantee: A row with the amount and a part of the key is not listed as missing
      code: [cmd/effectd/internal/match/parts.go]
      tests: [cmd/effectd/internal/match.TestRowWithPartOfTheKeyIsNotListedAsMissing]

    - guarantee: A row that `--where` leaves out is not listed as missing
      code: [cmd/effectd/internal/match/output.go]
      tests: [cmd/effectd/internal/match.TestExcludedRowIsNotListedAsMissing]

    - guarantee: A changed row with an invalid value stops its step
      code: [cmd/effectd/internal/batch/faults.go]
      tests: [cmd/effectd/internal/e2e.TestMistypedRowStopsItsStepOrSaysThatItHasNot]

    - guarantee: >-
        `submit --from --replace` names the steps that the file lacks
      code: [cmd/effectd/internal/batch/missing.go]
      tests: [cmd/effectd/internal/e2e.TestRenamedRowIsNamedBeforeItIsAdded]

    - guarantee: A row that has gone back to earlier values gets the way back
      code: [cmd/effectd/internal/batch/verdict.go]
      tests: [cmd/effectd/internal/batch.TestReplacePaysOnlyRowsThatNobodyPaidOrStopped]

    - guarantee: >-
        `--revert` continues no step that was withdrawn or dismissed
      code: [cmd/effectd/internal/batch/revert.go]
      tests: [cmd/effectd/internal/batch.TestRevertContinuesOnlyRowsThatNobodyGaveUp]

    - guarantee: >-
        `--revert` leaves a step that has changed since it was listed
      code: [cmd/effectd/internal/batch/revert.go]
      tests: [cmd/effectd/internal/batch.TestRevertSkipsRowsThatChangedAfterTheList]

    - guarantee: >-
        `--replace` refuses a missing step whose business key an unfinished step has
      code: [cmd/effectd/internal/batch/holder.go]
      tests: [cmd/effectd/internal/e2e.TestCorrectionWithAWrongStepNameIsRefused]

    - guarantee: A dry run computes each row's business key
      code: [cmd/effectd/internal/batch/faults.go]
      tests: [cmd/effectd/internal/e2e.TestDryRunFindsTheRowsThatTheLedgerRefuses]

    - guarantee: >-
        `--replace` finishes a row that the policy has denied
      code: [cmd/effectd/internal/batch/replace.go]
      tests: [cmd/effectd/internal/e2e.TestRowThatAMistakenPolicyDeniedIsFinished]

    - guarantee: A waiting `submit` does not report the success of the request that has replaced its own
      code: [cmd/effectd/internal/batch/submit.go]
      tests:
        - cmd/effectd/internal/batch.TestReplacedRowIsNotReportedAsDone
        - cmd/effectd/internal/e2e.TestWaitingSubmitFailsWhenItsAttemptIsReplaced

    - guarantee: A refused replacement withdraws nothing, although a correction stops the request
      code: [aggregate/replacement.go]
      tests:
        - aggregate.TestRefusedReplacementWithdrawsNothing
        - aggregate/internal/explorer.TestEveryShortHistory (system)

    - guarantee: A replacement gets a new idempotency key exactly if the service may remember a result for the old one
      code: [aggregate/replacement.go]
      tests:
        - aggregate.TestOnlyAnAttemptThatDoesNotStandIsReplaced
        - aggregate/internal/explorer.TestEveryShortHistory (system)

    - guarantee: A repeated request with a superseded payload is refused, and changes nothing
      code: [aggregate/repeat.go, aggregate/replacement.go]
      tests: [aggregate.TestSupersededPayloadChangesNothing]

    - guarantee: Evidence that a replaced attempt happened puts its step in doubt, and stops the unsent attempt
      code: [aggregate/retry.go]
      tests:
        - aggregate.TestEvidenceForAReplacedAttemptStopsTheStep
        - aggregate/internal/explorer.TestEveryShortHistory (system)

    - guarantee: A result that may be a replaced attempt's does not settle a later attempt
      code: [aggregate/evidence_step.go]
      tests:
        - aggregate.TestLateFailureOfAReplacedAttemptSettlesNothing
        - aggregate.TestQueryWithoutTheKeyMayFindTheReplacedAttempt
        - aggregate.TestEvidenceBelongsToTheAttemptWithItsKey

    - guarantee: A step counts as already sent if the owner has recorded any idempotency key that it can have
      code: [aggregate/request_binding.go]
      tests: [aggregate.TestEveryKeyOfAStepIsRecognizedAsAlreadySent]

    - guarantee: An attempt on which a claimed effect relies is not replaced without an operator, unless that effect is a notice
      code: [aggregate/replacement.go, aggregate/request_reference.go, aggregate/audit/reissue.go]
      tests:
        - aggregate.TestReplacementMeetsReferences
        - aggregate.TestSentRefundLeavesAReturnedStepToAnOperator
        - aggregate/audit.TestAuditDetectsIgnoredReliance

    - guarantee: An attempt that ended before log format 6 is replaced only if it has a business key
      code: [aggregate/replacement.go]
      tests: [aggregate.TestAttemptFromBeforeFormat6NeedsABusinessKey]

- section: Returns
  guarantees:
    - guarantee: A return frees a key and a budget only if it is about the step's only action, and keeps less than its charge
      code: [aggregate/evidence_return.go, aggregate/audit/return.go]
      tests:
        - aggregate.TestReturnFreesOnlyIfItIsClear
        - aggregate.TestFeeIsBelowTheChargeInItsLargestUnit
        - aggregate.TestQueryThatDoesNotNameTheEffectProvesNoReturn
        - aggregate.TestReusedReferenceDoesNotUndoTheReplacement
        - aggregate.TestQueryDoesNotSettleWithAnUndoneAction
        - aggregate/audit.TestAuditDetectsUnclearReturns
        - aggregate/internal/explorer.TestEveryShortHistoryOfAReturn (system)

    - guarantee: A returned step costs its fee, in whatever order the reports arrive, and the ledger never pays it again by itself
      code: [aggregate/evidence_return.go, aggregate/evidence.go]
      tests:
        - aggregate.TestOrderOfEvidenceDoesNotChangeAReturn
        - aggregate.TestLateSuccessAtAnotherCostLeavesTheReturn
        - aggregate.TestLateReturnKeepsTheOperatorsFee
        - aggregate.TestReturnedStepIsPaidAgainOnlyByItsProducer
        - aggregate/audit.TestAuditDetectsAlteredReturns
        - aggregate/internal/explorer.TestEveryPlainHistoryOfAReturn

    - guarantee: A second payment after a return is charged, and stops the replacement
      code: [aggregate/evidence.go]
      tests: [aggregate.TestReturnFreesOnlyIfItIsClear, aggregate.TestSecondPaymentAfterAReturnStopsTheReplacement]

    - guarantee: After an unclear return, only an operator settles an unknown effect, and no evidence is dropped
      code: [aggregate/evidence_return.go, aggregate/result.go, aggregate/audit/deferred.go]
      tests: [aggregate.TestOnlyAnOperatorSettlesAfterAnUnclearReturn, aggregate/audit.TestAuditDetectsForgedDeferrals]

    - guarantee: An operator's release keeps no more than a fee
      code: [aggregate/evidence_correct.go, aggregate/audit/correct.go]
      tests: [aggregate.TestOperatorRecordsAReturn, aggregate/audit.TestAuditDetectsForgedReturnsByAnOperator]

    - guarantee: A success that can be returned is not collected for 90 days
      code: [aggregate/collection.go, aggregate/audit/collect.go]
      tests: [aggregate.TestSuccessThatCanBeReturnedIsKeptFor90Days, aggregate/audit.TestAuditDetectsAlteredReturns]

- section: The step as a unit
  guarantees:
    - guarantee: A correction can name any attempt since the producer's latest replacement, and is not applied otherwise
      code: [aggregate/replacement.go]
      tests: [aggregate.TestCorrectionActsOnTheLatestAttempt]

    - guarantee: A correction that finds its step in flight stops the old request, and is decided after the result
      code: [aggregate/replacement.go, aggregate/ledger/supersede.go]
      tests:
        - aggregate.TestCorrectionStopsAnAttemptInFlight
        - embedded/internal/effecttest.TestCorrectionIsDecidedAfterTheResultInFlight

    - guarantee: >-
        A stopped request is never retried, resubmitted, reissued or replaced with its own payload, except by a
        deliberate return
      code: [aggregate/replacement.go, aggregate/retry_reissue.go]
      tests:
        - aggregate.TestCorrectionStopsAnAttemptInFlight
        - aggregate.TestUnknownAttemptIsNotResubmittedAfterACorrection
        - cmd/effectd/internal/servicetest.TestQuarterWithCorrections (soak)
        - cmd/effectd/internal/servicetest.TestRaceOnStepsDuringFailover (soak)

    - guarantee: A correction that comes too late needs attention, with both amounts
      code: [aggregate/attention.go, projector/notdoneindex.go]
      tests:
        - aggregate.TestLateCorrectionNeedsAttention
        - projector.TestLateCorrectionIsListedAfterTheSendSucceeds

    - guarantee: A direct correction stops the old request, whatever rule refuses it
      code: [aggregate/replacement.go, aggregate/request.go, aggregate/ledger/submit.go]
      tests:
        - aggregate.TestFaultyCorrectionStopsTheOldRequest
        - aggregate/internal/explorer.TestEveryPlainHistory
        - aggregate/internal/explorer.TestEveryPlainHistoryOfAStep
        - embedded/internal/effecttest.TestMalformedDirectCorrectionStopsTheOldRequest

    - guarantee: A step that the policy has denied continues only with a business key, and only if it is still wanted
      code: [aggregate/unsent.go, aggregate/retry_reissue.go]
      tests:
        - aggregate.TestStepWithABusinessKeySurvivesThePolicy
        - aggregate.TestDeniedStepIsReissuedOnlyIfItIsStillWanted

    - guarantee: A queued correction that is denied stops the old request, even if it is malformed
      code: [aggregate/replacement.go, aggregate/ledger/intake/worker.go]
      tests:
        - aggregate.TestFaultyCorrectionStopsTheOldRequest
        - embedded/internal/effecttest.TestMalformedQueuedCorrectionStopsTheOldRequest

    - guarantee: >-
        A correction that a pause, a policy, a gap, an ended task or another step blocks stops a request that could
        still be sent
      code: [aggregate/replacement.go]
      tests:
        - aggregate.TestBlockedCorrectionStopsWhatAnOperatorCouldSend
        - aggregate.TestBlockedCorrectionStopsWhatTheProducerCouldRetry
        - aggregate.TestCorrectionStopsARequestWhoseOperationIsRetired
        - aggregate.TestCorrectionDoesNotReviveADeadEnd

    - guarantee: A correction that names a replaced request stops the step, unless it is a copy of an applied one
      code: [aggregate/replacement.go, aggregate/repeat.go]
      tests:
        - aggregate.TestCorrectionWithAnEarlierIDStopsTheStep
        - aggregate.TestOnlyTheSameReplacesMakesACopy
        - embedded/internal/effecttest.TestSecondQueuedCorrectionWithTheFirstID

    - guarantee: A return to the stopped payload takes the correction back
      code: [aggregate/replacement.go]
      tests:
        - aggregate.TestWaitingReturnWins
        - aggregate.TestReturnWithdrawsALateCorrection
        - aggregate.TestCorrectionAfterAWaitingReturnStopsBoth

    - guarantee: A withdrawal cancels the corrections that wait
      code: [aggregate/replacement.go]
      tests:
        - aggregate.TestWithdrawalCancelsAWaitingCorrection
        - aggregate.TestWithdrawalOvertakesTheQueue

    - guarantee: Of several corrections that wait, only the last is applied
      code: [aggregate/replacement.go, aggregate/ledger/intake/stops.go]
      tests:
        - aggregate.TestLastOfSeveralWaitingCorrectionsWins
        - aggregate/ledger/intake.TestCorrectionsOfOneStepAreReadBeforeTheFirstIsDecided

    - guarantee: A new leader reads the queued corrections before it sends
      code: [aggregate/ledger/correction/gate.go, aggregate/ledger/correction/reader.go, aggregate/ledger/intake/allstops.go]
      tests:
        - embedded/internal/recoverytest.TestCorrectionInQueueThatIsOffHoldsOnlyItsProducer
        - embedded/internal/effecttest.TestStartReadsQueuedCorrectionsFirst
        - embedded/internal/clustertest.TestSuccessorReadsQueuedCorrectionsFirst

    - guarantee: A pause holds a correction, and a resume first reads those in the queue
      code: [aggregate/replacement.go, aggregate/ledger/intake/stops.go, aggregate/ledger/correction/guard.go]
      tests:
        - aggregate.TestPauseHoldsACorrection
        - embedded/internal/effecttest.TestResumeFirstReadsTheQueuedCorrections

    - guarantee: An operator reissues only a step that did not happen, and that nobody has decided against
      code: [aggregate/retry_reissue.go]
      tests:
        - aggregate.TestOperatorReissuesOnlyWorkThatIsStillWanted
        - aggregate.TestRequestThatThePolicyDeniesIsDecided
        - aggregate/internal/explorer.TestEveryPlainHistoryOfAStep

    - guarantee: An operator does not send a request whose business key a later step has requested
      code: [aggregate/retry_reissue.go]
      tests: [aggregate.TestOperatorDoesNotSendWhatALaterStepHasRequested]

    - guarantee: A reissue takes a newer version only with the same resource, business key and maximum cost
      code: [aggregate/retry_reissue.go]
      tests:
        - aggregate.TestReissueTakesOnlyAVersionWithTheSameMeaning
        - embedded/internal/effecttest.TestReissueMovesAProtectedPayloadToTheNewestVersion

    - guarantee: >-
        A step from before a gap is reissued only if the owner has allowed its operation, and its keys were not sent
      code: [aggregate/retry_reissue.go]
      tests: [aggregate.TestStepFromBeforeAGapNeedsItsOperationAllowed]

    - guarantee: A dead end from before log format 7 is continued only if it has a business key
      code: [aggregate/retry_reissue.go, aggregate/businesskey_release.go]
      tests: [aggregate.TestDeadEndWithoutABusinessKeyOutlastsTheUpgrade]

    - guarantee: An operator's retry leaves a step that has changed since it was shown
      code: [aggregate/retry_operator.go]
      tests: [aggregate.TestRetryIgnoresOnlyTheLedgersOwnChanges]

    - guarantee: Revoking any attempt closes its step permanently
      code: [aggregate/unsent.go]
      tests:
        - aggregate.TestRevocationOfAnyAttemptClosesTheStep
        - aggregate.TestCollectedStepIsRevoked

    - guarantee: The ledger sends no attempt of its own under a removed token
      code: [aggregate/retry_keeptrying.go, aggregate/sending.go]
      tests:
        - aggregate.TestLedgerMakesNoAttemptUnderARemovedToken
        - aggregate.TestExpiredTokenDoesNotStopTheLedgersAttemptsInFormat8

    - guarantee: The ledger's own attempts back off, and leave ten for people
      code: [aggregate/retry_keeptrying.go]
      tests: [aggregate.TestShortDelayFromTheServiceDoesNotUseUpTheAttempts]

    - guarantee: A verdict offers no remedy that its step's state refuses
      code: [aggregate/advice_remedies.go]
      tests: [aggregate.TestExpiredPreparationHasOnlyRemediesThatWork]

- section: Calls
  guarantees:
    - guarantee: The node never sends a call, and its run has no other effects
      code: [aggregate/call.go]
      tests: [aggregate.TestNodeDoesNotSendACall]

    - guarantee: A call is granted to one secret, which wins no other attempt
      code: [aggregate/call.go, aggregate/sending.go]
      tests:
        - aggregate.TestOnlyOneSecretIsGrantedACall
        - aggregate.TestSecretWinsOneAttempt
        - aggregate/internal/explorer.TestEveryShortHistoryOfCalls

    - guarantee: A call is granted only after its admission is verified and delivered, and its claim is in the anchor
      code: [dispatcher/caller.go]
      tests:
        - dispatcher.TestCallIsGrantedOnlyWithAnAnchoredClaim
        - dispatcher.TestFusedCallWaitsForTheConsumer
        - dispatcher.TestCallWithADamagedAdmissionIsNotGranted
        - embedded/internal/recoverytest.TestInvariantsHoldAtEveryCrashPoint

    - guarantee: A claim shares its admission's entry only for a first attempt that the node is ready to grant
      code: [aggregate/ledger/fusedclaim.go, aggregate/ledger/writer.go, dispatcher/caller.go, dispatcher/watermark.go]
      tests:
        - aggregate/ledger.TestClaimIsFusedOnlyIfNothingIsInItsWay
        - dispatcher.TestFusedCallWaitsForTheConsumer
        - dispatcher.TestCallsStayUnclaimedWhileClaimsAreHeld
        - dispatcher.TestStopGrantsAFusedCall
        - cmd/effectd/internal/e2e.TestRelease10TakesOverAFusedCall (system)

    - guarantee: Only a call's own producer admits it
      code: [aggregate/request.go]
      tests: [aggregate.TestProducersShareKeysButNotPermits]

    - guarantee: Only the claim's holder reports a call's result, also after a restart
      code: [aggregate/call_finish.go, aggregate/unsent_sweep.go]
      tests:
        - aggregate.TestOnlyOneSecretIsGrantedACall
        - embedded/internal/worldsim.TestTheBooksMatchTheWorld

    - guarantee: The service's evidence frees no key whose function may be running or may have succeeded
      code: [aggregate/call_finish.go]
      tests:
        - aggregate.TestNoQueryFreesACallThatMayBeRunning
        - aggregate.TestServiceEndsOnlyACallThatHasEndedAndHasItsOwnKey
        - aggregate/internal/explorer.TestEveryShortHistoryOfCalls

    - guarantee: A producer's finding settles a call only as a success
      code: [aggregate/call_finish.go]
      tests: [aggregate.TestFindingSettlesOnlyAnUnknownCallAsASuccess]

    - guarantee: Finding nothing frees a key only a settling window after the call's complete end
      code: [aggregate/call_finish.go]
      tests:
        - aggregate.TestFindingNothingNeedsEveryCondition
        - aggregate/internal/explorer.TestEveryShortHistoryOfCalls
        - aggregate/audit.TestAuditDetectsAnUnfoundedSearch

    - guarantee: A function that sends signs of life keeps its key, also under a new leader
      code: [aggregate/ledger/liveness.go, aggregate/ledger/caller.go]
      tests:
        - aggregate/ledger.TestLivingFunctionKeepsItsKey
        - aggregate/ledger.TestNewLeaderListensBeforeItFreesAKey
        - aggregate/ledger.TestResumedFunctionBlocksTheNextAttempt

    - guarantee: A collected call runs again only if it did nothing, and nobody stopped it
      code: [aggregate/call.go]
      tests: [aggregate.TestCollectedCallKeepsItsKey]

- section: Duplicates
  guarantees:
    - guarantee: >-
        While an effect holds a business key, no other effect is admitted with it, unless an approver's signed statement
        names every effect that holds the key
      code: [aggregate/businesskey.go, aggregate/approval_lifts.go]
      tests:
        - aggregate.TestDuplicateNeedsEveryHolderNamed
        - aggregate.TestKeyNamesWhoMayLiftIt
        - aggregate.TestBusinessKeyAllowsOnlyOneEffect
        - aggregate.TestCombinedControlsHoldUnderRandomCommands
        - aggregate.TestDuplicateApprovalIdentifiesOriginal
        - embedded/internal/effecttest.TestOnlyOneConcurrentDuplicateIsAdmitted

    - guarantee: A rival is judged as of the time of the request, so waiting never makes a duplicate acceptable
      code: [aggregate/businesskey_rivals.go]
      tests:
        - aggregate.TestWaitingNeverAllowsAResubmission
        - aggregate.TestReplacingAWaitingDuplicateDoesNotOutwaitTheKey
        - aggregate/internal/explorer.TestEveryShortHistory (system)

    - guarantee: A rival is found under the key of every version, also when late evidence gives it a key
      code: [aggregate/businesskey_rivals.go, aggregate/businesskey_versions.go]
      tests:
        - aggregate.TestLateEvidenceStopsARequestWithANewKey
        - aggregate.TestFormerKeyStopsOnlyTheSameWork
        - aggregate/internal/explorer.TestEveryShortHistory (system)

    - guarantee: >-
        A key is released only as its contract declares. The key survives collection and eviction, and an effect whose
        outcome is contradicted holds it again
      code: [aggregate/businesskey.go, aggregate/retry.go]
      tests:
        - aggregate.TestOutcomeDeterminesBusinessKeyRelease
        - aggregate.TestKeySurvivesCollectionAndEviction
        - aggregate.TestContradictionEndsUnclaimedDuplicates
        - aggregate.TestMissingHistoryRestrictsBusinessKeys

    - guarantee: >-
        A key is computed only from exposed fields, and a duplicate reveals the original effect only to callers who are
        allowed to see it
      code: [aggregate/operation/unique.go]
      tests:
        - aggregate/operation.TestInvalidBusinessKeyDeclarationIsRejected
        - cmd/effectd/internal/e2e.TestBusinessKeyOfProtectedPayloadSurvivesRebuild
        - aggregate.TestDuplicateRevealsOriginalOnlyToAuthorizedCallers

    - guarantee: >-
        A returned payment has the advice `new_step` only until another effect takes its key, and never across a gap
      code: [aggregate/businesskey_release.go, aggregate/businesskey_rivals.go]
      tests:
        - aggregate.TestAdviceAfterReleasedKey
        - aggregate.TestReturnedDuplicateIsNotRepaid

    - guarantee: >-
        A step is neither retried nor replaced on the ledger's advice after another step has paid, even if that key has
        lapsed, or across a gap
      code: [aggregate/businesskey_rivals.go, aggregate/advice.go]
      tests:
        - aggregate.TestOvertakenStepIsNotRequestedAgain
        - aggregate.TestEffectThatWaitedWhileAnotherPaidStaysADuplicate
        - aggregate.TestGapPutsDeclinedStepInDoubt

    - guarantee: A report of a return takes a released key back only if it proves a cost
      code: [aggregate/evidence.go]
      tests: [aggregate.TestFreeFailureAgreesWithReleasedKey]

    - guarantee: >-
        Two equal requests do not wait for approval together unless duplicates are allowed, and an approver sees an
        earlier denial under the key
      code: [aggregate/businesskey_rivals.go]
      tests:
        - aggregate.TestTwinOfWaitingEffectIsRefused
        - aggregate.TestApproverSeesEarlierDenialOfTheKey

    - guarantee: >-
        `verify` finds a duplicate that was forced into the log
      code: [aggregate/audit/businesskey.go]
      tests:
        - aggregate/audit.TestAuditDetectsUnauthorizedDuplicates
        - aggregate/audit.TestAuditRecomputesTwins

- section: Calling real services
  guarantees:
    - guarantee: An OAuth token is fetched before the claim, and a 401 causes no second send
      code: [dispatcher/internal/auth/]
      tests:
        - dispatcher.TestOAuthTokenIsCachedAndScrubbed
        - cmd/effectd/internal/servicetest.TestOAuthTokenReuseAndRevocation (system)

    - guarantee: During a rotation, an effect is sent and reconciled with the secret that was bound to its permit
      code: [aggregate/operation/rotation.go]
      tests:
        - dispatcher.TestSecretRotationUsesValueBoundToPermit
        - reconciler.TestAttemptUsesOriginalSecretDuringRotation
        - embedded/internal/effecttest.TestPaymentsAreSentOnceDuringSecretRotation

    - guarantee: >-
        A permit binds a credential identity or a role instead of a renewed token, and binds every other secret's value
      code: [aggregate/operation/renewal.go]
      tests:
        - aggregate/operation.TestFingerprintOmitsOnlyRenewedSecrets
        - cmd/effectd/internal/servicetest.TestRenewedTokenKeepsReconciliationWorking (system)
        - cmd/effectd/internal/servicetest.TestWebIdentityAtMinIO (system)

    - guarantee: A deleted or stalled consumer loses no entry
      code: [events/eventlog/tail.go, events/eventlog/stall.go]
      tests:
        - events/eventlog.TestFollowReplacesItsConsumer
        - embedded/internal/effecttest.TestDeletedConsumerCausesNoDuplicateSends
        - embedded/internal/effecttest.TestSharedConsumerIsRetired

    - guarantee: A standby claims an effect only after it has connected to the service
      code: [dispatcher/standby.go]
      tests:
        - dispatcher.TestStandbyClaimsNothingWithoutItsService
        - embedded/internal/clustertest.TestStandbyWithoutServiceFailsNothing (system)

    - guarantee: A node does not take back a stream's leader that an operator has moved
      code: [embedded/internal/placement/placement.go]
      tests: [embedded/internal/placement.TestLeaderIsMovedOnlyForAReason]

    - guarantee: An operation's `rate` limits the sends of all nodes together
      code: [dispatcher/internal/scheduler/rate.go, dispatcher/pacing.go]
      tests:
        - dispatcher.TestSendsReachButDoNotExceedRateLimit
        - dispatcher.TestSuspendedProcessKeepsTheRate
        - dispatcher/internal/scheduler.TestUnsentEffectFreesOnlyTheLatestTurn
        - dispatcher.TestOnlyLeaderSendsPacedEffects
        - cmd/effectd/internal/servicetest.TestNginxRateLimit (soak)
        - embedded/internal/effecttest.TestPaymentsRespectServiceRateLimit (soak)

    - guarantee: >-
        With `on_unreachable: wait`, effects stay `admitted` during an outage
      code: [dispatcher/pacing.go]
      tests:
        - dispatcher.TestWaitForUnreachableService
        - embedded/internal/effecttest.TestPaymentsWaitForServiceToRecover

    - guarantee: >-
        A claim never overtakes the previous result of its send slot, so a crash leaves at most `concurrency` effects of
        an operation unknown
      code: [dispatcher/internal/scheduler/handover.go, aggregate/sending.go]
      tests:
        - dispatcher.TestClaimCannotOvertakeTheResultOfItsSlot
        - dispatcher.TestOnlyTheLeadersSuccessPassesItsSlotOn

    - guarantee: >-
        After `hold_after` failed sends in a row, only one effect at a time is sent, until the service works or an
        operator resumes
      code: [aggregate/pause_hold.go, dispatcher/internal/scheduler/hold.go]
      tests:
        - aggregate.TestHoldGrantsOnlyProbes
        - aggregate.TestEarlierSendsDoNotChangeHold
        - dispatcher.TestHeldOperationSendsOnlyProbes
        - dispatcher.TestOutageCostsFewUnknownEffects
        - embedded/internal/clustertest.TestHoldOnTwoNodes (system)
        - cmd/effectd/internal/servicetest.TestNginxOutageCostsFewPayments (system)

    - guarantee: >-
        A failing version does not hold a newer one, and neither that one's success, a resume nor the upgrade releases
        its backlog
      code: [aggregate/pause_hold.go, aggregate/audit/hold.go, dispatcher/internal/scheduler/service.go]
      tests:
        - aggregate.TestEachVersionHasItsOwnHold
        - aggregate.TestResumeOnlyProbesOlderVersion
        - aggregate.TestUpgradeKeepsBacklogHeld
        - aggregate/audit.TestAuditDetectsReleasedOlderVersion
        - dispatcher.TestFailingVersionDoesNotDelayNewerOne

    - guarantee: The ledger's retry waits for its delay without holding other effects
      code: [dispatcher/internal/scheduler/lane.go]
      tests: [dispatcher.TestDelayedAttemptWaitsApart]

    - guarantee: A task's waiting effects leave in the order of their admission, and tasks take turns
      code: [dispatcher/internal/scheduler/choice.go, dispatcher/internal/scheduler/fairqueue.go]
      tests:
        - dispatcher.TestBacklogKeepsItsOrderThroughRestart
        - dispatcher/internal/scheduler.TestTasksTakeTurns

    - guarantee: Keeping waiting effects on disk changes no decision, and no producer's order
      code: [aggregate/waiting.go, aggregate/waiting_rows.go, dispatcher/internal/scheduler/ranges.go]
      tests:
        - aggregate.TestEvictingTheBacklogChangesNothing
        - aggregate.TestNewLimitCountsEvictedBacklog
        - dispatcher/internal/scheduler.TestRangesKeepTheOrder
        - aggregate/ledger.TestSweeperEndsEvictedEffects

    - guarantee: A waiting effect that cannot be read is not sent, ended or forgotten
      code: [aggregate/storage_snapshot.go, dispatcher/tickets.go]
      tests:
        - aggregate.TestUnreadableBacklogNeverChangesADecision
        - dispatcher.TestUnreadableBacklogIsSentOnceItCanBeRead
        - projector.TestDamagedBacklogFailsTheStore

    - guarantee: A failing resource does not hold the effects of others
      code:
        - dispatcher/internal/scheduler/aside.go
        - dispatcher/internal/scheduler/standing.go
        - dispatcher/internal/scheduler/scheduler.go
        - aggregate/pause_hold.go
      tests:
        - dispatcher.TestFailedResourceGoesBehind
        - dispatcher.TestFailedTestsDelayNoOtherResource
        - dispatcher.TestSimultaneousTestsDelayNoOtherResource
        - dispatcher.TestRetryAfterDelaysOnlyItsResource
        - aggregate.TestResourceCountsOnceTowardHold

    - guarantee: A failing resource gets only tests until it answers or an operator resumes, and is reported
      code: [dispatcher/internal/scheduler/health.go, aggregate/waiting_reports.go]
      tests:
        - dispatcher.TestOthersDoNotEndTheHoldOfAResource
        - dispatcher.TestResumeEndsTheHoldOfAResource
        - embedded/internal/holdreason.TestHeldResourceIsReportedBesideHealthyOnes
        - embedded/internal/clustertest.TestHoldOfResourceOnTwoNodes (system)

    - guarantee: >-
        A failing task gets only tests, and holds no other task. Neither an outage nor the only task begins such a hold
      code: [dispatcher/internal/scheduler/health.go, dispatcher/internal/scheduler/probe.go]
      tests:
        - dispatcher.TestFailingTaskGetsOnlyTests
        - dispatcher.TestTaskIsHeldOnlyForItsOwnFailures
        - dispatcher.TestTaskThatFailsFirstHoldsNobody
        - dispatcher.TestProbeLooksBeyondARunOfBrokenTasks
        - dispatcher.TestOutageCostsTheSameWithAnyNumberOfTasks
        - dispatcher.TestResumeEndsTheHoldOfATask

    - guarantee: >-
        With a task for each customer, those who fail or loop harm no other, also through a restart or a failover. A
        general outage costs no more for it
      code: [dispatcher/internal/scheduler/health.go, dispatcher/restore.go, aggregate/ledger/intake/quota.go]
      tests:
        - embedded/internal/worldsim.TestACrowdOfBystandersIsUnharmed
        - embedded/internal/worldsim.TestAGeneralOutageCostsNoMoreWithTasks
        - cmd/effectd/internal/servicetest.TestATaskForEachCustomerIsolatesTextMessages (system)

    - guarantee: A new leader restores the holds of resources and tasks, at the cost of one test each
      code: [dispatcher/restore.go, dispatcher/internal/scheduler/restore.go]
      tests:
        - dispatcher.TestNewLeaderRestoresHolds
        - dispatcher.TestNewLeaderRestoresNoHoldThatHasEnded
        - embedded/internal/clustertest.TestHoldOfTaskOutlastsFailover (system)

    - guarantee: The end of an outage releases the whole backlog, even if the service throttles
      code: [dispatcher/internal/scheduler/health.go, aggregate/pause_hold.go]
      tests:
        - dispatcher.TestEndOfOutageReleasesHeldResources
        - dispatcher.TestThrottledTestKeepsNoLongDelay

    - guarantee: Each resource keeps the pace of `per_resource`, and all of its effects get their turn
      code:
        - dispatcher/internal/scheduler/standing.go
        - dispatcher/internal/scheduler/ranges.go
        - dispatcher/internal/scheduler/scheduler.go
      tests:
        - dispatcher.TestEachResourceKeepsItsPace
        - dispatcher/internal/scheduler.TestUnsentEffectFreesOnlyTheLatestTurn
        - dispatcher.TestHangingResourceKeepsToItsSlots
        - dispatcher/internal/scheduler.TestNoEffectIsLeftAside

    - guarantee: >-
        `attention` names the task or the run that fails, sets it aside without losing work, and tells throttling from
        failures
      code: [embedded/internal/attention/culprit.go, embedded/internal/attention/throttling.go]
      tests:
        - embedded/internal/attention.TestFailingWorkIsNamedAndSetAside
        - embedded/internal/attention.TestThrottlingOfMostResourcesSuggestsRate
        - cmd/effectd/internal/e2e.TestFailingRunIsSetAsideAsPrinted (system)

    - guarantee: A missing secret holds the effects that wait for their service
      code: [dispatcher/render.go]
      tests: [dispatcher.TestMissingSecretHoldsEffects]

    - guarantee: A permit that is issued while a secret is missing keeps the operation's account
      code: [aggregate/secret.go]
      tests: [dispatcher.TestMissingSecretHoldsEffects]

    - guarantee: >-
        An executor's reply after the deadline settles the effect as late. The wait is bounded, and occupies no slot
      code: [dispatcher/natslate.go, dispatcher/natscall/late.go]
      tests:
        - dispatcher.TestLateReplySettlesEffect
        - dispatcher/natscall.TestListenerGivesUpOldAndExcessWaits

    - guarantee: The check for an executor delivers nothing to one
      code: [dispatcher/natscall/connect.go]
      tests: [dispatcher/natscall.TestConnectFindsExecutorWithoutDelivering]

    - guarantee: A backlog's wait counts from its latest progress
      code: [embedded/internal/holdreason/waits.go]
      tests: [embedded/internal/holdreason.TestWaitCountsFromLatestProgress]

    - guarantee: The forecast of expiries uses the observed pace
      code: [embedded/internal/monitor/forecast.go]
      tests: [embedded/internal/holdreason.TestForecastUsesObservedPace]

    - guarantee: The payload of a step that awaits an operator's retry is kept
      code: [aggregate/ledger/sealed/needed.go]
      tests: [aggregate/ledger/sealed.TestTidyKeepsPayloadThatNeedsAttention]

    - guarantee: The newest version's `rate` and `hold_after` apply to an operation's whole backlog
      code: [aggregate/sending.go]
      tests:
        - dispatcher.TestNewVersionChangesRate
        - dispatcher.TestNewVersionHoldsOlderBacklog

    - guarantee: >-
        A producer's queued requests are decided in order, none is lost in a crash, and a denied one never takes effect
        or blocks another
      code: [aggregate/ledger/sequence.go, aggregate/ledger/intake/worker.go, aggregate/ledger/intake/batch.go]
      tests:
        - aggregate/ledger.TestSequenceEndsAtFirstRequestThatIsNotAccepted
        - aggregate/ledger/intake.TestCrashAtEachPointOfABatch
        - aggregate/ledger/intake.TestBatchesKeepTheOrderInFewRoundTrips
        - embedded/internal/effecttest.TestInvalidQueuedRequestDoesNotBlockQueue

    - guarantee: A queue that has been full, or is off, is reported, also after a restart
      code: [aggregate/ledger/intake/overflow.go, embedded/internal/queue/health.go]
      tests:
        - aggregate/ledger/intake.TestOverflowIsRecordedAtARemoval
        - embedded/internal/recoverytest.TestFullQueueIsReportedAfterARestart
        - embedded/internal/recoverytest.TestQueueThatIsOffNeedsAttention

    - guarantee: A restored request that waits holds only its own producer's later requests
      code: [aggregate/ledger/intake/restored.go]
      tests:
        - aggregate/ledger/intake.TestWaitingRestoredRequestStopsOnlyItsProducer
        - embedded/internal/recoverytest.TestRestoredQueueServesOtherProducers

    - guarantee: The backup of a long queue has exactly its requests, and copies only what has changed
      code: [embedded/internal/queuediff/queuediff.go, embedded/internal/backupstore/queuejournal.go]
      tests:
        - embedded/internal/queuediff.TestBackupReadsEachQueuedRequestOnce
        - embedded/internal/backupstore.TestQueueUpdateWritesOnlyItsChange
        - cmd/effectd/internal/servicetest.TestQueuedBurstSurvivesKill (soak)

    - guarantee: >-
        The repair of a stopped queue keeps every request with its producer, time and order, even across crashes
      code:
        - aggregate/ledger/intake/internal/repair/save.go
        - aggregate/ledger/intake/internal/repair/refill.go
        - aggregate/ledger/intake/internal/repair/direct.go
      tests:
        - aggregate/ledger/intake/internal/repair.TestCrashAfterEachStep (system)
        - aggregate/ledger/intake/internal/repair.TestQueueWithoutQuorumIsKept (soak)
        - embedded/internal/clustertest.TestStoppedQueueIsRepaired (soak)

    - guarantee: One principal's backlog does not block another's effects
      code: [dispatcher/internal/scheduler/fairqueue.go]
      tests:
        - dispatcher.TestSlotsAreSharedFairlyAmongPrincipals
        - embedded/internal/effecttest.TestSlowTenantDoesNotStarveAnother

    - guarantee: >-
        "Not found" is never conclusive while pages remain
      code: [aggregate/operation/paging.go]
      tests: [aggregate/operation.TestRunQueryFollowsPagination]

    - guarantee: An error code that a bundled contract does not list proves nothing
      code: [cmd/effectd/contracts/]
      tests: [cmd/effectd/internal/servicetest.TestUnlistedErrorCodesProveNothing]

    - guarantee: The query in a bundled contract draws a conclusion only from a record of the same effect
      code: [cmd/effectd/contracts/]
      tests: [cmd/effectd/internal/servicetest.TestBundledQueriesIgnoreUnrelatedRecords]

    - guarantee: Storing a response never delays an outcome
      code: [aggregate/ledger/sealed/responses.go]
      tests: [aggregate/ledger/sealed.TestKeepNeverBlocks]

    - guarantee: >-
        `operation probe` reports which of a contract's guarantees the service violates
      code: [cmd/effectd/internal/probe/]
      tests: [cmd/effectd/internal/probe.TestVerdictsMatchServiceBehavior]

    - guarantee: >-
        Nothing that effectd adds makes Caddy, Traefik or nginx repeat a request of a shipped or imported operation,
        unless the service requires the key header
      code: [aggregate/operation/repeat.go]
      tests: [cmd/effectd/internal/servicetest.TestProxiesCauseNoFalseOutcomeOrSecondRun (system)]

    - guarantee: A real server receives each request once, and a lost response becomes `unknown`
      code: [dispatcher/httpcall/]
      tests:
        - cmd/effectd/internal/servicetest.TestStripeContractsAgainstStripeMock (system)
        - cmd/effectd/internal/servicetest.TestS3ContractsAgainstMinIO (system)
        - cmd/effectd/internal/servicetest.TestIssuesAndMergesAgainstGitea (system)
        - cmd/effectd/internal/servicetest.TestNginxMutualTLS (system)
        - cmd/effectd/internal/servicetest.TestEffectsAreSentThroughTinyproxy (system)

- section: Budgets and authority
  guarantees:
    - guarantee: >-
        No task at any level reserves and spends more than its budget, except for recorded overruns and spending during
        a gap in the history
      code: [aggregate/budget.go, aggregate/core_check.go]
      tests:
        - aggregate.TestRulesHoldUnderRandomCommands
        - embedded/internal/effecttest.TestConcurrentEffectsStayWithinBudget
        - embedded/internal/effecttest.TestChildrenShareParentBudget
        - aggregate.TestEveryAncestorsBudgetApplies

    - guarantee: >-
        No admission exceeds a limit over time, unless the limit is soft and a signed approval lists it. Spending during
        a gap in the history is not counted
      code: [aggregate/budget_limit.go, aggregate/budget_counter.go]
      tests:
        - aggregate.TestSoftAndHardLimitsShareTheirUsage
        - aggregate.TestCostCountsInTheWindowOfItsLastSend
        - aggregate.TestSoftLimitNamesWhoMayLiftIt
        - aggregate.TestLimitsHoldUnderRandomCommands
        - aggregate.TestCalendarWindowEndsAtLocalBoundary
        - aggregate.TestSoftLimitRequiresApproval
        - embedded/internal/effecttest.TestLimitUnderConcurrentRequests

    - guarantee: >-
        A report's totals match the amounts in the tasks' budgets, even after collection. A report counts only effects
        that its reader may see
      code: [projector/charge.go, projector/report.go]
      tests:
        - projector.TestReportMatchesLog
        - projector.TestReportEdgeCases
        - projector.TestReportCountsOnlyVisibleEffects

    - guarantee: An unfinished policy check survives a restart or a failover, and does not prevent a start
      code: [embedded/node.go, aggregate/ledger/policycheck.go, embedded/rulesync/syncer.go]
      tests:
        - embedded.TestStartWithTheEarlierPolicyFinishesTheCheck
        - aggregate/ledger.TestStartingWriterFinishesThePolicyCheck
        - embedded/rulesync.TestStandbyLoadsItsPolicyAfterTheLeadersCheck

    - guarantee: An amendment, a new policy and a denial state their consequences, with remedies that work
      code:
        - aggregate/words/amendment.go
        - cmd/effectd/internal/owner/policydenials.go
        - cmd/effectd/internal/effects/deny.go
      tests:
        - cmd/effectd/internal/e2e.TestLimitNamesTheAdmittedWorkAndHowToHoldIt
        - embedded/console.TestAmendmentAndDenialExplainWhatHappensToWaitingWork
        - cmd/effectd/internal/e2e.TestPolicyApplyCountsWhatTheOutgoingRevisionDenied
        - cmd/effectd/internal/e2e.TestDenySaysBeforehandThatItIsPermanent

    - guarantee: An amendment never revives an ended task or effect, and a stale amendment changes nothing
      code: [aggregate/task.go]
      tests:
        - aggregate.TestAmendBudget
        - aggregate.TestAmendExpiry
        - aggregate.TestRemovedHolderLosesAuthority
        - cmd/effectd/internal/e2e.TestAgentContinuesAfterTopUp

    - guarantee: >-
        An unknown effect keeps its reservation, regardless of what expires or is closed. An effect that has ended holds
        no reservation
      code: [aggregate/budget.go]
      tests:
        - embedded/internal/effecttest.TestReservationOutlivesTask
        - embedded/internal/effecttest.TestClosingParentTaskClosesChildren
        - embedded/internal/recoverytest.TestInvariantsHoldAtEveryCrashPoint
        - aggregate.TestRulesHoldUnderRandomCommands

    - guarantee: Of any number of concurrent admissions, one succeeds, and reserves its budget in the same record
      code: [aggregate/admission.go]
      tests:
        - embedded/internal/effecttest.TestOnlyOneConcurrentAdmitSucceeds
        - embedded/internal/clustertest.TestTwoWritersSendEachEffectOnce
        - aggregate.TestEveryCommandInEveryState

    - guarantee: An approval is a signature over one exact effect, and is used once
      code: [aggregate/approval.go, aggregate/policy/signature.go]
      tests:
        - embedded/internal/effecttest.TestForgedApprovalsAreRefused
        - embedded/internal/effecttest.TestConcurrentApprovalsAreRecordedOnce
        - embedded/internal/effecttest.TestLateApprovalReturnsOutcome
        - aggregate/policy.TestForgedStatementFieldsAreRejected
        - embedded/internal/effecttest.TestApprovalAdmitsWaitingEffect

    - guarantee: >-
        A task's required guarantees apply to everything below it, regardless of policies, requests and child tasks. A
        missing one is reported before anything is prepared
      code: [aggregate/request_binding.go]
      tests:
        - aggregate.TestRequiredGuarantees
        - cmd/effectd/internal/e2e.TestRequiredGuaranteesAreEnforcedAndShown

    - guarantee: >-
        In operator mode, and with accounts merged into another configuration, a producer can neither publish as another
        user nor write to the log
      code: [embedded/natsserver/accounts.go, embedded/natsserver/nsc.go]
      tests:
        - cmd/effectd/internal/e2e.TestLedgerRunsOnNATSInOperatorMode (system)
        - cmd/effectd/internal/e2e.TestLedgerRunsWithAccountsMergedIntoExistingServer (system)
        - embedded/natsserver.TestGeneratedConfigBehavesLikeEmbeddedServer

    - guarantee: >-
        On the embedded server, an auditor reaches no consumer of another user or of the node, even while users or
        settings change
      code: [embedded/natsserver/consumergate.go, embedded/natsserver/sharedconsumer.go]
      tests:
        - embedded/natsserver.TestAuditorCannotReachConsumersOfNode
        - embedded/internal/effecttest.TestAuditorTakesNothingWhileUsersAndSettingsChange

    - guarantee: >-
        On the embedded server, an auditor's reply subject reaches no other user, queue or command, and it hears only
        its replies
      code: [embedded/natsserver/auditors.go]
      tests:
        - embedded/natsserver.TestRepliesToAuditorReachNobodyElse
        - embedded/natsserver.TestAuditorHearsNoReplyToAnotherUser
        - embedded/natsserver.TestNamesNextAuditorHearsNoLateReply

    - guarantee: No reply of the API reaches another request, except among the embedded server's log auditors
      code: [embedded/natsserver/services.go, events/wire/endpoint/replysubject.go]
      tests:
        - embedded/natsserver.TestReplySubjectsArriveUnchanged
        - embedded/internal/effecttest.TestNodeRepliesOnlyToCallersInbox
        - embedded/internal/effecttest.TestNamesNextUserHearsNoLateReply
        - cmd/effectd/internal/e2e.TestReloadMovesAPIIntoUsersAccount

    - guarantee: On the embedded server, only the node's requests reach an executor, whatever reply subject a user names
      code: [embedded/natsserver/executors.go]
      tests: [embedded/natsserver.TestOnlyDispatcherReachesExecutors]

    - guarantee: A user who receives a former user's name inherits nothing. A user whose key is rotated loses nothing
      code: [aggregate/user.go, embedded/rulesync/identity.go]
      tests:
        - aggregate.TestReassignedNameInheritsNothing
        - embedded/internal/effecttest.TestReassignedNameInheritsNothingAtStartup (system)
        - cmd/effectd/internal/e2e.TestRecreatedUserInheritsNothing
        - cmd/effectd/internal/e2e.TestUserKeepsIdentityAfterRotation
        - embedded/internal/clustertest.TestKeyRotationSurvivesFailover (system)
        - cmd/effectd/internal/e2e.TestFormat1UsersKeepIdentityAfterUpgrade

    - guarantee: Single sign-on accepts only a proven identity, and a user stays pinned to their first account
      code: [embedded/internal/sso/, aggregate/user.go]
      tests:
        - embedded/console.TestSingleSignOnAcceptsOnlyProvenIdentities
        - aggregate.TestFirstAccountStaysPinned

    - guarantee: An older revision of the configuration cannot undo a newer one
      code: [aggregate/configuration.go]
      tests: [aggregate.TestLowerConfigRevisionCannotUndoHigher]

    - guarantee: >-
        In a new ledger, an admitted effect waits through an outage and a restart for as long as its `expires` and its
        task allow
      code: [aggregate/admission.go, embedded/rulesync/permitttl.go]
      tests: [cmd/effectd/internal/e2e.TestPaymentsWaitThroughOutageAndRestart]

    - guarantee: The upgrade lifts the default `permit_ttl` of a ledger from before log format 5, but not its owner's
      code: [embedded/rulesync/permitttl.go]
      tests:
        - embedded/rulesync.TestUnchangedFileProposesNoOtherPermitTTL
        - cmd/effectd/internal/e2e.TestUpgradeLiftsOnlyTheDefaultPermitTTL

    - guarantee: >-
        A repeated request admits an effect only for the sealed subject, service and host binding, or the reply names
        the difference
      code: [aggregate/repeat.go]
      tests: [aggregate.TestRepeatAdmitsOrSaysWhyNot]

    - guarantee: An accepted effect that loses an approval names the approver
      code: [aggregate/unsent.go]
      tests: [aggregate.TestLateDenialNamesItsCause]

    - guarantee: The list of what needs attention has every such effect, also after an upgrade or its collection
      code: [projector/concernindex.go, projector/concerns.go, projector/notdoneindex.go, aggregate/attention.go]
      tests:
        - aggregate.TestLateJobOfAReplacedAttemptNeedsAttention
        - aggregate.TestReturnedAttemptDoesNotHideItsStep
        - aggregate.TestFailedJobOutlivesAnEarlierAttemptInDoubt
        - projector.TestNotDoneIndexMatchesState
        - projector.TestLateCorrectionIsListedWhereverABatchEnds

    - guarantee: >-
        A queued request that is denied or stuck needs attention, also after a restart. Losing such a denial is a
        warning
      code: [embedded/internal/attention/denied.go, embedded/internal/attention/queued.go]
      tests:
        - embedded/internal/attention.TestWhichDenialsNeedAttention
        - embedded/internal/attention.TestQueuedRequestNeedsAttentionOnlyIfItIsStuck
        - embedded/internal/effecttest.TestDeniedRequestsNeedAttentionAcrossARestart
        - embedded/internal/effecttest.TestLostDenialsAreAWarning (system)

    - guarantee: >-
        A receiver of attention is told about every item and finding that its other kinds leave out, and once about an
        outage
      code: [embedded/internal/notify/attention.go]
      tests: [embedded/internal/notify.TestAttentionReportsWhatNoOtherKindDoes]

    - guarantee: The status warns before a root task that is in use expires
      code: [embedded/internal/monitor/taskexpiry.go]
      tests: [embedded/internal/monitor.TestTaskInUseWarnsBeforeItExpires]

    - guarantee: The status warns while a task refuses requests because it has expired or has no budget left
      code: [embedded/internal/monitor/taskrefusals.go]
      tests:
        - embedded/internal/monitor.TestExpiredTaskWarnsWhileItRefuses
        - embedded/internal/monitor.TestExhaustedBudgetWarnsUntilItIsRaised

    - guarantee: The status warns when a backlog cannot clear at its `rate` before it expires
      code: [embedded/internal/monitor/forecast.go]
      tests: [embedded/internal/monitor.TestBacklogWarnsOnceItCannotClear]

    - guarantee: >-
        After a user expires, its requests are refused and its effects are not sent. No permit outlives the user
      code: [aggregate/request.go, embedded/natsserver/authenticator.go]
      tests:
        - aggregate.TestUserExpiryStopsEffectsAndRequests
        - cmd/effectd/internal/e2e.TestExpiredUserIsRejected (system)

    - guarantee: >-
        The subject on whose behalf an effect is requested is sealed with the effect, and policy and approvers see it
      code: [aggregate/request.go, aggregate/policy/requestenv.go]
      tests:
        - aggregate.TestSubjectIsVisibleToPolicyAndAudit
        - cmd/effectd/internal/e2e.TestListFiltersAgreeOnNodeAndReplay

    - guarantee: A payload can refer to another effect only if the caller may see that effect
      code: [aggregate/request_reference.go, aggregate/operation/reference.go]
      tests: [aggregate.TestPayloadCanReferOnlyToVisibleEffects]

    - guarantee: >-
        An effect meets its operation's conditions, and is not sent once an effect that it relies on is contradicted,
        corrected or returned
      code: [aggregate/request_reference.go, aggregate/operation/condition.go]
      tests:
        - aggregate.TestUnmetConditionRefusesWithoutUsingTheStep
        - aggregate.TestRevisedReferenceStopsTheEffect
        - aggregate.TestReturnStopsAWaitingRefundOrNotice
        - aggregate/audit.TestAuditChecksConditions

    - guarantee: An effect is not sent if its authorization ends before it is claimed
      code: [aggregate/sending.go, aggregate/unsent.go]
      tests:
        - embedded/internal/effecttest.TestLosingAuthorizationBeforeClaimPreventsSend
        - aggregate.TestRemovingApproverRevokesApprovals
        - embedded/internal/effecttest.TestRevocationRacesClaim

    - guarantee: Work is not refused, lost or held because of the trouble of another resource, task or operation
      code: [aggregate/budget.go, aggregate/pause.go, aggregate/request.go, aggregate/ledger/intake/quota.go]
      tests:
        - aggregate.TestFullQuotaRefusesOnlyWorkThatWouldWait
        - aggregate/ledger/intake.TestFullQuotaDeniesOnlyATaskThatStopsOthers
        - aggregate.TestFullQuotaLetsStepsContinue
        - aggregate.TestNarrowPauseHoldsAQueuedRequest
        - aggregate.TestNarrowPauseDoesNotKeepARefusedRequestQueued
        - aggregate.TestOtherPausesStopTheQueue
        - embedded/internal/effecttest.TestPausedTaskDoesNotStopTheQueue

    - guarantee: After a pause is acknowledged, no claim or resubmission in its scope is granted on any node
      code: [aggregate/pause.go, dispatcher/pause.go]
      tests:
        - aggregate.TestPauseAndQuorumInvariantsHold
        - aggregate.TestPauseLetsInFlightWorkFinish
        - aggregate/audit.TestAuditDetectsPauseAndQuorumViolations
        - embedded/internal/clustertest.TestPauseBlocksSendsOnBothNodes

    - guarantee: >-
        `pause_after_unknown` pauses the operation in the entry that records the last unknown outcome
      code: [aggregate/pause.go]
      tests:
        - aggregate.TestConsecutiveUnknownsPauseOperation
        - dispatcher.TestRepeatedUnknownOutcomesPauseOperation

    - guarantee: No effect is permitted, admitted or claimed with fewer distinct approvers than the policy requires
      code: [aggregate/approval.go]
      tests:
        - aggregate.TestPauseAndQuorumInvariantsHold
        - aggregate.TestQuorumIsRecheckedAtAdmissionAndClaim
        - aggregate/audit.TestPassportChecksEveryApproval

- section: The HTTP API
  guarantees:
    - guarantee: For every role, each verb returns the same result or refusal over HTTP as it does over NATS
      code: [embedded/internal/api/http.go, embedded/internal/api/requests.go]
      tests:
        - embedded/internal/effecttest.TestHTTPMatchesNATS
        - cmd/effectd/internal/e2e.TestCommandsOverHTTP

    - guarantee: No permit and no retry by the ledger outlasts the token that requested it
      code: [aggregate/user.go, aggregate/audit/tokens.go]
      tests:
        - aggregate.TestWorkEndsWithItsToken
        - aggregate.TestWorkFromFormat8GetsNoPermitAfterItsToken
        - aggregate/audit.TestAuditDetectsWorkThatOutlastsItsToken

    - guarantee: A revoked token gets no further reply from any node, even to a request that is waiting
      code: [aggregate/user.go, embedded/internal/api/http.go, embedded/internal/api/http_forward.go]
      tests:
        - aggregate.TestTokenIsValidUntilRevokedOrExpired
        - embedded/internal/effecttest.TestTokenSurvivesRestartUntilRevoked
        - embedded/internal/effecttest.TestStandbyServesHTTPAPI (system)
        - embedded/internal/effecttest.TestHTTPRequestsFailWhenLeaderIsDisconnected (system)

    - guarantee: A token never appears in a node's files or logs
      code: [embedded/home/token.go, embedded/internal/httpapi/]
      tests: [cmd/effectd/internal/e2e.TestCommandsOverHTTP]

    - guarantee: An oversized or slow request is refused in bounded time
      code: [embedded/internal/httpapi/]
      tests: [embedded/internal/httpapi.TestRequestSizeAndTimeLimitsAreEnforced]

    - guarantee: The Go client never resends an HTTP request by itself, and reports "no effect" only if that is proven
      code: [events/client/http.go]
      tests:
        - events/client.TestHTTPRequestIsSentOnlyOnce
        - events/client.TestHTTPTokenRevokedDuringDo

- section: Operation files
  guarantees:
    - guarantee: >-
        A schema `number` has the same meaning with and without a fraction, in costs, rules, policy and approvals
      code: [aggregate/operation/arithmetic.go, aggregate/policy/operand.go]
      tests:
        - aggregate/operation.TestSchemaDeterminesNumberType
        - aggregate/operation.TestNumbersWithAndWithoutFraction

    - guarantee: A version that can act twice, record a false outcome or leak is not registered without its owner's reason
      code: [aggregate/operation/hazard.go, embedded/rulesync/gate.go, embedded/rulesync/droppedkey.go]
      tests:
        - aggregate/operation.TestBecauseLiftsOnlyItsErrorAndOnlyWithAReason
        - aggregate/ledger/peer.TestLeaderRefusesAStandbysUnsafeVersion
        - embedded/rulesync.TestGateAcrossTheSwitchOfTheFormat
        - embedded/rulesync.TestKeyInForceIsNotDroppedWithoutAReason

    - guarantee: An empty result proves no success to a query's rule that ignores the body
      code: [aggregate/operation/emptyresult.go]
      tests: [aggregate/operation.TestEmptyResultShowsNoAction]

    - guarantee: The whole schema is enforced, including `format`. A keyword that would check nothing is an error
      code: [aggregate/operation/schema.go, aggregate/operation/keywordcheck.go]
      tests:
        - aggregate/operation.TestStringFormatsAreValidated
        - aggregate/operation.TestProposeRejectsIneffectiveKeywords

    - guarantee: Every send carries the idempotency key, in the form that the service accepts
      code: [aggregate/operation/keyform.go]
      tests:
        - aggregate/operation.TestIdempotencyKeyUsesDeclaredFormat
        - cmd/effectd/internal/e2e.TestContractsSurviveChaos (system)

    - guarantee: >-
        A request can be sent without a body. A request that the service rejects in the TLS handshake is `no_effect`
      code: [aggregate/operation/call.go, dispatcher/httpcall/]
      tests:
        - aggregate/operation.TestBodyExpressionIsRenderedAsJSON
        - dispatcher/httpcall.TestServerRequiresCertificate

    - guarantee: An effect can be looked up by its IDs, its intent and its idempotency key
      code: [projector/lookup.go]
      tests: [projector.TestLookupByEachIdentifier]

- section: Storage and clock
  guarantees:
    - guarantee: >-
        The ledger detects a log that was damaged, truncated, replaced or written to by another program, and then stops
        writing and sending
      code: [projector/anchor/, embedded/internal/store/, events/eventlog/check.go, embedded/trust/]
      tests:
        - embedded/internal/recoverytest.TestNodeDetectsStorageDamage (system)
        - embedded/internal/recoverytest.TestDamagedLogMakesRunningNodeUntrusted (system)
        - aggregate/audit.TestAuditDetectsTampering
        - embedded/trust.TestEveryCombinationOfEvidence
        - embedded/internal/store.TestLogMustMatchAnchor
        - cmd/effectd/internal/e2e.TestTruncatedLogIsDetected

    - guarantee: A log that is behind its backup, its archive or another node is not trusted
      code: [embedded/internal/marks/, embedded/trust/]
      tests:
        - embedded/internal/recoverytest.TestBackupAheadOfLogIsDistrusted
        - embedded/internal/recoverytest.TestRolledBackStreamStopsEveryNode (system)
        - embedded/trust.TestEveryCombinationOfEvidence

    - guarantee: >-
        An intact log is never replaced by the history of a copy that has taken its backup. Keeping it repeats no send
        that either history has
      code: [embedded/internal/fork/, embedded/offline/recover_fork.go]
      tests:
        - embedded/internal/recoverytest.TestKeptForkRepeatsNeitherSidesSends
        - embedded/internal/recoverytest.TestNoNodeOfARestoredLedgerTakesTheBackupUnasked (system)

    - guarantee: A finished spare is the same ledger as a plain restore
      code: [embedded/offline/spare.go]
      tests: [cmd/effectd/internal/e2e.TestEveryRestoreGivesTheSameLedger (system)]

    - guarantee: >-
        A damaged store is replaced only by a log that contains all known entries unchanged. Recovery can be interrupted
        at any point, and deletes no evidence
      code:
        - embedded/offline/recover.go
        - embedded/offline/storedirs.go
        - embedded/offline/adopt.go
      tests:
        - cmd/effectd/internal/e2e.TestRecover
        - cmd/effectd/internal/e2e.TestRecoverFromIncompleteCopy (system)
        - cmd/effectd/internal/e2e.TestRecoverRestartsAfterKill (system)
        - cmd/effectd/internal/e2e.TestRecoverRestoredStream (system)
        - embedded/internal/recoverytest.TestAdoptRefusesLogBehindFeed
        - embedded/offline.TestRecoveryResumesAfterCrashAtAnyStep

    - guarantee: >-
        A copy of a ledger writes and sends nothing until its owner confirms it. It never sends the effects that were
        open, and a repeated request gets the same key
      code: [embedded/trust/, aggregate/restore.go, aggregate/request_binding.go]
      tests:
        - cmd/effectd/internal/e2e.TestCopiedLedgerRequiresConfirmation
        - cmd/effectd/internal/e2e.TestBackupRestoredInPlaceRequiresConfirmation (system)
        - cmd/effectd/internal/e2e.TestLiveCopyRestoredInPlaceRequiresConfirmation
        - cmd/effectd/internal/e2e.TestLocationChangeDetection (system)
        - cmd/effectd/internal/e2e.TestMovedLedgerKeepsItsState
        - cmd/effectd/internal/e2e.TestExportRecoversFromTotalLoss
        - aggregate.TestGapMakesOpenEffectsUnknown
        - aggregate.TestGapBlocksEffectsAfterKeyRetention
        - aggregate.TestIdempotencyKeyIsStableAcrossRestores
        - embedded/trust.TestEveryCombinationOfEvidence
        - cmd/effectd/internal/e2e.TestEveryStateHasOneVerdictAndAWayOut

    - guarantee: >-
        No remedy makes a copy in another location write to its original's backup or archive, except `--take-backup`
      code: [embedded/trust/copy.go]
      tests:
        - cmd/effectd/internal/e2e.TestRemediesOfCopyLeaveTheOriginalAlone
        - cmd/effectd/internal/e2e.TestCopyReplacesItsOriginal (system)

    - guarantee: >-
        The same key never signs two different histories. A confirmed copy, or a ledger that continues after a loss,
        gets a new key, which the log records
      code: [embedded/home/headkey.go, embedded/internal/checkpointer/checkpointer.go]
      tests:
        - cmd/effectd/internal/e2e.TestCopiedLedgerRequiresConfirmation
        - cmd/effectd/internal/e2e.TestAcceptLossOnExternalServer (system)

    - guarantee: An interrupted update of a backup in object storage loses nothing, and a second writer is found
      code: [embedded/internal/backupstore/]
      tests:
        - embedded/internal/backupstore.TestInterruptedUpdateLosesNothing
        - embedded/internal/backupstore.TestSecondWriterIsFound
        - embedded/internal/recoverytest.TestFailingObjectStoreCausesNoDistrust (system)

    - guarantee: >-
        `dev` applies an edit before the next call, and never replaces an invalid file with its own
      code: [embedded/internal/devmode/]
      tests: [cmd/effectd/internal/e2e.TestDevFollowsAProjectIntoProduction]

    - guarantee: >-
        `dev` starts a ledger in a clone but never in the remains of one, and Git sees only the rules
      code: [embedded/home/remnant.go, cmd/effectd/internal/dev/git.go]
      tests: [cmd/effectd/internal/e2e.TestDevStartsInAClone]

    - guarantee: A backup and the root key restore a whole ledger. `--bootstrap` never replaces one
      code: [embedded/offline/restore.go, embedded/offline/bootstrap.go]
      tests:
        - cmd/effectd/internal/e2e.TestRestoreFromBackupAlone (system)
        - embedded/internal/recoverytest.TestBootstrapNeverReplacesALedger

    - guarantee: >-
        Nothing is sent with a key that the owner has recorded as already sent, and the keys are logged before their
        operation is allowed
      code: [aggregate/restore_alreadysent.go, embedded/confirmation.go, embedded/internal/sentkeys/sentkeys.go]
      tests:
        - aggregate.TestAlreadySentKeyStopsEveryWayToSend
        - embedded/internal/recoverytest.TestStandbyLogsSentKeysBeforeAllowing (system)
        - embedded/internal/sentkeys.TestKnownKeyIsRecordedUnlessItIsTaken
        - embedded/internal/sentkeys.TestFileMustReachBackOnceTheLogHasASend
        - cmd/effectd/internal/servicetest.TestLostMachinePaysEveryInvoiceOnce (system)

    - guarantee: A repeat with a listed key becomes an unknown effect that holds its cost, and is never sent
      code: [aggregate/restore_fromgap.go, aggregate/audit/fromgap.go]
      tests:
        - aggregate.TestRepeatWithAListedKeyHoldsItsCostAndIsNeverSent
        - aggregate.TestNextAttemptOfAnOlderStepCanBeFromTheGap
        - aggregate/audit.TestAuditChecksEffectsFromAGap

    - guarantee: No write relies on the unproven cost of an effect from a gap, or repeats one that named its lost ID
      code: [aggregate/restore_reference.go]
      tests:
        - aggregate.TestOnlyANoticeReliesOnAnUnprovenCost
        - aggregate.TestRefundFromAGapIsNotSentAgainUnderThePayoutsNewID

    - guarantee: Without an operator, only a success under its step's only listed key settles an effect from a gap
      code: [aggregate/restore_fromgap.go, aggregate/evidence_return.go, aggregate/unknown_absence.go]
      tests:
        - aggregate.TestOnlyAClearSuccessSettlesAnEffectFromAGap
        - aggregate.TestWebhookForAListedKeyLeavesItsEffectToAnOperator

    - guarantee: The failure of a request that a gap has lost does not settle its repeat
      code: [aggregate/restore_older.go, aggregate/evidence_step.go]
      tests: [aggregate.TestFailureFromAGapDoesNotSettleItsRepeat]

    - guarantee: A listed key needs attention until an effect accounts for it, and so does a webhook for it
      code: [embedded/internal/attention/sentkeys.go, embedded/internal/webhook/unapplied.go, projector/sentkeys.go]
      tests:
        - embedded/internal/effecttest.TestListedKeysNeedAttentionUntilTheLedgerAccountsForThem
        - embedded/internal/effecttest.TestReturnByReferenceWaitsForAListedKey

    - guarantee: A producer continues a step from before a gap only if every later gap has a list that lacks it
      code: [aggregate/restore_older.go, aggregate/audit/gap.go]
      tests:
        - aggregate.TestListsGiveAnOlderStepItsAdviceBack
        - aggregate.TestListsClearOnlyWhatHadNotHappenedByTheBackup
        - aggregate.TestOnlyItsProducerRetriesAClearedStep

    - guarantee: An older copy in the data directory's place is not trusted, and a drill or a move is no such copy
      code: [embedded/internal/marks/outside.go, embedded/trust/outside.go, embedded/internal/safeguard/outside.go]
      tests:
        - cmd/effectd/internal/e2e.TestDirectoryThatIsPutBackIsARollback
        - cmd/effectd/internal/e2e.TestOutsideMarkSurvivesKill (system)
        - cmd/effectd/internal/e2e.TestDrillsAndMovesTripNoOutsideMark (system)
        - embedded/internal/marks.TestOutsideMarkAppliesToNodesThatRanAtItsPath

    - guarantee: A spare and a resumed verify find later damage to a backup within 168 runs, and fail until it is repaired
      code: [embedded/internal/backupstore/rehash.go]
      tests:
        - embedded/internal/backupstore.TestRehashFindsDamageWithinAWeekUntilItIsRepaired
        - cmd/effectd/internal/e2e.TestSpareCommand

    - guarantee: After a gap, the feed reuses no number, so a reader that resumes by number gets the gap's event
      code: [aggregate/restore_feed.go, projector/feed/]
      tests:
        - aggregate.TestGapGivesTheFeedUnusedNumbers
        - projector/feed.TestGapRebuildsFeedWithNewNumbers
        - projector/feed.TestCopiedStreamGetsNoEventBeforeItsRebuild
        - cmd/effectd/internal/e2e.TestUpgradeKeepsFeed
        - cmd/effectd/internal/e2e.TestFeedReadersGetEveryEventAfterTwoRestores (system)

    - guarantee: The printed steps of a restore end with the service's record, and a drill leaves the original's directories alone
      code: [embedded/offline/restore_report.go]
      tests:
        - cmd/effectd/internal/servicetest.TestTotalLossEndsInTheBanksRecord (system)
        - cmd/effectd/internal/e2e.TestRestoreReturnsToSurvivingDirectories (system)
        - cmd/effectd/internal/e2e.TestRepeatedRestoreShowsItsSteps (system)

    - guarantee: A step that was already sent stops the other steps with its business key, once the ledger has seen it
      code: [aggregate/restore_alreadysent.go]
      tests: [aggregate.TestAlreadySentStepStopsOtherStepsOfItsAction]

    - guarantee: >-
        A backup drops no payload that a restore needs, even if the stream is lost, and backs up the log without
        payloads
      code: [embedded/internal/backupstore/upkeep_payloads.go, embedded/internal/safeguard/backup_prune.go]
      tests:
        - embedded/internal/backupstore.TestLostStreamDropsNoNeededPayload
        - embedded/internal/safeguard.TestDirectoryDropsOnlyUnneededPayloadsAndOnlyDaily
        - embedded/internal/safeguard.TestBackupWithoutNewPayloadsHasTheLogAndFails

    - guarantee: A node writes no backup whose keys nobody saves
      code: [embedded/home/rootkey.go, embedded/internal/backupstore/ownerkeys.go]
      tests: [embedded/internal/recoverytest.TestBackupNeedsRootKeyOrOwnersWord]

    - guarantee: No generation of a backup keeps a protected request's text, or a shredded payload
      code:
        - embedded/internal/backupstore/encryptedqueue.go
        - embedded/internal/backupstore/older.go
        - embedded/internal/safeguard/backup_shred.go
      tests:
        - embedded/internal/recoverytest.TestPlainQueueLeavesEveryGeneration
        - embedded/internal/recoverytest.TestEncryptedQueueIsRestoredAcrossRotations
        - embedded/internal/recoverytest.TestShreddedPayloadLeavesEveryGenerationAtTheNextUpdate
        - embedded/internal/recoverytest.TestShredRemovesItsRequestFromAnOlderQueue
        - embedded/internal/recoverytest.TestShreddedRequestLeavesALongQueueAtTheNextUpdate

    - guarantee: A shred succeeds only if it has erased and recorded, and a repeat finishes it or fails
      code: [aggregate/ledger/shred.go, aggregate/ledger/sealed/erasure.go, embedded/natsserver/erase.go]
      tests:
        - aggregate/ledger.TestShredSucceedsOnlyIfItHasErasedAndRecorded
        - aggregate/ledger/sealed.TestRepeatOnExternalServerFinishesOrFails
        - aggregate/ledger/sealed.TestExpiredPayloadNeverCountsAsErasedOnExternalServer
        - embedded/internal/recoverytest.TestRepeatFinishesShredAfterKill (system)

    - guarantee: A restored queue does not revive a denied request
      code: [embedded/offline/recover_queue.go, embedded/internal/backupstore/keptqueue.go]
      tests:
        - embedded/internal/recoverytest.TestDeniedRequestStaysDeniedAfterRollback
        - embedded/internal/backupstore.TestLogIsWrittenWhileQueueIsUnreadable
        - embedded/internal/recoverytest.TestMissingQueueIsReportedAndRecovered (system)

    - guarantee: A truncated, reordered or altered export or backup is never accepted as the log
      code: [events/archive/]
      tests:
        - events/archive.TestResumeAfterTruncation
        - events/archive.TestReaderReportsBrokenHashChain
        - cmd/effectd/internal/e2e.TestVerifyDetectsTamperedExport

    - guarantee: >-
        An entry leaves the stream only after its segment is verified and recorded. Archiving and its migration can be
        interrupted at any point
      code:
        - embedded/internal/archiver/archiver.go
        - embedded/offline/migrate.go
        - embedded/offline/migrate_external.go
        - events/eventlog/archived.go
      tests:
        - embedded/internal/recoverytest.TestArchivingResumesAtEveryStep
        - embedded/internal/recoverytest.TestMigrationResumesAtEveryStep (system)
        - embedded/internal/recoverytest.TestUnrecordedPurgeIsDistrusted
        - embedded/internal/recoverytest.TestRestoredEntriesOutliveLostArchive (system)
        - cmd/effectd/internal/e2e.TestArchiveSurvivesKill (soak)

    - guarantee: >-
        A missing or altered segment is reported by name, and never makes a request look new. A log that lacks archived
        entries is not trusted
      code: [events/archive/segments.go, embedded/internal/archiver/archiver.go]
      tests:
        - events/archive.TestErrorIdentifiesDamagedSegment
        - embedded/internal/recoverytest.TestDamagedArchivePreventsPurge (system)
        - cmd/effectd/internal/e2e.TestLostOlderSegmentStopsArchivingUntilGivenUp (system)
        - embedded/internal/recoverytest.TestLogBehindArchiveIsDistrustedAndRecovered

    - guarantee: >-
        A later signature never contradicts a signed head. The public key and a saved head are enough to detect a log
        that was rewritten or rolled back
      code: [projector/heads/signer.go, events/checkpoint/, aggregate/audit/head.go]
      tests:
        - projector/heads.TestSignedHeadsExtendEarlierHeads
        - embedded/internal/recoverytest.TestSignedHeadsAreConsistent
        - aggregate/audit.TestSignedHeadDetectsRecomputedChain
        - cmd/effectd/internal/e2e.TestWitnessDetectsDiskRollback

    - guarantee: A node whose files are deleted while it runs detects that its writes are lost, and stops
      code: [embedded/internal/store/]
      tests: [embedded/internal/recoverytest.TestRemovedDirectoryStopsWrites]

    - guarantee: >-
        The log records how it is stored: the kind of server, the number of replicas, and whether an acknowledged entry
        is on disk
      code: [embedded/site/connections.go]
      tests: [embedded/internal/recoverytest.TestLogRecordsStoreKind]

    - guarantee: A full disk or log stops new effects. Admitted effects can still be settled
      code: [embedded/internal/capacity/, aggregate/ledger/capacity.go]
      tests:
        - embedded/internal/recoverytest.TestNodeRecoversFromFullDisk (system)
        - embedded/internal/recoverytest.TestResponsesSurviveFullDisk (system)
        - embedded/internal/recoverytest.TestFullLogRefusesNewEffects (system)
        - embedded/internal/recoverytest.TestLowDiskSpaceRefusesOnlyNewEffects

    - guarantee: >-
        Live records exceed `live_bytes` only through contradicting or late results, which are never dropped. Admitted
        effects are settled even in a full ledger
      code: [aggregate/storage_capacity.go]
      tests:
        - aggregate.TestLiveBytesStayWithinLimit
        - aggregate.TestResultsAreRecordedOverTheLimit

    - guarantee: >-
        A node does not block if the process that reads its output stalls, and does not exit if that process exits
      code: [cmd/effectd/internal/node/asynclog.go]
      tests: [cmd/effectd/internal/e2e.TestNodeSurvivesBlockedLogOutput (system)]

    - guarantee: >-
        The projection equals the fold of the log, or is rebuilt. If the disk fills up, writes to the projection resume
        automatically once there is space
      code: [projector/store.go, projector/reopen.go]
      tests:
        - projector.TestRecoversFromCrashAtAnyWrite
        - projector.TestProjectionSurvivesFileErrors (system)
        - projector.TestFileDamageIsReportedOrHarmless
        - projector.TestFailedStoreIsReopened

    - guarantee: >-
        The feed contains each event once and in order, across crashes and failovers. A lost or tampered feed is rebuilt
      code: [projector/feed/]
      tests:
        - projector/feed.TestRecoversFromStreamDamage (system)
        - projector/feed.TestForeignMessagesCauseRebuild
        - embedded/internal/recoverytest.TestRepeatedKillsUnderLoad (system)
        - embedded/internal/clustertest.TestStandbyTakesOverWhenLeaderStops (system)

    - guarantee: A producer that follows `effect.changes` misses no effect's last change
      code: [projector/changes.go]
      tests: [projector.TestFollowerMissesNoLastChange]

    - guarantee: Ledger time never goes backward. A clock step stops writes until the clock is corrected or confirmed
      code: [aggregate/ledger/clock.go]
      tests:
        - embedded/internal/effecttest.TestWallClockJumpBlocksWrites
        - embedded/internal/effecttest.TestNodeWithUntrustedClock
        - embedded/internal/recoverytest.TestResultIsSpooledWhileClockIsUntrusted
        - cmd/effectd/internal/e2e.TestNodeToleratesWallClockJumps (system)

    - guarantee: An idle node records an expiry when it is due, and within a second after its machine resumes from sleep
      code: [aggregate/ledger/sweep.go, events/base/wait/idle.go]
      tests:
        - aggregate/ledger.TestSleepingSweepMeetsDeadline
        - aggregate/ledger.TestSleepingSweepNoticesSuspension

    - guarantee: An effect that a wrong clock admitted over a limit is not sent once the clock is confirmed
      code: [aggregate/core_clock.go, aggregate/sending.go]
      tests: [aggregate.TestConfirmedClockStopsEffectOverLimit]

    - guarantee: >-
        An effect that was claimed before the clock was confirmed is never resubmitted, or concluded to be absent. The
        offset outlasts a restart
      code: [aggregate/core_clock.go, reconciler/clock.go, aggregate/ledger/clock.go]
      tests:
        - aggregate.TestWrongClockPreventsResubmissionAndAbsence
        - reconciler.TestQueryUnderWrongClockProvesNoAbsence
        - embedded/internal/effecttest.TestNodeWithUntrustedClock

    - guarantee: >-
        A clock step never causes anything to expire early, even in reads, and never revives an effect or a task that
        has expired
      code: [aggregate/ledger/clock.go]
      tests:
        - aggregate/ledger.TestLedgerTimeIgnoresUntrustedWallClock
        - cmd/effectd/internal/e2e.TestNodeToleratesWallClockJumps (system)

    - guarantee: Data that a released version stored still opens, and nodes can be upgraded one at a time
      code: [aggregate/configuration_commands.go]
      tests:
        - cmd/effectd/internal/e2e.TestFormat1LedgerOpensUnchanged
        - cmd/effectd/internal/e2e.TestFormat2LedgerOpensUnchanged (system)
        - cmd/effectd/internal/e2e.TestFormat2BackupRestores
        - cmd/effectd/internal/e2e.TestFormat3LedgerOpensUnchanged (system)
        - cmd/effectd/internal/e2e.TestFormat3BackupRestores
        - cmd/effectd/internal/e2e.TestFormat4LedgerOpensUnchanged
        - cmd/effectd/internal/e2e.TestFormat4BackupRestoresWithItsKeyring
        - embedded/internal/recoverytest.TestFormat4BackupInObjectsRestores
        - cmd/effectd/internal/e2e.TestFormat4WrappedServerIsUnwrapped
        - cmd/effectd/internal/e2e.TestUnwrapRestoresEveryKindOfFile
        - cmd/effectd/internal/e2e.TestUpgradeRetiresWrappedOperations
        - aggregate.TestRecordedLogs
        - aggregate.TestOldFormatTakesOnlyItsUpgrade
        - cmd/effectd/internal/e2e.TestFormat5LedgerOpensUnchanged
        - cmd/effectd/internal/e2e.TestFormat5BackupRestores
        - cmd/effectd/internal/e2e.TestFormat8LedgerOpensUnchanged
        - cmd/effectd/internal/e2e.TestFormat8BackupRestores
        - cmd/effectd/internal/e2e.TestRelease9LedgerOpensUnchanged
        - cmd/effectd/internal/e2e.TestRelease9BackupRestores
        - cmd/effectd/internal/e2e.TestRelease10LedgerOpensUnchanged
        - cmd/effectd/internal/e2e.TestRelease10BackupRestores
        - cmd/effectd/internal/e2e.TestRelease10SpareRestores
        - cmd/effectd/internal/e2e.TestRollingUpgradeFromLastRelease (system)
        - cmd/effectd/internal/e2e.TestEveryReleaseTakesNewWork (system)
        - cmd/effectd/internal/e2e.TestNewNodeWaitsBesideOlderNode (system)
        - cmd/effectd/internal/e2e.TestSwitchKeepsWorkOfKilledOlderNode (system)

    - guarantee: Version 0.10.0 verifies, serves and restores what this version has written
      code: [events/event.go]
      tests:
        - cmd/effectd/internal/e2e.TestWayBackToRelease10 (system)
        - aggregate.TestFormat8StaysReadable
        - aggregate.TestReleasedFormatKeepsItsDecisions

    - guarantee: >-
        An old ledger announces each expiry in time, raises no other warning, and is restored with every live result
      code: [embedded/internal/monitor/, embedded/offline/recover_payloads.go]
      tests:
        - cmd/effectd/internal/e2e.TestAgedLedgerIsSound (system)
        - cmd/effectd/internal/e2e.TestAgingFindsTheFaultsOfRelease8 (soak)

    - guarantee: A witness accepts only a head that extends the last head it accepted
      code: [events/checkpoint/witness.go]
      tests:
        - events/checkpoint.TestWitnessAcceptsOnlyConsistentSignedHeads
        - cmd/effectd/internal/e2e.TestWitnessDetectsDiskRollback

- section: Secrets and protected payloads
  guarantees:
    - guarantee: A secret's value never appears in anything that a node writes or returns
      code: [aggregate/result.go, aggregate/operation/extracted.go]
      tests: [embedded/internal/effecttest.TestSecretsNeverLeak (system)]

    - guarantee: >-
        The unexposed fields of a protected payload never appear in anything that a node writes or returns, except to
        an awaited approver. The log cannot be used to confirm a guess at their values
      code: [aggregate/secret.go, aggregate/ledger/sealed/]
      tests:
        - embedded/internal/effecttest.TestSecretsNeverLeak (system)
        - aggregate/ledger/sealed.TestPayloadIsWrittenOnce

    - guarantee: An approver sees the protected payload in the binding, and only until signing
      code: [aggregate/ledger/sealed/pending.go]
      tests:
        - embedded/internal/effecttest.TestOnlyAnAwaitedApproverSeesAProtectedPayload
        - embedded/internal/effecttest.TestPayloadThatCannotBeShownCannotBeApproved

    - guarantee: An auditor outside the tenant main reads the log only with a grant
      code: [events/rules.go, embedded/home/users.go]
      tests:
        - cmd/effectd/internal/e2e.TestAuditorOfAnotherTenantNeedsAGrant
        - embedded/internal/clustertest.TestAuditorWithoutGrantKeepsItsConsumers

    - guarantee: An auditor without log access cannot read payloads in any other way
      code: [embedded/natsserver/permissions.go, projector/history.go]
      tests:
        - embedded/natsserver.TestAuditorWithoutLogAccessReadsOnlyHeads
        - cmd/effectd/internal/e2e.TestAuditorWithoutLogAccessCannotSeePayloads

    - guarantee: A protected payload that is missing or altered is not sent
      code: [dispatcher/verify.go, aggregate/ledger/sealed/store.go]
      tests: [embedded/internal/effecttest.TestDamagedPayloadIsNotSent]

    - guarantee: >-
        After a protected payload is shredded, the log still verifies and repeated requests are still recognized
      code: [aggregate/ledger/shred.go, aggregate/audit/prepare.go]
      tests: [embedded/internal/effecttest.TestShredDeletesPayloadButKeepsEffect]

    - guarantee: Erased data leaves the server's files, but not the disk
      code: [aggregate/ledger/sealed/shred.go]
      tests: [aggregate/ledger/sealed.TestShredReplacesTheFileWithoutOverwritingIt]

    - guarantee: An expired payload leaves the embedded server's files at once, and an external server's with its block
      code: [aggregate/ledger/sealed/tidy.go, aggregate/ledger/sealed/tidyremove.go, aggregate/ledger/sealed/filler.go]
      tests:
        - aggregate/ledger/sealed.TestOnlyExpiredPayloadStaysUntilItsBlockIsClosed
        - cmd/effectd/internal/bench.TestExpiryOnEmbeddedServerWritesLittleAndLeavesNothing

    - guarantee: Evidence that arrives after a payload is gone logs no new reference, but can still contradict
      code: [aggregate/evidence_step.go, aggregate/ledger/sealed/reference.go]
      tests: [embedded/internal/effecttest.TestReferenceAfterShreddingIsComparedButNotLogged]

    - guarantee: A secret is scrubbed from a response even if it is escaped
      code: [aggregate/operation/scrub.go]
      tests:
        - aggregate/operation.TestScrubEscapedSecrets
        - embedded/internal/effecttest.TestCredentialsNeverLeak

    - guarantee: The result of a protected effect is sealed, and shredding removes kept responses
      code: [aggregate/ledger/sealed/]
      tests:
        - aggregate/ledger/sealed.TestSealedResultOpensOnlyForItsEffect
        - aggregate/ledger/sealed.TestShredRemovesResponsesAndBlocksLateWrites
        - cmd/effectd/internal/e2e.TestResponseCommandShowsStoredResponse

- section: Investigations
  guarantees:
    - guarantee: A search finds, counts and hints at only the values that its reader may see
      code: [projector/fieldsearch.go, aggregate/view.go]
      tests:
        - projector.TestHiddenValuesLeaveNoTraceInReply
        - projector.TestFieldsMatchExposedValuesExactly

    - guarantee: A view that may be incomplete says so
      code: [projector/omission.go, aggregate/replay/reader.go]
      tests:
        - projector.TestIndexCatchesUpWithEntriesOfOlderVersion
        - aggregate/replay.TestPeriodWithinAGapSaysSo
        - cmd/effectd/internal/e2e.TestOwedCallRunsAfterARestore

    - guarantee: An answer from a checkpoint equals the one from the whole log, and names the checkpoint
      code: [projector/checkpoint.go, aggregate/replay/checkpoint.go]
      tests:
        - projector.TestCheckpointAnswersLikeWholeLog
        - cmd/effectd/internal/e2e.TestPastStartsFromCheckpoint

    - guarantee: A producer that follows its changes learns of each denied queued request, or is told that some may be missing
      code: [projector/changedenials.go, aggregate/ledger/intake/follow.go]
      tests:
        - projector.TestFollowerTableEndsRight
        - projector.TestUnreadableDenialsAreNotSkipped
        - aggregate/ledger/intake.TestFollowerLearnsOfDroppedDenials
        - cmd/effectd/internal/servicetest.TestPayoutTableEqualsBankRecord (system)

    - guarantee: A cursor never passes a line that was not written
      code: [cmd/effectd/internal/auditor/watch_cursor.go]
      tests: [cmd/effectd/internal/e2e.TestWatchContinuesAfterItsCursor]
