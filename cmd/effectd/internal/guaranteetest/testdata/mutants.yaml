# Each mutant is a small change to the source that violates a guarantee of
# guarantees.yaml. See ../doc.go.
#
#   guarantee  the first words of the guarantee
#   file, old  the text to replace, which must occur exactly once in the file
#   new        its replacement
#   test       the test that must fail, which the guarantee must cite

# At-most-once sending

claimed twice:
  guarantee: An admitted effect is claimed once
  file: aggregate/sending.go
  old: "if e.State != wire.StateAdmitted || isSpent {\n\t\ttx.d.Repeat = true"
  new: "if e.State.Terminal() || isSpent {\n\t\ttx.d.Repeat = true"
  test: aggregate.TestEveryCommandInEveryState

delayed attempt blocks others:
  guarantee: The ledger's retry waits for its delay without holding other effects
  file: dispatcher/internal/scheduler/lane.go
  old: "\tn.delayed = slices.Insert(n.delayed, i, e)"
  new: "\tn.delayed, n.until = slices.Insert(n.delayed, i, e), e.NotBefore"
  test: dispatcher.TestDelayedAttemptWaitsApart

versions overtake each other:
  guarantee: A task's waiting effects leave in the order of their admission
  file: dispatcher/internal/scheduler/choice.go
  old: "compareAdmissions(rival, e) < 0"
  new: "false"
  test: dispatcher.TestBacklogKeepsItsOrderThroughRestart

replaced consumer skips an entry:
  guarantee: A deleted or stalled consumer loses no entry
  file: events/eventlog/tail.go
  old: "\tif nearby == nil {\n"
  new: "\tif nearby == nil {\n\t\tt.next++\n"
  test: events/eventlog.TestFollowReplacesItsConsumer

standby claims without a connection:
  guarantee: A standby claims an effect only after it has connected
  file: dispatcher/standby.go
  old: "return err == nil"
  new: "return true"
  test: dispatcher.TestStandbyClaimsNothingWithoutItsService

stream leader is taken back:
  guarantee: A node does not take back a stream's leader
  file: embedded/internal/placement/placement.go
  old: "case k.placed[s.Config.Name].Equal(s.Created):"
  new: "case false:"
  test: embedded/internal/placement.TestLeaderIsMovedOnlyForAReason

failed resource stays in front:
  guarantee: A failing resource does not hold the effects of others
  file: dispatcher/internal/scheduler/aside.go
  old: "if !n.IsPaced {"
  new: "if true {"
  test: dispatcher.TestFailedResourceGoesBehind

resource test holds the version:
  guarantee: A failing resource does not hold the effects of others
  file: aggregate/pause_hold.go
  old: "case was.Claim.ResourceTest &&"
  new: "case false &&"
  test: dispatcher.TestSimultaneousTestsDelayNoOtherResource

resource test delays the untried:
  guarantee: A failing resource does not hold the effects of others
  file: aggregate/pause_hold.go
  old: "return h.hasTwoSchedules() && h.indexTried(resource) < 0"
  new: "return false"
  test: dispatcher.TestFailedTestsDelayNoOtherResource

resource tests fill the slots:
  guarantee: A failing resource does not hold the effects of others
  file: dispatcher/internal/scheduler/standing.go
  old: "max(1, n.Slots/slotsPerTest)"
  new: "n.Slots"
  test: dispatcher.TestSimultaneousTestsDelayNoOtherResource

resource counts twice:
  guarantee: A failing resource does not hold the effects of others
  file: aggregate/pause_hold.go
  old: "if pacing.PerResource != nil {"
  new: "if false {"
  test: aggregate.TestResourceCountsOnceTowardHold

resource delays the others:
  guarantee: A failing resource does not hold the effects of others
  file: dispatcher/internal/scheduler/scheduler.go
  old: "isEnough = e.lane.PerResource.IsSet ||"
  new: "isEnough ="
  test: dispatcher.TestRetryAfterDelaysOnlyItsResource

resource is released by another:
  guarantee: A failing resource gets only tests
  file: dispatcher/internal/scheduler/health.go
  old: "h.testAt = h.failedAt.Add(firstTestDelay)"
  new: "h.clearBefore(claim)"
  test: dispatcher.TestOthersDoNotEndTheHoldOfAResource

resource is hidden in a cohort:
  guarantee: A failing resource gets only tests
  file: aggregate/waiting_reports.go
  old: "if standIn.HeldResources == nil {"
  new: "if true {"
  test: embedded/internal/holdreason.TestHeldResourceIsReportedBesideHealthyOnes

resource outlasts the outage:
  guarantee: The end of an outage releases
  file: dispatcher/internal/scheduler/health.go
  old: "if !failed.Less(claim) {"
  new: "if failed != claim {"
  test: dispatcher.TestEndOfOutageReleasesHeldResources

only task is held:
  guarantee: A failing task gets only tests
  file: dispatcher/internal/scheduler/health.go
  old: "return s.failsAlone(key)"
  new: "return s.health.records[key].hasFailedEnough()"
  test: dispatcher.TestTaskIsHeldOnlyForItsOwnFailures

failing task delays the untried:
  guarantee: A failing task gets only tests
  file: dispatcher/internal/scheduler/probe.go
  old: "if !n.Hold.IsInForce || !n.isPoorProbe(task) ||"
  new: "if true ||"
  test: dispatcher.TestTaskThatFailsFirstHoldsNobody

new leader sends before it knows the holds:
  guarantee: A new leader restores the holds
  file: dispatcher/internal/scheduler/choice.go
  old: " || n.AwaitsRestore {"
  new: " {"
  test: dispatcher.TestNewLeaderRestoresHolds

throttled probe doubles the delay:
  guarantee: The end of an outage releases
  file: aggregate/pause_hold.go
  old: "if !isThrottled {"
  new: "if true {"
  test: dispatcher.TestThrottledTestKeepsNoLongDelay

resource exceeds its concurrency:
  guarantee: Each resource keeps the pace
  file: dispatcher/internal/scheduler/standing.go
  old: "p.running >= n.PerResource.Slots"
  new: "p.running > n.PerResource.Slots"
  test: dispatcher.TestHangingResourceKeepsToItsSlots

claim overtakes a result:
  guarantee: A claim never overtakes the previous result of its send slot
  file: dispatcher/internal/scheduler/handover.go
  old: return h.from
  new: return ""
  test: dispatcher.TestClaimCannotOvertakeTheResultOfItsSlot

slot is freed before its result:
  guarantee: A claim never overtakes the previous result of its send slot
  file: dispatcher/internal/scheduler/handover.go
  old: q.offers = append(q.offers, e.Handover)
  new: q.running--
  test: dispatcher.TestClaimCannotOvertakeTheResultOfItsSlot

resource exceeds its rate:
  guarantee: Each resource keeps the pace
  file: dispatcher/internal/scheduler/scheduler.go
  old: "wait = e.pace.rate.reserve(s, now, own)"
  new: "wait = 0"
  test: dispatcher/internal/scheduler.TestUnsentEffectFreesOnlyTheLatestTurn

resource is left aside:
  guarantee: Each resource keeps the pace
  file: dispatcher/internal/scheduler/ranges.go
  old: "if len(entries) == 0 {"
  new: "if false {"
  test: dispatcher/internal/scheduler.TestNoEffectIsLeftAside

late sends leave together:
  guarantee: An operation's `rate` limits the sends
  file: dispatcher/internal/scheduler/rate.go
  old: Sub(now) <= maxLateness
  new: Sub(now) <= time.Hour
  test: dispatcher.TestSuspendedProcessKeepsTheRate

tasks take no turns:
  guarantee: A task's waiting effects leave
  file: dispatcher/internal/scheduler/fairqueue.go
  old: "if e.Slots == 1 {"
  new: "if true {"
  test: dispatcher/internal/scheduler.TestTasksTakeTurns

missing secret ends effects:
  guarantee: A missing secret holds the effects that wait for their service
  file: dispatcher/render.go
  old: "&missing) && ticket.WaitsForService"
  new: "&missing) && false"
  test: dispatcher.TestMissingSecretHoldsEffects

missing secret unbinds permits:
  guarantee: A permit that is issued while a secret is missing keeps the operation's account
  file: aggregate/secret.go
  old: "given.SHA256 = last.SHA256"
  new: "given.SHA256 = \"\""
  test: dispatcher.TestMissingSecretHoldsEffects

waits for late replies are unbounded:
  guarantee: An executor's reply after the deadline settles the effect as late
  file: dispatcher/natscall/late.go
  old: "l.bytes += w.bytes"
  new: "l.bytes += 0"
  test: dispatcher/natscall.TestListenerGivesUpOldAndExcessWaits

executor receives the check:
  guarantee: The check for an executor delivers nothing to one
  file: dispatcher/natscall/connect.go
  old: "{\"true\"}"
  new: "{\"false\"}"
  test: dispatcher/natscall.TestConnectFindsExecutorWithoutDelivering

progress is ignored:
  guarantee: A backlog's wait counts from its latest progress
  file: embedded/internal/holdreason/waits.go
  old: "max(from, moved.Add(interval))"
  new: "min(from, moved.Add(interval))"
  test: embedded/internal/holdreason.TestWaitCountsFromLatestProgress

forecast ignores the pace:
  guarantee: The forecast of expiries uses the observed pace
  file: embedded/internal/monitor/forecast.go
  old: "p.Sends >= minObservedSends"
  new: "false"
  test: embedded/internal/holdreason.TestForecastUsesObservedPace

payload of a retry is tidied:
  guarantee: The payload of a step that awaits an operator's retry is kept
  file: aggregate/ledger/sealed/needed.go
  old: "state.AwaitsOperatorRetry(e, at)"
  new: "false"
  test: aggregate/ledger/sealed.TestTidyKeepsPayloadThatNeedsAttention

sleeping sweep ignores deadlines:
  guarantee: An idle node records an expiry when it is due
  file: aggregate/ledger/sweep.go
  old: " || isSweepDue(state, soon) {"
  new: " || soon == 0 {"
  test: aggregate/ledger.TestSleepingSweepMeetsDeadline

already sent key is requested:
  guarantee: Nothing is sent with a key that the owner
  file: aggregate/approval_lifts.go
  old: "if tx.s.isAlreadySentAt(e, tx.in.At) {"
  new: "if false {"
  test: aggregate.TestAlreadySentKeyStopsEveryWayToSend

already sent key is claimed:
  guarantee: Nothing is sent with a key that the owner
  file: aggregate/sending.go
  old: "if s.isAlreadySent(e) {"
  new: "if false {"
  test: aggregate.TestAlreadySentKeyStopsEveryWayToSend

already sent key lapses for a retry:
  guarantee: Nothing is sent with a key that the owner
  file: aggregate/retry.go
  old: "s.isAlreadySent(e) || s.hasRival"
  new: "s.hasRival"
  test: aggregate.TestAlreadySentKeyStopsEveryWayToSend

exit code counts after a signal:
  guarantee: "`effectd once` trusts no exit code"
  file: cmd/effectd/internal/once/once.go
  old: "case end.received != 0"
  new: "case end.received < 0"
  test: cmd/effectd/internal/once.TestExitCodeProvesNothingAfterSignal

key is freed beside a running child:
  guarantee: "`effectd once` trusts no exit code"
  file: cmd/effectd/internal/once/once.go
  old: "case !end.hasChildren:"
  new: "default:"
  test: cmd/effectd/internal/once.TestRunningChildKeepsTheKey

already sent key is skipped if known:
  guarantee: Nothing is sent with a key that the owner
  file: embedded/internal/sentkeys/sentkeys.go
  old: "status <= aggregate.KeySeen"
  new: "status < aggregate.KeySeen"
  test: embedded/internal/sentkeys.TestKnownKeyIsRecordedUnlessItIsTaken

already sent keys from the wrong column:
  guarantee: Nothing is sent with a key that the owner
  file: embedded/internal/sentkeys/sentkeys.go
  old: "summary.Known == 0 &&"
  new: "summary.Known < 0 &&"
  test: embedded/internal/sentkeys.TestFileMustReachBackOnceTheLogHasASend

sent step hides its business key:
  guarantee: A step that was already sent
  file: aggregate/restore_alreadysent.go
  old: "if key == \"\" || !tx.s.hasSentKeys(o) {"
  new: "if true {"
  test: aggregate.TestAlreadySentStepStopsOtherStepsOfItsAction

sent step of a lost task hides its business key:
  guarantee: A step that was already sent
  file: aggregate/restore_alreadysent.go
  old: "sent == nil || sent.HasRevealed"
  new: "sent == nil || !sent.HasRevealed"
  test: aggregate.TestAlreadySentStepStopsOtherStepsOfItsAction

wrong clock allows a resubmission:
  guarantee: An effect that was claimed before the clock
  file: aggregate/unknown_resubmit.go
  old: "if s.hasUncertainKeyAge(e) {"
  new: "if false {"
  test: aggregate.TestWrongClockPreventsResubmissionAndAbsence

wrong clock exceeds a limit:
  guarantee: An effect that a wrong clock admitted over a limit
  file: aggregate/sending.go
  old: "kind == byClaim && s.isOverLimitByConfirmedClock(e, at)"
  new: "false"
  test: aggregate.TestConfirmedClockStopsEffectOverLimit

wrong clock proves not found:
  guarantee: An effect that was claimed before the clock
  file: aggregate/unknown_absence.go
  old: "case s.HasUncertainSendTime(e):"
  new: "case false:"
  test: aggregate.TestWrongClockPreventsResubmissionAndAbsence

wrong clock proves an empty list:
  guarantee: An effect that was claimed before the clock
  file: reconciler/clock.go
  old: "if r.hasUncertainSendTime(q.effect) {"
  new: "if false {"
  test: reconciler.TestQueryUnderWrongClockProvesNoAbsence

wrong clock reaches the service:
  guarantee: An effect that was claimed before the clock
  file: reconciler/attempt.go
  old: "q.clock.WallTime(e.SentAt())"
  new: "e.SentAt()"
  test: reconciler.TestQueryUnderWrongClockProvesNoAbsence

hint expands the run ID:
  guarantee: A hint names the same run
  file: cmd/effectd/internal/cli/hints_effect.go
  old: 'return strings.Join(lines, "\n  → ")'
  new: 'return strings.ReplaceAll(strings.Join(lines, "\n  → "), "RUN", string(x.RunID))'
  test: cmd/effectd/internal/e2e.TestRetryHintNamesSameStep

loser of the claim sends:
  guarantee: An admitted effect is claimed once
  file: dispatcher/claim.go
  old: if !won.Claimed {
  new: if !won.Claimed && !won.Repeat {
  test: dispatcher.TestNoSendIfAnotherNodeWinsClaim

claim of a crashed process counts as not sent:
  guarantee: No effect reaches the service twice
  file: aggregate/unsent_sweep.go
  old: "tx.markLost(e)"
  new: "tx.settleWithEvidence(e, events.SystemActor, Result{Outcome: events.OutcomeNoEffect, Reason: events.ReasonNotSent, Evidence: events.Evidence{Source: \"ledger\", At: tx.in.At}}, settleOptions{})"
  test: embedded/internal/recoverytest.TestInvariantsHoldAtEveryCrashPoint

request outlives a killed node:
  guarantee: One send is one request on the wire
  file: dispatcher/httpcall/connection.go
  old: err := socket.ResetOnClose(c.tcp.Conn)
  new: err := error(nil)
  test: dispatcher/httpcall.TestUnsentRequestDiesWithTheProcess

request outlives an early answer:
  guarantee: One send is one request on the wire
  file: dispatcher/httpcall/do.go
  old: writeErr = socket.AwaitDelivery(ctx, conn.tcp.Conn)
  new: writeErr = nil
  test: dispatcher/httpcall.TestEarlyAnswerLeavesNothingToSend

lost request is resent:
  guarantee: One send is one request on the wire
  file: dispatcher/httpcall/do.go
  old: answer, end := exchange(ctx, conn, request, opts)
  new: |-
    answer, end := exchange(ctx, conn, request, opts)
    if answer.Sent == Lost {
      if again, err := connect(ctx, request.origin, opts, opts.Now()); err == nil {
        context.AfterFunc(ctx, again.interrupt)
        answer, _ = exchange(ctx, again, request, opts)
      }
    }
  test: dispatcher/httpcall.TestCloseWithoutResponseIsNotRetried

program starts after the deadline:
  guarantee: One send is one request on the wire
  file: dispatcher/execcall/do.go
  old: if !opts.Now().Before(opts.Deadline) {
  new: if false {
  test: dispatcher/execcall.TestProgramIsNotStartedAfterDeadline

create replaces a file:
  guarantee: One send is one request on the wire
  file: dispatcher/filewrite/do.go
  old: t.parent.Link(t.temp, t.name)
  new: t.parent.Rename(t.temp, t.name)
  test: dispatcher/filewrite.TestOneConcurrentCreateSucceeds

tool is called again after an error:
  guarantee: An MCP tool is called at most once
  file: dispatcher/mcpcall/session.go
  old: 'return s.send(ctx, request{ID: s.link.lastID.Add(1), Method: "tools/call"'
  new: |-
    if a := s.send(ctx, request{ID: s.link.lastID.Add(1), Method: "tools/call", Params: params}, header, deadline); a.Reason != events.ReasonUnclassified {
      return a
    }
    return s.send(ctx, request{ID: s.link.lastID.Add(1), Method: "tools/call"
  test: dispatcher/mcpcall.TestDocumentedOutcomes

pinned schema is ignored:
  guarantee: An MCP tool is called at most once
  file: dispatcher/mcp.go
  old: sum != want.SchemaSHA256 {
  new: sum == "" {
  test: dispatcher.TestToolMustMatchItsPinnedSchema

deadline is not checked after dialing:
  guarantee: The claim's deadline is checked just before the send
  file: dispatcher/httpcall/connection.go
  old: if !now.Before(opts.Deadline) {
  new: if false {
  test: dispatcher/httpcall.TestNothingIsSentIfDeadlinePassesAfterDial

deadline starts after the claim:
  guarantee: The claim's deadline is checked just before the send
  file: dispatcher/dispatch.go
  old: d.send(ctx, e, ready, claim.deadline)
  new: d.send(ctx, e, ready, d.cfg.Now().Add(ready.contract.Timeout))
  test: dispatcher.TestDeadlineStartsBeforeClaim

copy of a node is not recognized:
  guarantee: A copy of a data directory does not run concurrently
  file: embedded/internal/leadership/probe.go
  old: r.leader.Incarnation != self.Incarnation
  new: r.leader.Incarnation == self.Incarnation
  test: embedded/internal/leadership.TestStartingNodeFindsLeader

retried claim is granted again:
  guarantee: A claim that was abandoned
  file: aggregate/ledger/peer/winners.go
  old: _, known := w.known[nonce]; known
  new: _, known := w.known[nonce]; known && false
  test: embedded/internal/clustertest.TestRetriedClaimIsGrantedOnce

ended incarnation claims:
  guarantee: Once an incarnation of a node has ended
  file: aggregate/sending.go
  old: "if tx.s.hasIncarnationEnded(c.Dispatcher) {"
  new: "if false {"
  test: aggregate.TestEveryCommandInEveryState

collected request looks new:
  guarantee: A repeated request refers to the same step
  file: aggregate/request.go
  old: 'case known == nil:'
  new: 'case known == nil || known.Collected:'
  test: aggregate.TestEveryCommandInEveryState

unacknowledged claim is sent:
  guarantee: Nothing is sent before the log has acknowledged the claim
  file: dispatcher/claim.go
  old: won, err := d.claim(ctx, e, nonce, ready)
  new: |-
    won, err := d.claim(ctx, e, nonce, ready)
    if err != nil {
      won.State, won.Claimed, err = d.ledger.State(), true, nil
    }
  test: dispatcher.TestLostAcknowledgmentSendsNothing

closing connection is reused:
  guarantee: A connection is reused only with
  file: dispatcher/httpcall/do.go
  old: end == connReusable
  new: end != connBroken
  test: dispatcher/httpcall.TestConnectionIsReusedOnlyWhenSafe

former leader writes:
  guarantee: A former leader never writes to the log
  file: aggregate/ledger/writer.go
  old: '!l.state.Load().Head().Succeeded(l.cfg.Writer)'
  new: 'true'
  test: embedded/internal/leadership.TestFormerLeaderDoesNotWrite

guard relays a batch with a call:
  guarantee: A guarded write is sent only with its claim
  file: cmd/effectd/internal/guard/message.go
  old: "case isInBatch:"
  new: "case false:"
  test: cmd/effectd/internal/guard.TestAmbiguousInputIsRefused

guard allows a tool in --ask:
  guarantee: A tool that guard must ask about is never allowed
  file: cmd/effectd/internal/guard/choices.go
  old: "return asksFor(pattern, g.Name, tool)"
  new: "return false"
  test: cmd/effectd/internal/guard.TestAskOverridesOtherChoices

guard takes any 403 as proof:
  guarantee: No HTTP error but a 403 for a missing scope
  file: cmd/effectd/internal/guard/remote/http.go
  old: http.StatusForbidden && asksForScope(resp)
  new: http.StatusForbidden
  test: cmd/effectd/internal/guard/remote.TestNoCallIsSentTwice

guard leaves the ledger in the home:
  guarantee: A guard that lacks `XDG_STATE_HOME`
  file: cmd/effectd/internal/workstation/ledger.go
  old: err == nil && !hasLedger(inState)
  new: err == nil && false
  test: cmd/effectd/internal/e2e.TestGuardWithoutVariablesKeepsItsSteps

guard confirms the clock beside an unknown call:
  guarantee: A guard confirms no clock
  file: cmd/effectd/internal/guard/local/sleep.go
  old: return x.UpdatedAt >= since
  new: return false
  test: cmd/effectd/internal/e2e.TestGuardConfirmsOnlyAHarmlessSleep

guard sends a canceled write:
  guarantee: A guarded write is sent only with its claim
  file: cmd/effectd/internal/guard/perform.go
  old: return context.Cause(w.ctx)
  new: return nil
  test: cmd/effectd/internal/guard.TestUnsentWritesAreGivenUp

guard continues without authority:
  guarantee: A guarded write is sent only with its claim
  file: cmd/effectd/internal/guard/perform.go
  old: claim.Check(g.ctx); err != nil
  new: claim.Check(g.ctx); false
  test: cmd/effectd/internal/guard.TestEachInputRequestAllowsOneContinuation

guard takes a result after the client's exit as delivered:
  guarantee: A guarded write whose result was lost
  file: cmd/effectd/internal/guard/delivery.go
  old: context.Cause(g.ctx), errClientGone
  new: context.Cause(g.ctx), errServerGone
  test: cmd/effectd/internal/guard.TestResultAfterTheClientsExitIsLost

guard ignores a cancellation that crosses the result:
  guarantee: A guarded write whose result was lost
  file: cmd/effectd/internal/guard/delivery.go
  old: answered != nil && !isRoutine
  new: answered != nil && isRoutine
  test: cmd/effectd/internal/guard.TestLostResultIsNotRepeatedUnasked

guard forgets a call with an earlier digest:
  guarantee: A guarded write is sent only with its claim
  file: aggregate/approval_calldigest.go
  old: 'if digest == "" && protectsCalls(op) {'
  new: 'if protectsCalls(op) {'
  test: aggregate.TestRepeatedCallIsRecognizedUnderAnyDigest

guard repeats an unknown call unasked:
  guarantee: A guarded write is sent only with its claim
  file: aggregate/request.go
  old: "tx.checkUnreviewedCall(about, c.Sealing); refusal != nil"
  new: "tx.checkUnreviewedCall(about, c.Sealing); false"
  test: aggregate.TestPolicyPermitsNoRepeatOfAnOpenGuardedCall

# Durability and proven outcomes

every lost send counts as a read:
  guarantee: An effect whose response is lost is settled as
  file: aggregate/result.go
  old: "case e.State == wire.StateDispatched && tx.s.isReadOnly(e):"
  new: "case e.State == wire.StateDispatched && (tx.s.isReadOnly(e) || over):"
  test: aggregate.TestEveryCommandInEveryState

success needs no evidence:
  guarantee: No success is recorded without the evidence
  file: aggregate/unknown_operator.go
  old: if lacks == "" {
  new: if true {
  test: aggregate.TestSuccessRequiresMandatoryEvidence

second reference is no contradiction:
  guarantee: Evidence that differs in outcome, reference or cost
  file: aggregate/evidence.go
  old: (retried || !isLateAcceptance)
  new: retried
  test: aggregate.TestEvidenceThatDiffersIsAContradiction

cost above a job's correction is ignored:
  guarantee: Evidence that differs in outcome, reference or cost
  file: aggregate/evidence.go
  old: return amount > corrected
  new: return amount > corrected && false
  test: aggregate.TestCostOfAJobIsComparedWithAnEarlierCorrection

completion erases another payment:
  guarantee: Evidence that differs in outcome, reference or cost
  file: aggregate/unknown_job.go
  old: isSuccessByService && len(completed.StatedCost) > 0
  new: isSuccessByService && false
  test: aggregate.TestCompletionKeepsTheAlarmAndCostOfAnotherPayment

delayed correction is applied:
  guarantee: A cost falls only through
  file: aggregate/evidence_correct.go
  old: statement.Number != n+1
  new: statement.Number > n+1
  test: aggregate.TestWrongCorrectionIsRefused

cost is lowered without a signature:
  guarantee: A cost falls only through
  file: aggregate/unknown_operator.go
  old: c.Cost[u] < e.Prepared.Binding.MaxCost[u] ||
  new: ''
  test: aggregate.TestOperatorStatesTheCost

corrected job is free by default:
  guarantee: A cost falls only through
  file: events/wire/operator.go
  old: charged[unit] == 0
  new: charged[unit] < 0
  test: aggregate.TestCorrectedJobIsSettledOnlyAtAStatedCost

# Reconciliation

operator settles its own effect:
  guarantee: Logged attempts run one at a time
  file: aggregate/unknown.go
  old: if e.isOwnedBy(user) {
  new: if false {
  test: aggregate.TestOperatorCannotActOnOwnEffect

not found is proof while a program runs:
  guarantee: '"Not found" is proof only if'
  file: aggregate/unknown_absence.go
  old: '&& !hasProgramExited(e)'
  new: '&& false'
  test: aggregate.TestNotFoundIsInconclusiveUntilProgramExits

settling window ends during the query:
  guarantee: '"Not found" is proof only if'
  file: aggregate/unknown_absence.go
  old: "e.Running().StartedAt >= term.from"
  new: "tx.in.At >= term.from"
  test: aggregate.TestNotFoundIsJudgedAtTheStartOfTheQuery

absence counts at once:
  guarantee: An absence frees a step only
  file: aggregate/unknown_absence.go
  old: 'case r.showsNoRecord():'
  new: 'case false:'
  test: reconciler.TestEachRuleWaitsForItsProof

absence counts without a window:
  guarantee: An absence frees a step only
  file: aggregate/unknown_absence.go
  old: 'case window <= 0:'
  new: 'case false:'
  test: reconciler.TestEachRuleWaitsForItsProof

absence of an ended query counts:
  guarantee: An absence frees a step only
  file: aggregate/unknown.go
  old: "case isQuery && tx.s.isLateAbsence"
  new: "case false && isQuery && tx.s.isLateAbsence"
  test: reconciler.TestEachRuleWaitsForItsProof

absence completes a job:
  guarantee: An absence frees a step only
  file: reconciler/doubt.go
  old: 'case v.Retry:'
  new: 'case false:'
  test: reconciler.TestEachRuleWaitsForItsProof

absence from a cache counts:
  guarantee: An absence frees a step only
  file: reconciler/doubt.go
  old: 'if found.IsCached {'
  new: 'if false {'
  test: reconciler.TestCachedAnswerProvesNoAbsence

absence named failed counts at once:
  guarantee: An absence frees a step only
  file: aggregate/operation/norecord.go
  old: 'byComparison && r.holdsForAnotherEffect(v)'
  new: 'false'
  test: reconciler.TestFailureCountsAtOnceOnlyIfItIdentifiesARecord

absence counts after the key has expired:
  guarantee: An absence frees a step only
  file: aggregate/unknown_absence.go
  old: 'endsTooLate || at >= e.Claim.IdempotencyUntil'
  new: 'endsTooLate'
  test: reconciler.TestAbsenceLeadsToARetryOnlyWhileTheKeyIsRetained

absences are retried without a limit:
  guarantee: An absence frees a step only
  file: aggregate/retry_keeptrying.go
  old: '>= maxAttemptsAfterAbsence'
  new: '> maxAttemptsAfterAbsence'
  test: reconciler.TestLedgerMakesFiveAttemptsAfterAbsences

an earlier attempt ends the next one:
  guarantee: An absence frees a step only
  file: aggregate/unknown_absence.go
  old: 'r.mayShowRecord() && s.mayBeEarlierRecord(e, r.Result)'
  new: 'false'
  test: reconciler.TestRecordOfAnEarlierAttemptIsAnAbsence

an item of a list hides another:
  guarantee: An absence frees a step only
  file: aggregate/operation/items.go
  old: 'case ok && own.weight() > verdict.weight():'
  new: 'case false:'
  test: reconciler.TestEarlierAttemptsRecordHidesNoOther

a gap hides no attempt:
  guarantee: An absence frees a step only
  file: aggregate/unknown_absence.go
  old: 'return isHidden &&'
  new: 'return false && isHidden &&'
  test: reconciler.TestRecordFromBeforeAGapHidesNoLostAttempt

key is resent without a margin:
  guarantee: An unknown effect is resubmitted only
  file: aggregate/unknown_resubmit.go
  old: deadline.Add(resubmitMargin) >=
  new: deadline >=
  test: aggregate.TestResubmitRequiresKeyRetention

replaced effect is resubmitted:
  guarantee: A resubmission needs everything that a claim needs
  file: aggregate/sending.go
  old: "kind == byResubmission && s.hasRival(e, forResubmission, at)"
  new: "false"
  test: aggregate.TestReplacedEffectIsNotResubmitted

resubmitted after a gap:
  guarantee: A resubmission needs everything that a claim needs
  file: aggregate/sending.go
  old: kind == byResubmission && s.precedesGap(e)
  new: 'false'
  test: aggregate.TestEffectBeforeGapIsNotResubmitted

settled during a resubmission:
  guarantee: An operator cannot record that an effect failed or did not happen
  file: aggregate/unknown_operator.go
  old: c.Outcome != events.OutcomeSucceeded
  new: c.Outcome == events.OutcomeUnknown
  test: aggregate.TestOnlySuccessIsSettledDuringResubmission

key released during a resubmission:
  guarantee: An operator cannot record that an effect failed or did not happen
  file: aggregate/evidence_correct.go
  old: underway != nil && c.ReleaseKey
  new: underway != nil && false
  test: aggregate.TestKeyIsNotReleasedDuringResubmission

key released while a job is running:
  guarantee: A business key cannot be released while an accepted job has no result
  file: aggregate/evidence.go
  old: len(e.RunningJobs) > 0 || e.corroboratedJob() == jobRunning
  new: len(e.RunningJobs) > 0
  test: aggregate/audit.TestJobAfterOperatorsSettlementKeepsTheKey

webhook proves any outcome:
  guarantee: A webhook is evidence only with
  file: aggregate/unknown_job.go
  old: ' || !op.Contract.Webhook.Proves(c.Result.Outcome)'
  new: ''
  test: aggregate.TestWebhookWithUndeclaredOutcomeIsRejected

no_effect is stated without a signature:
  guarantee: An operator's statement that nothing happened
  file: aggregate/unknown_operator.go
  old: if c.Outcome == events.OutcomeNoEffect {
  new: if false {
  test: embedded/internal/effecttest.TestOperatorCanSettleUnknownEffect

unlisted error proves no effect:
  guarantee: "An error code that a bundled contract"
  file: aggregate/operation/classify.go
  old: "verdict, ok := c.applyRules(rules, v)"
  new: "verdict, ok := c.applyRules(rules, v)\n\tif !ok && v.response.Status == 400 {\n\t\tverdict.Outcome, ok = \"no_effect\", true\n\t}"
  test: cmd/effectd/internal/servicetest.TestUnlistedErrorCodesProveNothing

# Retries

late result allows a retry after a resubmission:
  guarantee: Only an attempt that provably did not happen
  file: aggregate/retry.go
  old: e.Settled.AttemptID == "" && e.wasResubmitted()
  new: 'false'
  test: aggregate.TestOutcomeDeterminesRetryability

ledger retry extends the expiry:
  guarantee: "The ledger's own retry has the same"
  file: aggregate/retry_keeptrying.go
  old: "expires, credential"
  new: "tx.s.operatorExpiry(e, tx.s.destinationOf(e).contract, tx.in.At), credential"
  test: aggregate.TestLedgerRetriesWithTheSameRequest

ledger retry ignores the advice:
  guarantee: "The ledger never retries past an approval,"
  file: aggregate/retry_keeptrying.go
  old: "tx.s.stepAdvice(attempts, tx.in.At) != wire.AdviceRetry"
  new: "false"
  test: aggregate.TestLedgerDoesNotRetryPastAControl

operator approves own retry:
  guarantee: "An operator retries only what the producer"
  file: aggregate/user.go
  old: "r != nil && r.ByUserID != \"\""
  new: "r != nil && false"
  test: aggregate.TestOperatorRetriesOnlyWhatTheProducerCould

operator retry extends the expiry:
  guarantee: "An operator's retry never outlives the expiry"
  file: aggregate/retry_operator.go
  old: "cmp.Or(s.requestedExpiry(e), Never)"
  new: "Never"
  test: aggregate.TestOperatorNeverExtendsTheProducersExpiry

collection ends the need for attention:
  guarantee: "Work that is not done, underway or"
  file: aggregate/collection.go
  old: "n.Cause, n.ConcernFrom = c.Cause, c.From"
  new: "n.ConcernFrom = c.From"
  test: aggregate.TestEndedWorkNeedsAttentionUntilItIsDismissed

audit lets the ledger retry anything:
  guarantee: "`verify` finds a retry by the ledger"
  file: aggregate/audit/keeptrying.go
  old: "require(a.keepsTrying(previous),"
  new: "require(true,"
  test: aggregate/audit.TestAuditDetectsForgedRetriesByAnOperator

retry gets a new key:
  guarantee: Every retry sends the same request
  file: aggregate/request.go
  old: c.previous.nextRetry(), c.previous.Prepared.Binding.IdempotencyKey
  new: c.previous.nextRetry(), b.IdempotencyKey
  test: aggregate.TestRetrySendsTheSameRequest

redelivered retry retries again:
  guarantee: All copies of a request with `retry_of`
  file: aggregate/retry.go
  old: return c.RetryOf == p.latest().EffectID
  new: return true
  test: aggregate.TestCopiesOfRetryOfCreateOneAttempt

once runs an unknown key again:
  guarantee: Go's `Once` runs its function only with a grant
  file: events/client/once.go
  old: case e.Granted
  new: case e.Granted, e.State == wire.StateUnknown
  test: events/client.TestOnceSharedCases

once overlooks a send on a kept connection:
  guarantee: Go's `Once` trusts a failure to connect only if
  file: events/client/sendwatch.go
  old: "w.hasConn = true\n\tw.endsWithBody = false"
  new: "w.hasConn = false\n\tw.endsWithBody = false"
  test: events/client.TestRefusalAfterServiceActsAndDiesProvesNothing

once trusts an unobserved dial:
  guarantee: Go's `Once` trusts a failure to connect only if
  file: events/client/sendwatch.go
  old: return errors.Is(failure, err)
  new: return err != nil
  test: events/client.TestOnceSharedSendCases

once overlooks a request that is connecting:
  guarantee: Go's `Once` trusts a failure to connect only if
  file: events/client/sendwatch.go
  old: w.steps > 0 || len(w.failures)+w.givenUp < w.tries
  new: w.steps < 0
  test: events/client.TestOnceSharedSendCases

once overlooks a request that waits for its tunnel:
  guarantee: Go's `Once` trusts a failure to connect only if
  file: events/client/sendwatch.go
  old: currentGoroutine() != w.goroutine
  new: currentGoroutine() == ""
  test: events/client.TestOnceFreesKeyForFailureBeforeTheRequest

once overlooks a connection without its context:
  guarantee: Go's `Once` trusts a failure to connect only if
  file: events/client/sendwatch_goroutines.go
  old: strings.Contains(stack, label)
  new: strings.HasPrefix(stack, label)
  test: events/client.TestOnceSeesConnectionOpenedWithoutItsContext

once trusts every code:
  guarantee: In Go, no lost response of gRPC or SMTP
  file: events/client/once_codes.go
  old: slices.Contains(c.final, code)
  new: code > 0
  test: events/client.TestOnceSharedCodeCases

executor trusts a lost connection:
  guarantee: In Go, no lost response of gRPC or SMTP
  file: events/client/serve.go
  old: return findDoubt(err, isDecline, sends)
  new: return findDoubt(nil, isDecline, sends)
  test: events/client.TestLostResponsesOfGRPCAndSMTPProveNothing

once overlooks a nested call:
  guarantee: Go's `Once` frees a key only if nothing was done
  file: events/client/once_perform.go
  old: scope.nested.Load() > 0
  new: scope.nested.Load() > 1
  test: events/client.TestOnceNestedCalls

denied request reads as done:
  guarantee: A queued request that reuses a step
  file: events/client/stepcall.go
  old: "if denial := e.RequestError(); denial != nil {"
  new: "if denial := e.RequestError(); denial != nil {\n\t\te.Request = nil\n\t}\n\tif denial := e.RequestError(); denial != nil {"
  test: events/client.TestEarlierEffectIsNotTheResultOfAQueuedRequest

one request retries twice:
  guarantee: One request creates at most one attempt
  file: aggregate/ledger/submit.go
  old: cmd.Decided = true
  new: cmd.Decided = false
  test: aggregate/ledger.TestOneRequestCreatesOneAttempt

repeated step is retried after a success:
  guarantee: An agent that is killed after a payment
  file: aggregate/retry.go
  old: return e.isSettledAsRetryable()
  new: return e.isSettledAsRetryable() || e.hasSucceeded()
  test: aggregate.TestOutcomeDeterminesRetryability

contradicted step is retried:
  guarantee: If the outcome of any attempt is contradicted
  file: aggregate/retry.go
  old: '!s.isContradicted(p)'
  new: '!s.isContradicted(p[len(p)-1:])'
  test: aggregate.TestContradictionEndsTheStep

reserved key is ignored:
  guarantee: A revocation reserves its business key
  file: aggregate/businesskey_rivals.go
  old: "add(rival{kind: rivalDone, keyHolder: h, isReservation: true})"
  new: "_ = h"
  test: aggregate/internal/explorer.TestEveryPlainHistoryOfAPaymentByHand

collection forgets the key to reserve:
  guarantee: A revocation reserves its business key
  file: aggregate/core_apply.go
  old: "c.Keys = s.revocationKeysOf(e)"
  new: "c.Keys = nil"
  test: aggregate.TestRevocationReservesTheKeyUntilItIsReleased

reservation hides a refused request:
  guarantee: A revocation reserves its business key
  file: aggregate/businesskey_rivals.go
  old: "return !r.isReservation"
  new: "return true"
  test: aggregate.TestRevocationReservesTheKeyUntilItIsReleased

revocation takes the key of another step:
  guarantee: A revocation reserves its business key
  file: aggregate/businesskey_reservation.go
  old: "return !attempts.has(r.EffectID)"
  new: "return false"
  test: aggregate.TestRevocationLeavesTheKeyToAnotherStep

audit ignores a reserved key:
  guarantee: A revocation reserves its business key
  file: aggregate/audit/rivals.go
  old: "{k.Holds, k.Reserved}"
  new: "{k.Holds}"
  test: aggregate/audit.TestAuditDetectsForgedReservations

revoked step is retried:
  guarantee: A revoked step is not retried
  file: aggregate/retry.go
  old: e.StepEnded != nil ||
  new: ''
  test: aggregate.TestRevokingRetryableAttemptEndsTheStep

older version avoids the business key:
  guarantee: A revoked step is not retried
  file: aggregate/businesskey.go
  old: newest.Contract.Unique != nil {
  new: newest.Contract.Unique != nil && own.Unique != nil {
  test: aggregate.TestNewestKeyGovernsEveryVersion

audit accepts two retries of one attempt:
  guarantee: '`verify` finds an attempt'
  file: aggregate/audit/retry.go
  old: require(!previous.Retried,
  new: require(true,
  test: aggregate/audit.TestAuditDetectsForgedRetries

hint suggests a new step:
  guarantee: After an attempt ends in a retryable state
  file: cmd/effectd/internal/cli/hints_effect.go
  old: 'submit the same request with --retry " + step'
  new: 'submit it with a new --step"'
  test: cmd/effectd/internal/cli.TestHintDependsOnAttemptOutcome

dropped step vanishes at collection:
  guarantee: A step that ends without its action
  file: aggregate/collection.go
  old: if s.Format() < formatWithNotDoneRecords {
  new: if true {
  test: aggregate.TestWhichStepsAreNotDone

dropped steps are counted from a stale cache:
  guarantee: A step that ends without its action
  file: projector/countcache.go
  old: c.basis == basis && c.from
  new: c.from
  test: projector.TestNotDoneIndexMatchesState

attention is counted from a stale cache:
  guarantee: The list of what needs attention
  file: projector/notdoneindex.go
  old: p.concernChanges++
  new: p.concernChanges = 0
  test: projector.TestNotDoneIndexMatchesState

attention misses an effect that its batch collects:
  guarantee: The list of what needs attention
  file: projector/notdoneindex.go
  old: "case k.Kind == aggregate.KindNotDone:"
  new: "case false:"
  test: projector.TestLateCorrectionIsListedWhereverABatchEnds

attention misses the late job of a replaced attempt:
  guarantee: The list of what needs attention
  file: aggregate/attention.go
  old: "e != nil && e.hasQuietEvidence()"
  new: "e != nil && false"
  test: aggregate.TestLateJobOfAReplacedAttemptNeedsAttention

failed job is collected before the doubt has ended:
  guarantee: The list of what needs attention
  file: aggregate/attention.go
  old: "e.Completion == nil ||"
  new: "true ||"
  test: aggregate.TestFailedJobOutlivesAnEarlierAttemptInDoubt

attention takes a returned attempt for a rival:
  guarantee: The list of what needs attention
  file: aggregate/attention_notdone.go
  old: " || s.isReturnedAttempt(n, r.EffectID))"
  new: ")"
  test: aggregate.TestReturnedAttemptDoesNotHideItsStep

denied correction is hidden by its effect:
  guarantee: A queued request that is denied or stuck
  file: embedded/internal/attention/denied.go
  old: cmp.Or(d.LatestAttempt, d.Replaces)
  new: cmp.Or(d.LatestAttempt)
  test: embedded/internal/attention.TestWhichDenialsNeedAttention

unknown effect is left to a kind without a subscriber:
  guarantee: A receiver of attention
  file: embedded/internal/notify/attention.go
  old: "wire.AttentionUnknown:\n\t\treturn n.isEnabled(home.NotifyUnknown)"
  new: "wire.AttentionUnknown:\n\t\treturn true"
  test: embedded/internal/notify.TestAttentionReportsWhatNoOtherKindDoes

paid invoice is listed as not done:
  guarantee: A step that may have happened, or whose business key
  file: aggregate/attention_notdone.go
  old: n == nil || s.IsSuperseded(n) ||
  new: n == nil ||
  test: aggregate.TestWhichStepsAreNotDone

retry overtakes a denied correction:
  guarantee: A retry of a backlog leaves a step
  file: aggregate/ledger/correction/guard.go
  old: "case newest.Denial != nil &&"
  new: "case false &&"
  test: cmd/effectd/internal/e2e.TestRetryLeavesWorkThatItsProducerHasTakenUp

lost permit counts as a decision:
  guarantee: Work that a later policy ends
  file: aggregate/attention_notdone.go
  old: "!s.isForbidden(e.asNewRequest(), at)"
  new: "!s.isForbidden(e, at)"
  test: aggregate.TestWorkThatALaterPolicyEndsNeedsAttention

# Replacements

stale request replaces the latest attempt:
  guarantee: Only a step's latest attempt is replaced
  file: aggregate/replacement.go
  old: "!c.namesLatestAttempt(s, attempts) || c.Decided ||"
  new: "c.Replaces == \"\" || c.Decided ||"
  test: aggregate/internal/explorer.TestEveryShortHistory

attempt in flight is replaced:
  guarantee: Only a step's latest attempt is replaced
  file: aggregate/replacement.go
  old: "case st.State == wire.StateDispatched:"
  new: "case false:"
  test: aggregate.TestOnlyAnAttemptThatDoesNotStandIsReplaced

refused replacement withdraws the open attempt:
  guarantee: A refused replacement withdraws nothing
  file: aggregate/replacement.go
  old: "case refusal == nil, !isOpen:"
  new: "case true:"
  test: aggregate.TestRefusedReplacementWithdrawsNothing

replacement keeps a declined key:
  guarantee: A replacement gets a new idempotency key
  file: aggregate/replacement.go
  old: "return wasProcessed || s.isStepUndone"
  new: "return false && wasProcessed || s.isStepUndone"
  test: aggregate/internal/explorer.TestEveryShortHistory

every replacement changes the key:
  guarantee: A replacement gets a new idempotency key
  file: aggregate/replacement.go
  old: "return wasProcessed || s.isStepUndone"
  new: "return true || wasProcessed || s.isStepUndone"
  test: aggregate.TestOnlyAnAttemptThatDoesNotStandIsReplaced

superseded payload counts as a repeat:
  guarantee: A repeated request with a superseded payload
  file: aggregate/repeat.go
  old: "if slices.ContainsFunc(p.currentRequest(), c.matchesRequestDigest) {"
  new: "if slices.ContainsFunc(p, c.matchesRequestDigest) {"
  test: aggregate.TestSupersededPayloadChangesNothing

attempt with an earlier key raises no doubt:
  guarantee: Evidence that a replaced attempt happened
  file: aggregate/retry.go
  old: "return attempt.mayHaveHappened()"
  new: "return false"
  test: aggregate/internal/explorer.TestEveryShortHistory

late failure settles the replacement:
  guarantee: A result that may be a replaced attempt's
  file: aggregate/unknown_job.go
  old: "tx.s.mayBeEarlierFailure(e, r)"
  new: "false"
  test: aggregate.TestLateFailureOfAReplacedAttemptSettlesNothing

later key of a step is not already sent:
  guarantee: A step counts as already sent
  file: aggregate/request_binding.go
  old: "range events.MaxStepKeys"
  new: "range 1"
  test: aggregate.TestEveryKeyOfAStepIsRecognizedAsAlreadySent

attempt that is relied on is replaced:
  guarantee: An attempt on which a claimed effect relies
  file: aggregate/replacement.go
  old: "case e.ReliedOn:"
  new: "case false:"
  test: aggregate.TestReplacementMeetsReferences

older attempt without a key is replaced:
  guarantee: An attempt that ended before log format 6
  file: aggregate/replacement.go
  old: "case s.mayHaveOtherName(e):"
  new: "case false:"
  test: aggregate.TestAttemptFromBeforeFormat6NeedsABusinessKey

# Returns

return of another payment frees the key:
  guarantee: A return frees a key
  file: aggregate/evidence_return.go
  old: "case e.ProviderRef() != \"\" && !e.hasSuccessWith(r.ProviderRef):"
  new: "case false:"
  test: aggregate.TestReturnFreesOnlyIfItIsClear

return in spite of other evidence frees the key:
  guarantee: A return frees a key
  file: aggregate/evidence_return.go
  old: "case s.hasOtherEvidence(e):"
  new: "case false:"
  test: aggregate.TestReturnFreesOnlyIfItIsClear

return under a shared key frees the key:
  guarantee: A return frees a key
  file: aggregate/evidence_return.go
  old: "case e.ProviderRef() == \"\" && s.maySharePayment(e):"
  new: "case false:"
  test: aggregate.TestReturnFreesOnlyIfItIsClear

whole amount passes for a fee:
  guarantee: A return frees a key
  file: aggregate/evidence_return.go
  old: "return largest == 0 || !slices"
  new: "return largest >= 0 || !slices"
  test: aggregate.TestFeeIsBelowTheChargeInItsLargestUnit

blind query proves a return:
  guarantee: A return frees a key
  file: aggregate/evidence_step.go
  old: "if s.mayBeOtherReturn(e, c.Result) {"
  new: "if false {"
  test: aggregate.TestQueryThatDoesNotNameTheEffectProvesNoReturn

late fee of a return is ignored:
  guarantee: A returned step costs its fee
  file: aggregate/evidence_return.go
  old: "\treturn more == nil\n"
  new: "\treturn len(more) >= 0\n"
  test: aggregate.TestOrderOfEvidenceDoesNotChangeAReturn

second payment after a return is not charged:
  guarantee: A second payment after a return
  file: aggregate/evidence.go
  old: "case slices.Contains(values, events.DiffersInProviderRef):"
  new: "case false:"
  test: aggregate.TestReturnFreesOnlyIfItIsClear

service settles after an unclear return:
  guarantee: After an unclear return
  file: aggregate/result.go
  old: 'if why := tx.s.deferralCause(e, r); why != "" {'
  new: 'if why := ""; why != "" {'
  test: aggregate.TestOnlyAnOperatorSettlesAfterAnUnclearReturn

deferred evidence is dropped:
  guarantee: After an unclear return
  file: aggregate/result.go
  old: "tx.applyDeferred(e.ID, e.Deferred)"
  new: "tx.applyDeferred(e.ID, nil)"
  test: aggregate.TestOnlyAnOperatorSettlesAfterAnUnclearReturn

operator releases at the whole cost:
  guarantee: An operator's release keeps
  file: aggregate/evidence_correct.go
  old: "case !canBeFee:"
  new: "case false:"
  test: aggregate.TestOperatorRecordsAReturn

success is collected before its return:
  guarantee: A success that can be returned
  file: aggregate/collection.go
  old: "if s.CanBeReturned(e) {"
  new: "if false {"
  test: aggregate.TestSuccessThatCanBeReturnedIsKeptFor90Days

refund is sent after a return:
  guarantee: An effect meets its operation's conditions
  file: aggregate/request_reference.go
  old: " || e.Returned != nil || e.MayBeReturned"
  new: " || e.MayBeReturned"
  test: aggregate.TestReturnStopsAWaitingRefundOrNotice

# The step as a unit

correction names only the latest attempt:
  guarantee: A correction can name any attempt
  file: aggregate/replacement.go
  old: "return attempts.currentRequest().has(c.Replaces)"
  new: "return attempts.latest().EffectID == c.Replaces"
  test: aggregate.TestCorrectionActsOnTheLatestAttempt

stale correction replaces a newer one:
  guarantee: A correction can name any attempt
  file: aggregate/replacement.go
  old: "return attempts.currentRequest().has(c.Replaces)"
  new: "return attempts.has(c.Replaces)"
  test: aggregate.TestCorrectionActsOnTheLatestAttempt

correction in flight stops nothing:
  guarantee: A correction that finds its step in flight
  file: aggregate/replacement.go
  old: "if e == nil || c.lacksDigests(s, e) ||"
  new: "if e == nil || e.State == wire.StateDispatched || c.lacksDigests(s, e) ||"
  test: aggregate.TestCorrectionStopsAnAttemptInFlight

blocked correction stops nothing:
  guarantee: A correction that a pause
  file: aggregate/replacement.go
  old: "if e == nil || c.lacksDigests(s, e) ||"
  new: "if e == nil || e.hasEnded() || c.lacksDigests(s, e) ||"
  test: aggregate.TestBlockedCorrectionStopsWhatAnOperatorCouldSend

withdrawal leaves a correction waiting:
  guarantee: A withdrawal cancels the corrections
  file: aggregate/replacement.go
  old: "return e.Stop.IsWithdrawn"
  new: "return false"
  test: aggregate.TestWithdrawalCancelsAWaitingCorrection

unadmitted later step is overlooked:
  guarantee: An operator does not send a request whose business key
  file: aggregate/retry_reissue.go
  old: "case k != nil && k.LastUnadmitted != nil &&"
  new: "case false && k.LastUnadmitted != nil &&"
  test: aggregate.TestOperatorDoesNotSendWhatALaterStepHasRequested

stopped payload replaces itself:
  guarantee: A stopped request is never retried
  file: aggregate/replacement.go
  old: "if !mayReturn {"
  new: "if false && !mayReturn {"
  test: aggregate.TestCorrectionStopsAnAttemptInFlight

stopped request is reissued:
  guarantee: A stopped request is never retried
  file: aggregate/retry_reissue.go
  old: "case e.isStopped():"
  new: "case false:"
  test: aggregate.TestCorrectionStopsAnAttemptInFlight

late correction is not reported:
  guarantee: A correction that comes too late
  file: aggregate/attention.go
  old: "case e.awaitsCorrection():\n\t\treturn e.StepEnded.At"
  new: "case e.awaitsCorrection() && !s.isDone(e):\n\t\treturn e.StepEnded.At"
  test: aggregate.TestLateCorrectionNeedsAttention

denied correction stops nothing:
  guarantee: A queued correction that is denied
  file: aggregate/replacement.go
  old: "if e == nil || c.lacksDigests(s, e) ||"
  new: "if e == nil || c.Queued != 0 || c.lacksDigests(s, e) ||"
  test: aggregate.TestFaultyCorrectionStopsTheOldRequest

refused direct correction stops nothing:
  guarantee: A direct correction stops the old request
  file: aggregate/replacement.go
  old: "if e == nil || c.lacksDigests(s, e) ||"
  new: "if e == nil || c.Queued == 0 || c.lacksDigests(s, e) ||"
  test: aggregate.TestFaultyCorrectionStopsTheOldRequest

malformed correction stops nothing:
  guarantee: A queued correction that is denied
  file: aggregate/ledger/intake/worker.go
  old: "failure := w.logStop(ctx, r); failure != nil"
  new: "failure := (*wire.Error)(nil); failure != nil"
  test: embedded/internal/effecttest.TestMalformedQueuedCorrectionStopsTheOldRequest

correction with an earlier ID stops nothing:
  guarantee: A correction that names a replaced request
  file: aggregate/replacement.go
  old: "!attempts.has(c.Replaces)"
  new: "!c.namesLatestAttempt(s, attempts)"
  test: aggregate.TestCorrectionWithAnEarlierIDStopsTheStep

copy of an applied correction stops the step:
  guarantee: A correction that names a replaced request
  file: aggregate/replacement.go
  old: "case c.wasApplied(s, attempts), "
  new: "case "
  test: aggregate.TestOnlyTheSameReplacesMakesACopy

return is not recorded:
  guarantee: A return to the stopped payload
  file: aggregate/replacement.go
  old: "return !c.NoRevert && e.isStopped()"
  new: "return false"
  test: aggregate.TestWaitingReturnWins

overtaken correction stops its successor:
  guarantee: A return to the stopped payload
  file: aggregate/replacement.go
  old: "e = s.previousAttempt(e)"
  new: "e = nil"
  test: aggregate.TestWaitingReturnWins

denied step needs no business key:
  guarantee: A step that the policy has denied
  file: aggregate/unsent.go
  old: " && !s.lacksBusinessKey(e)"
  new: ""
  test: aggregate.TestDeniedStepIsReissuedOnlyIfItIsStillWanted

denied step cannot be stopped:
  guarantee: A step that the policy has denied
  file: aggregate/unsent.go
  old: "e.wasDeniedOutright() && !s.survivesPolicyDenial(e)"
  new: "e.wasDeniedOutright()"
  test: aggregate.TestDeniedStepIsReissuedOnlyIfItIsStillWanted

later denied step is overlooked:
  guarantee: A step that the policy has denied
  file: aggregate/retry_reissue.go
  old: "wasNeverAccepted && s.Format() >= formatWithForbiddenRequestsInKeys"
  new: "false"
  test: aggregate.TestDeniedStepIsReissuedOnlyIfItIsStillWanted

return outlives a repeated correction:
  guarantee: A return to the stopped payload
  file: aggregate/replacement.go
  old: "return c.ReceivedAt == 0 &&"
  new: "return false &&"
  test: aggregate.TestCorrectionAfterAWaitingReturnStopsBoth

correction over the budget stops nothing:
  guarantee: A direct correction stops the old request
  file: aggregate/request.go
  old: "return c.stopAfterRefusal(tx, known, refusal)"
  new: "if refusal.Code == wire.BudgetExceeded { return refusal }; return c.stopAfterRefusal(tx, known, refusal)"
  test: aggregate/internal/explorer.TestEveryPlainHistory

malformed direct correction stops nothing:
  guarantee: A direct correction stops the old request
  file: aggregate/ledger/submit.go
  old: "if !isDecoded {"
  new: "if false && !isDecoded {"
  test: embedded/internal/effecttest.TestMalformedDirectCorrectionStopsTheOldRequest

correction outlives a return:
  guarantee: A return to the stopped payload
  file: aggregate/replacement.go
  old: "e.isStopped() && c.Queued == 0 &&"
  new: "false &&"
  test: aggregate.TestReturnWithdrawsALateCorrection

first queued correction is decided unseen:
  guarantee: Of several corrections that wait
  file: aggregate/ledger/intake/stops.go
  old: "if w.corrected[r.step] != 0 {"
  new: "if false {"
  test: aggregate/ledger/intake.TestCorrectionsOfOneStepAreReadBeforeTheFirstIsDecided

earlier waiting correction wins:
  guarantee: Of several corrections that wait
  file: aggregate/replacement.go
  old: "if e.Stop != nil && c.requestedAt"
  new: "if false && c.requestedAt"
  test: aggregate.TestLastOfSeveralWaitingCorrectionsWins

pause refuses a direct correction:
  guarantee: A pause holds a correction
  file: aggregate/replacement.go
  old: "c.ignoresPause = true"
  new: "c.ignoresPause = c.Queued != 0"
  test: aggregate.TestPauseHoldsACorrection

waiting queue is not read ahead:
  guarantee: A pause holds a correction
  file: aggregate/ledger/intake/stops.go
  old: "cursor.through < last; batches--"
  new: "false; batches--"
  test: embedded/internal/effecttest.TestResumeFirstReadsTheQueuedCorrections

new leader sends before it reads the queue:
  guarantee: A new leader reads the queued corrections
  file: aggregate/ledger/correction/reader.go
  old: "hold.queues = r.Queue.TryAllStops(ctx, restored, failures)"
  new: "_ = restored"
  test: embedded/internal/effecttest.TestStartReadsQueuedCorrectionsFirst

unread correction holds nothing:
  guarantee: A new leader reads the queued corrections
  file: aggregate/ledger/correction/reader.go
  old: "return !isFresh && h.queues.Has(producerOf(e))"
  new: "return isFresh && false"
  test: embedded/internal/recoverytest.TestCorrectionInQueueThatIsOffHoldsOnlyItsProducer

explorer finds that no step is reissued:
  guarantee: An operator reissues only a step
  file: aggregate/retry_reissue.go
  old: "case e.IsCall() && s.precedesGap(e):"
  new: "case true: return onlyByCallingAgain; case e.IsCall() && s.precedesGap(e):"
  test: aggregate/internal/explorer.TestEveryPlainHistoryOfAStep

explorer finds that no correction stops a step:
  guarantee: A direct correction stops the old request
  file: aggregate/replacement.go
  old: "if c.Decided || !attempts.has(c.Replaces) {"
  new: "if true || c.Decided || !attempts.has(c.Replaces) {"
  test: aggregate/internal/explorer.TestEveryPlainHistoryOfAStep

withdrawn step is reissued:
  guarantee: An operator reissues only a step
  file: aggregate/retry_reissue.go
  old: "case e.hasEndedAs(events.ReasonWithdrawn):"
  new: "case false:"
  test: aggregate.TestOperatorReissuesOnlyWorkThatIsStillWanted

denied request is reissued:
  guarantee: An operator reissues only a step
  file: aggregate/unsent.go
  old: "return e.loggedReason() == events.ReasonPolicyDenied && e.Permit == nil && !e.IsUndecided"
  new: "return false"
  test: aggregate.TestRequestThatThePolicyDeniesIsDecided

reissue changes the resource:
  guarantee: A reissue takes a newer version
  file: aggregate/retry_reissue.go
  old: "case terms.resource != b.Resource:"
  new: "case false:"
  test: aggregate.TestReissueTakesOnlyAVersionWithTheSameMeaning

reissue ignores the gap:
  guarantee: A step from before a gap is reissued
  file: aggregate/retry_reissue.go
  old: "return until != Never"
  new: "return false"
  test: aggregate.TestStepFromBeforeAGapNeedsItsOperationAllowed

old dead end is reissued:
  guarantee: A dead end from before log format 7
  file: aggregate/retry_reissue.go
  old: "case s.wasDeadEnd(e):"
  new: "case false:"
  test: aggregate.TestDeadEndWithoutABusinessKeyOutlastsTheUpgrade

retry ignores a dismissal:
  guarantee: An operator's retry leaves a step
  file: aggregate/retry_operator.go
  old: "e.StepEnded != nil || e.Dismissed != nil ||"
  new: "e.StepEnded != nil ||"
  test: aggregate.TestRetryIgnoresOnlyTheLedgersOwnChanges

ended step is not closed:
  guarantee: Revoking any attempt closes
  file: aggregate/unsent.go
  old: "case e.isRevoked():"
  new: "case e.isRevoked(), e.State.Terminal():"
  test: aggregate.TestRevocationOfAnyAttemptClosesTheStep

attempt is claimed under a removed token:
  guarantee: The ledger sends no attempt of its own
  file: aggregate/sending.go
  old: "kind == byClaim && e.retriedBy() == events.SystemActor"
  new: "false && e.retriedBy() == events.SystemActor"
  test: aggregate.TestLedgerMakesNoAttemptUnderARemovedToken

ledger uses every attempt:
  guarantee: The ledger's own attempts back off
  file: aggregate/retry_keeptrying.go
  old: "events.MaxAttemptNumber - 10"
  new: "events.MaxAttemptNumber"
  test: aggregate.TestShortDelayFromTheServiceDoesNotUseUpTheAttempts

verdict offers a refused retry:
  guarantee: A verdict offers no remedy
  file: aggregate/advice_remedies.go
  old: "why := r.s.RetryObstacle(e, r.known.Credential, r.at); why != \"\""
  new: "why := r.s.RetryObstacle(e, r.known.Credential, r.at); why != \"\" && !r.standing.retryable"
  test: aggregate.TestExpiredPreparationHasOnlyRemediesThatWork

later policy counts as a decision:
  guarantee: Work that a later policy ends
  file: aggregate/attention_notdone.go
  old: "return s.Format() >= formatWithUndecidedDenials && hasProducer"
  new: "return false && hasProducer"
  test: aggregate.TestWorkThatALaterPolicyEndsNeedsAttention

# Calls

call is submitted:
  guarantee: The node never sends a call
  file: aggregate/call.go
  old: "case o.isByCaller() && !c.isBegin():"
  new: "case false:"
  test: aggregate.TestNodeDoesNotSendACall

call granted to any secret:
  guarantee: A call is granted to one secret
  file: aggregate/call.go
  old: "e.Claim.NonceSHA256 == DigestNonce(secret) && "
  new: ""
  test: aggregate.TestOnlyOneSecretIsGrantedACall

secret wins twice:
  guarantee: A call is granted to one secret
  file: aggregate/sending.go
  old: "wire.StateAdmitted || isSpent {"
  new: "wire.StateAdmitted || isSpent && false {"
  test: aggregate.TestSecretWinsOneAttempt

call granted without the anchor:
  guarantee: A call is granted only after
  file: dispatcher/caller.go
  old: "d.anchorClaim(ctx, s); err != nil {"
  new: "d.anchorClaim(ctx, s); err != nil && false {"
  test: dispatcher.TestCallIsGrantedOnlyWithAnAnchoredClaim

call granted before its delivery:
  guarantee: A call is granted only after
  file: dispatcher/caller.go
  old: "deliveryTimeout) {\n\t\treturn \"the node's"
  new: "deliveryTimeout) && false {\n\t\treturn \"the node's"
  test: dispatcher.TestFusedCallWaitsForTheConsumer

call granted with a damaged admission:
  guarantee: A call is granted only after
  file: dispatcher/caller.go
  old: "(obstacle string) {\n\tif err := verifyAdmission(s, e); err != nil {"
  new: "(obstacle string) {\n\tif err := verifyAdmission(s, e); err != nil && false {"
  test: dispatcher.TestCallWithADamagedAdmissionIsNotGranted

claim fused while the consumer stalls:
  guarantee: A claim shares its admission's entry only
  file: dispatcher/watermark.go
  old: "if w.seq < seq || w.isStopped {"
  new: "if w.isStopped {"
  test: dispatcher.TestFusedCallWaitsForTheConsumer

claim fused while claims are held:
  guarantee: A claim shares its admission's entry only
  file: dispatcher/caller.go
  old: ' && d.cfg.Held() == "" && '
  new: " && "
  test: dispatcher.TestCallsStayUnclaimedWhileClaimsAreHeld

claim fused in a delayed batch:
  guarantee: A claim shares its admission's entry only
  file: aggregate/ledger/writer.go
  old: "w.inFlight == nil && !w.isDelayed"
  new: "w.inFlight == nil"
  test: aggregate/ledger.TestClaimIsFusedOnlyIfNothingIsInItsWay

fused claim appended too late:
  guarantee: A claim shares its admission's entry only
  file: aggregate/ledger/writer.go
  old: " || b.isTooLateForClaims(now)"
  new: ""
  test: aggregate/ledger.TestClaimIsFusedOnlyIfNothingIsInItsWay

stop abandons a fused claim:
  guarantee: A claim shares its admission's entry only
  file: dispatcher/watermark.go
  old: "return w.seq < w.expected"
  new: "return false"
  test: dispatcher.TestStopGrantsAFusedCall

approval starts a call:
  guarantee: Only a call's own producer admits it
  file: aggregate/request.go
  old: "if c.Admit && !c.isBegin() {"
  new: "if c.Admit {"
  test: aggregate.TestProducersShareKeysButNotPermits

call finished with any secret:
  guarantee: Only the claim's holder reports a call's result
  file: aggregate/call_finish.go
  old: "case e.Claim == nil, e.Claim.NonceSHA256 != DigestNonce(c.Nonce):"
  new: "case e.Claim == nil:"
  test: aggregate.TestOnlyOneSecretIsGrantedACall

restart ends a call:
  guarantee: Only the claim's holder reports a call's result
  file: aggregate/unsent_sweep.go
  old: "!e.IsCall() && s.hasIncarnationEnded"
  new: "s.hasIncarnationEnded"
  test: aggregate.TestOnlyOneSecretIsGrantedACall

failure frees a running call:
  guarantee: The service's evidence frees no key
  file: aggregate/call_finish.go
  old: " || !e.Unknown.SendEnded"
  new: ""
  test: aggregate.TestNoQueryFreesACallThatMayBeRunning

earlier failure frees a call:
  guarantee: The service's evidence frees no key
  file: aggregate/call_finish.go
  old: " || e.hasEarlierRequest()"
  new: ""
  test: aggregate.TestServiceEndsOnlyACallThatHasEndedAndHasItsOwnKey

finding frees a call:
  guarantee: A producer's finding settles a call only as a success
  file: aggregate/call_finish.go
  old: "\tcase r.Outcome != events.OutcomeSucceeded:\n"
  new: ""
  test: aggregate.TestFindingSettlesOnlyAnUnknownCallAsASuccess

search frees an abandoned call:
  guarantee: Finding nothing frees a key only
  file: aggregate/call_finish.go
  old: "ended.Ending, ended.SendEnded, ended.EndedAt = d.Ending,"
  new: "ended.Ending, ended.SendEnded, ended.EndedAt = events.EndingComplete,"
  test: aggregate.TestFindingNothingNeedsEveryCondition

search counts from its report:
  guarantee: Finding nothing frees a key only
  file: aggregate/call_finish.go
  old: "tx.s.CallCheck(c.Caller, e, c.SearchedAt)"
  new: "tx.s.CallCheck(c.Caller, e, tx.in.At)"
  test: aggregate/internal/explorer.TestEveryShortHistoryOfCalls

window counts from the deadline:
  guarantee: Finding nothing frees a key only
  file: aggregate/call_finish.go
  old: "cmp.Or(e.Unknown.EndedAt, e.Unknown.Since)"
  new: "cmp.Or(e.Unknown.Since, e.Unknown.EndedAt)"
  test: aggregate.TestFindingNothingNeedsEveryCondition

new leader does not listen:
  guarantee: A function that sends signs of life keeps its key
  file: aggregate/ledger/liveness.go
  old: "return leadsSince.Add(aliveFor)"
  new: "return leadsSince"
  test: aggregate/ledger.TestNewLeaderListensBeforeItFreesAKey

living function is replaced:
  guarantee: A function that sends signs of life keeps its key
  file: aggregate/ledger/liveness.go
  old: "return now.Sub(e.signs.newest(key)) < aliveFor"
  new: "return now.Sub(e.signs.newest(key)) < 0"
  test: aggregate/ledger.TestResumedFunctionBlocksTheNextAttempt

search ignores the policy:
  guarantee: A search finds, counts and hints at only
  file: projector/fieldsearch.go
  old: "return coverage == policy.CoversAll"
  new: "return true"
  test: projector.TestHiddenValuesLeaveNoTraceInReply

revoked call runs after collection:
  guarantee: A collected call runs again only
  file: aggregate/call.go
  old: "kept == nil || kept.Revoked"
  new: "kept == nil"
  test: aggregate.TestCollectedCallKeepsItsKey

# Duplicates

resubmission outwaits its rival:
  guarantee: A rival is judged as of the time of the request
  file: aggregate/businesskey_rivals.go
  old: "rivalDone: rival.isUnnamed}"
  new: "rivalDone: func(r rival) bool { return r.holdsKeyNow() && r.isUnnamed() }}"
  test: aggregate/internal/explorer.TestEveryShortHistory

rival under a former key is overlooked:
  guarantee: A rival is found under the key of every version
  file: aggregate/businesskey_rivals.go
  old: "range s.possibleKeys(e)"
  new: "range []string{e.BusinessKey()}"
  test: aggregate/internal/explorer.TestEveryShortHistory

disputed effect does not take the new key:
  guarantee: A rival is found under the key of every version
  file: aggregate/businesskey_versions.go
  old: "if s.Format() < formatWithRivalsOfAllVersions || old.Settled == nil {"
  new: "if true {"
  test: aggregate/internal/explorer.TestEveryShortHistory

naming one holder is enough:
  guarantee: While an effect holds a business key
  file: aggregate/businesskey.go
  old: named < len(others)
  new: named == 0
  test: aggregate.TestDuplicateNeedsEveryHolderNamed

key is not checked at admission:
  guarantee: While an effect holds a business key
  file: aggregate/admission.go
  old: "if tx.s.isUnapprovedDuplicate(e, tx.in.At) {"
  new: "if false {"
  test: aggregate.TestBusinessKeyAllowsOnlyOneEffect

failure with a cost releases the key:
  guarantee: A key is released only as its contract declares
  file: aggregate/retry.go
  old: ' && !d.CostInvalid && isZeroCost(d.Cost)'
  new: ''
  test: aggregate.TestOutcomeDeterminesBusinessKeyRelease

duplicate reveals the original to anyone:
  guarantee: A key is computed only from exposed fields
  file: aggregate/businesskey_rivals.go
  old: 'case d.SameProducer && c.Actor() == e.Actor():'
  new: 'case c.Actor() == e.Actor():'
  test: aggregate.TestDuplicateRevealsOriginalOnlyToAuthorizedCallers

returned payment is repaid after its repayment was released:
  guarantee: A returned payment has the advice
  file: aggregate/businesskey.go
  old: "return k.LastTaker.EffectID != e.ID &&"
  new: "return false &&"
  test: aggregate.TestAdviceAfterReleasedKey

returned payment is repaid across a gap:
  guarantee: A returned payment has the advice
  file: aggregate/businesskey_release.go
  old: 'case s.precedesGap(e), '
  new: 'case '
  test: aggregate.TestAdviceAfterReleasedKey

step is retried after another one has paid:
  guarantee: A step is neither retried nor replaced
  file: aggregate/retry.go
  old: "s.hasRival(e, forNextAttempt, at)"
  new: "false"
  test: aggregate.TestOvertakenStepIsNotRequestedAgain

older step keeps its advice after the key has lapsed:
  guarantee: A step is neither retried nor replaced
  file: aggregate/advice.go
  old: "s.isPreparedInFormat5(e) || h.Until != 0"
  new: "s.isPreparedInFormat5(e)"
  test: aggregate.TestOvertakenStepIsNotRequestedAgain

return with a fee is ignored:
  guarantee: A report of a return takes a released key back
  file: aggregate/businesskey_release.go
  old: ' && isZeroCost(proven)'
  new: ''
  test: aggregate.TestFreeFailureAgreesWithReleasedKey

twin waits for approval:
  guarantee: Two equal requests do not wait for approval together
  file: aggregate/approval_lifts.go
  old: "tx.s.hasRival(e, forRequest, tx.in.At)"
  new: "false"
  test: aggregate.TestTwinOfWaitingEffectIsRefused

upgrade makes an old approval retryable:
  guarantee: An unanswered approval can be retried
  file: aggregate/retry.go
  old: ' && !e.PreparedIn.Less(s.head.Format5From)'
  new: ''
  test: aggregate.TestUnansweredApprovalIsRetryableSinceFormat5

audit accepts an unapproved duplicate:
  guarantee: '`verify` finds a duplicate'
  file: aggregate/audit/businesskey.go
  old: ev.Type == events.TypeDispatched,
  new: ev.Type != events.TypePermitted,
  test: aggregate/audit.TestAuditDetectsUnauthorizedDuplicates

# The queue

queued request overtakes a refused one:
  guarantee: A producer's queued requests are decided in order
  file: aggregate/ledger/sequence.go
  old: 'o.Refusal == nil && '
  new: ''
  test: aggregate/ledger.TestSequenceEndsAtFirstRequestThatIsNotAccepted

denied request is decided again:
  guarantee: A producer's queued requests are decided in order
  file: aggregate/ledger/intake/worker.go
  old: r.wasDenied, err =
  new: _, err =
  test: aggregate/ledger/intake.TestCrashAtEachPointOfABatch

batch skips an unread range:
  guarantee: A producer's queued requests are decided in order
  file: aggregate/ledger/intake/batch.go
  old: if p.start(i) > last+1 {
  new: if p.start(i) == 0 {
  test: aggregate/ledger/intake.TestBatchesKeepTheOrderInFewRoundTrips

long queue fills unseen during a removal:
  guarantee: A queue that has been full, or is off, is reported
  file: aggregate/ledger/intake/overflow.go
  old: reaches(n+removed.requests,
  new: reaches(n,
  test: aggregate/ledger/intake.TestOverflowIsRecordedAtARemoval

long queue overtakes a restored request:
  guarantee: A restored request that waits holds only
  file: aggregate/ledger/intake/restored.go
  old: i.run(ctx, restoring)
  new: i.run(ctx, nil)
  test: aggregate/ledger/intake.TestWaitingRestoredRequestStopsOnlyItsProducer

lost stream empties the backup:
  guarantee: A backup drops no payload that a restore needs
  file: embedded/internal/backupstore/upkeep_payloads.go
  old: need == Retained && k.payloads.erased[id]
  new: need == Retained
  test: embedded/internal/backupstore.TestLostStreamDropsNoNeededPayload

long queue keeps removed requests in its backup:
  guarantee: The backup of a long queue has exactly its requests
  file: embedded/internal/backupstore/queuejournal.go
  old: isRemoved[seq] = true
  new: isRemoved[seq] = false
  test: embedded/internal/backupstore.TestQueueUpdateWritesOnlyItsChange

repair trusts forged headers:
  guarantee: The repair of a stopped queue keeps every request
  file: aggregate/ledger/intake/internal/repair/direct.go
  old: if headerBytes(m)-minBytes(m.Header) > maxStatusBytes {
  new: if false {
  test: aggregate/ledger/intake/internal/repair.TestCrashAfterEachStep

# Budgets and authority

ancestors' budgets are not checked:
  guarantee: No task at any level reserves and spends more
  file: aggregate/budget.go
  old: if want > account.available() {
  new: if i < 2 && want > account.available() {
  test: aggregate.TestEveryAncestorsBudgetApplies

limit ignores the new effect's cost:
  guarantee: No admission exceeds a limit over time
  file: aggregate/budget_limit.go
  old: c.used(at)+want > l.Max
  new: c.used(at) >= l.Max
  test: aggregate.TestLimitsHoldUnderRandomCommands

any approval lifts a limit:
  guarantee: No admission exceeds a limit over time
  file: aggregate/budget_limit.go
  old: return e.liftedControls().HasLimit(x.TaskID, x.TaskLimit)
  new: return x.IsSoft() && e.Permit.Authorization.Kind == events.AuthorizationApproval
  test: aggregate.TestSoftLimitRequiresApproval

report counts hidden effects:
  guarantee: A report's totals match
  file: projector/report.go
  old: ' && rs.state.MaySee(rs.caller, rs.state.Effect(events.EffectID(id)))'
  new: ''
  test: projector.TestReportCountsOnlyVisibleEffects

stale amendment is applied:
  guarantee: An amendment never revives
  file: aggregate/task.go
  old: r != 0 && r != task.Revision()
  new: r > task.Revision()
  test: aggregate.TestAmendBudget

amendment revives an expired task:
  guarantee: An amendment never revives
  file: aggregate/task.go
  old: "tx.checkTaskOpen(chain, \"task_id\"); refusal != nil"
  new: "tx.checkTaskOpen(chain, \"task_id\"); refusal != nil && refusal.Code != wire.Expired"
  test: aggregate.TestAmendExpiry

unknown effect releases its reservation:
  guarantee: An unknown effect keeps its reservation
  file: aggregate/core_apply.go
  old: s.addUnknown(e.Tenant, e.reservation(), +1)
  new: s.addReserved(e.Tenant, e.reservation(), -1)
  test: aggregate.TestRulesHoldUnderRandomCommands

admitted twice:
  guarantee: Of any number of concurrent admissions
  file: aggregate/admission.go
  old: 'case e.State == wire.StatePermitted:'
  new: 'case e.State == wire.StatePermitted, e.State == wire.StateAdmitted:'
  test: aggregate.TestEveryCommandInEveryState

approval fits another binding:
  guarantee: An approval is a signature over one exact effect
  file: aggregate/policy/statement.go
  old: "s.BindingDigest == want.BindingDigest)\n\td.checkField(\"operation\""
  new: "true)\n\td.checkField(\"operation\""
  test: aggregate/policy.TestForgedStatementFieldsAreRejected

child task drops required guarantees:
  guarantee: A task's required guarantees apply
  file: aggregate/request.go
  old: requiredGuarantees(c.Request.Require, chain)
  new: requiredGuarantees(c.Request.Require, chain[:1])
  test: aggregate.TestRequiredGuarantees

users share the account of the streams:
  guarantee: In operator mode
  file: embedded/natsserver/accounts.go
  old: 'member{account: users, name: string(u.Tenant)'
  new: 'member{account: ledger, name: string(u.Tenant)'
  test: embedded/natsserver.TestGeneratedConfigBehavesLikeEmbeddedServer

every consumer of the feed has a route:
  guarantee: On the embedded server, an auditor reaches no consumer
  file: embedded/natsserver/consumergate.go
  old: 'if checkSharedName(name) == nil {'
  new: 'if name != "" {'
  test: embedded/natsserver.TestAuditorCannotReachConsumersOfNode

auditors share an account:
  guarantee: On the embedded server, an auditor's reply subject
  file: embedded/natsserver/auditors.go
  old: 'name := "EFFECTD_AUDITOR_" + wire.NameOf(u.Tenant, u.Principal) + "_" + u.Identity()'
  new: 'name := "EFFECTD_AUDITOR_" + wire.NameOf(u.Tenant, "auditor")'
  test: embedded/natsserver.TestRepliesToAuditorReachNobodyElse

a name's next auditor inherits its account:
  guarantee: On the embedded server, an auditor's reply subject
  file: embedded/natsserver/auditors.go
  old: 'name := "EFFECTD_AUDITOR_" + wire.NameOf(u.Tenant, u.Principal) + "_" + u.Identity()'
  new: 'name := "EFFECTD_AUDITOR_" + wire.NameOf(u.Tenant, u.Principal)'
  test: embedded/natsserver.TestNamesNextAuditorHearsNoLateReply

the node replies in any user's inbox:
  guarantee: No reply of the API reaches another request
  file: events/wire/endpoint/replysubject.go
  old: 'return user == r.Caller'
  new: 'return true'
  test: embedded/internal/effecttest.TestNodeRepliesOnlyToCallersInbox

replies reach executors:
  guarantee: On the embedded server, only the node's requests
  file: embedded/natsserver/executors.go
  old: 'users.AddMapping(requests, forbiddenPrefix+requests),'
  new: 'users.AddMapping(requests, requests),'
  test: embedded/natsserver.TestOnlyDispatcherReachesExecutors

new user inherits a name's tasks:
  guarantee: A user who receives a former user's name
  file: aggregate/user.go
  old: t.Holds(name) && s.isOwnerSince(name, granted)
  new: t.Holds(name)
  test: aggregate.TestReassignedNameInheritsNothing

second account signs in:
  guarantee: Single sign-on accepts only
  file: aggregate/user.go
  old: 'case pinned != events.Account{}:'
  new: 'case false:'
  test: aggregate.TestFirstAccountStaysPinned

older revision is applied:
  guarantee: An older revision of the configuration
  file: aggregate/configuration.go
  old: revision <= s.head.ConfigRevision
  new: revision == s.head.ConfigRevision
  test: aggregate.TestLowerConfigRevisionCannotUndoHigher

expired user's effect is sent:
  guarantee: After a user expires
  file: aggregate/sending.go
  old: user.Expired(at) || op == nil
  new: op == nil
  test: aggregate.TestUserExpiryStopsEffectsAndRequests

subject is not sealed:
  guarantee: The subject on whose behalf
  file: aggregate/request_binding.go
  old: ' {"subject", ctx.Subject, c.Subject},'
  new: ''
  test: aggregate.TestSubjectIsVisibleToPolicyAndAudit

payload refers to a hidden effect:
  guarantee: A payload can refer to another effect
  file: aggregate/request_reference.go
  old: "!tx.s.MaySee(c.Caller, named)"
  new: "named == nil"
  test: aggregate.TestPayloadCanReferOnlyToVisibleEffects

effect is sent after its reference was revised:
  guarantee: An effect meets its operation's conditions
  file: aggregate/sending.go
  old: if s.reliesOnRevised(e) {
  new: if false {
  test: aggregate.TestRevisedReferenceStopsTheEffect

claim skips the authorization:
  guarantee: An effect is not sent if its authorization ends
  file: aggregate/sending.go
  old: "tx.s.endReason(e, tx.in.At)"
  new: "tx.s.lapseReason(e, tx.in.At)"
  test: aggregate.TestRemovingApproverRevokesApprovals

full quota refuses work that is admitted at once:
  guarantee: Work is not refused, lost or held
  file: aggregate/budget.go
  old: "return refusal == nil"
  new: "return false && refusal == nil"
  test: aggregate.TestFullQuotaRefusesOnlyWorkThatWouldWait

full quota refuses a replacement:
  guarantee: Work is not refused, lost or held
  file: aggregate/budget.go
  old: "case tx.displaced.isBeforeAdmission():"
  new: "case false:"
  test: aggregate.TestFullQuotaLetsStepsContinue

limit of one resource stops the queue:
  guarantee: Work is not refused, lost or held
  file: aggregate/budget.go
  old: "if len(all) == 0 {"
  new: "if len(all) >= 0 {"
  test: aggregate.TestFullQuotaRefusesOnlyWorkThatWouldWait

full quota denies the work of a whole task:
  guarantee: Work is not refused, lost or held
  file: aggregate/budget.go
  old: "x.Per != events.PerResource || isLiftable"
  new: "isLiftable"
  test: aggregate.TestFullQuotaRefusesOnlyWorkThatWouldWait

paused task stops the queue:
  guarantee: Work is not refused, lost or held
  file: aggregate/pause.go
  old: "; op.Contract.KeepTrying {"
  new: "; op.Contract.KeepTrying && false {"
  test: aggregate.TestNarrowPauseHoldsAQueuedRequest

paused copy stops the queue:
  guarantee: Work is not refused, lost or held
  file: aggregate/request.go
  old: "c.refusingPause(tx.s, e.Operation(), e.Prepared.Binding.OperationVersion, e.TaskID())"
  new: "tx.s.PauseOf(e)"
  test: aggregate.TestNarrowPauseDoesNotKeepARefusedRequestQueued

direct request passes a pause:
  guarantee: Work is not refused, lost or held
  file: aggregate/pause.go
  old: "if c.Queued != 0 {"
  new: "if true {"
  test: aggregate.TestNarrowPauseHoldsAQueuedRequest

wider pause does not stop the queue:
  guarantee: Work is not refused, lost or held
  file: aggregate/pause.go
  old: "wide}]; p != nil {"
  new: "wide}]; false {"
  test: aggregate.TestOtherPausesStopTheQueue

claim ignores a pause:
  guarantee: After a pause is acknowledged
  file: aggregate/sending.go
  old: "pausedError(tx.s.PauseOf(e))"
  new: "pausedError(nil)"
  test: aggregate.TestPauseAndQuorumInvariantsHold

resubmission ignores a pause:
  guarantee: After a pause is acknowledged
  file: aggregate/unknown_resubmit.go
  old: pausedError(s.PauseOf(e))
  new: pausedError(nil)
  test: aggregate.TestPauseLetsInFlightWorkFinish

automatic pause comes one send late:
  guarantee: '`pause_after_unknown` pauses'
  file: aggregate/pause.go
  old: count < threshold
  new: count <= threshold
  test: aggregate.TestConsecutiveUnknownsPauseOperation

hold grants two probes at once:
  guarantee: After `hold_after` failed sends in a row
  file: aggregate/pause_hold.go
  old: h.Probe == "" && at >= h.ProbeTime(resource)
  new: at >= h.ProbeTime(resource)
  test: aggregate.TestHoldGrantsOnlyProbes

hold is ended by a success from before the outage:
  guarantee: After `hold_after` failed sends in a row
  file: aggregate/pause_hold.go
  old: h.clearBefore(claim)
  new: h, _ = Hold{}, claim
  test: aggregate.TestEarlierSendsDoNotChangeHold

versions share a hold:
  guarantee: A failing version does not hold a newer one
  file: aggregate/pause_hold.go
  old: strconv.FormatInt(version, 10)
  new: strconv.FormatInt(0*version, 10)
  test: aggregate.TestEachVersionHasItsOwnHold

resume releases an older version:
  guarantee: A failing version does not hold a newer one
  file: aggregate/pause_hold.go
  old: h = s.HoldOfVersion(name, version)
  new: h = Hold{}
  test: aggregate.TestResumeOnlyProbesOlderVersion

upgrade releases a held backlog:
  guarantee: A failing version does not hold a newer one
  file: aggregate/pause_hold.go
  old: inherit(t.Operation, t.Version)
  new: _ = t
  test: aggregate.TestUpgradeKeepsBacklogHeld

versions share a requested delay:
  guarantee: A failing version does not hold a newer one
  file: dispatcher/pacing.go
  old: "ServiceID: scheduler.ServiceID(version)}}"
  new: "ServiceID: 0}}"
  test: dispatcher.TestFailingVersionDoesNotDelayNewerOne

backlog keeps its old rate:
  guarantee: The newest version's `rate` and `hold_after` apply
  file: aggregate/sending.go
  old: cmp.Or(newest.Rate, own.Rate)
  new: cmp.Or(own.Rate, newest.Rate)
  test: dispatcher.TestNewVersionChangesRate

backlog ignores a new hold_after:
  guarantee: The newest version's `rate` and `hold_after` apply
  file: aggregate/sending.go
  old: cmp.Or(newest.HoldAfter, own.HoldAfter)
  new: own.HoldAfter
  test: dispatcher.TestNewVersionHoldsOlderBacklog

one approver counts twice:
  guarantee: No effect is permitted, admitted or claimed with fewer
  file: aggregate/approval.go
  old: if !b.hasSigned(u) {
  new: if true {
  test: aggregate.TestPauseAndQuorumInvariantsHold

new ledger limits permits:
  guarantee: In a new ledger, an admitted effect waits
  file: embedded/rulesync/permitttl.go
  old: return limits, false
  new: limits.PermitTTLMS = formerPermitTTLMS; return limits, false
  test: cmd/effectd/internal/e2e.TestPaymentsWaitThroughOutageAndRestart

upgrade lifts the owner's permit TTL:
  guarantee: The upgrade lifts the default
  file: embedded/rulesync/permitttl.go
  old: head.CreatedIn != 0 || settings.NamesPermitTTL()
  new: head.CreatedIn != 0
  test: embedded/rulesync.TestUnchangedFileProposesNoOtherPermitTTL

repeat admits for another subject:
  guarantee: A repeated request admits an effect only
  file: aggregate/repeat.go
  old: name == "session" ||
  new: name == "subject" || name == "session" ||
  test: aggregate.TestRepeatAdmitsOrSaysWhyNot

earlier approver is not named:
  guarantee: An accepted effect that loses an approval
  file: aggregate/unsent.go
  old: return !slices.Contains(auth.Approvals, a.StatementSHA256)
  new: return true
  test: aggregate.TestLateDenialNamesItsCause

task expires unannounced:
  guarantee: The status warns before a root task
  file: embedded/internal/monitor/taskexpiry.go
  old: account.Reserved+account.Spent > 0
  new: account.Spent > 0
  test: embedded/internal/monitor.TestTaskInUseWarnsBeforeItExpires

second task hides refusals:
  guarantee: The status warns while a task refuses requests
  file: embedded/internal/monitor/taskrefusals.go
  old: all[i].hasMovedOn || all[i].usesSeveralTasks
  new: 'false'
  test: embedded/internal/monitor.TestExpiredTaskWarnsWhileItRefuses

backlog ignores the rate:
  guarantee: The status warns when a backlog
  file: embedded/internal/monitor/forecast.go
  old: "b.interval = b.rate.Interval()"
  new: "b.interval = 0"
  test: embedded/internal/monitor.TestBacklogWarnsOnceItCannotClear

quorum is not rechecked:
  guarantee: No effect is permitted, admitted or claimed with fewer
  file: aggregate/sending.go
  old: s.lacksQuorum(e, u, at)
  new: 'false'
  test: aggregate.TestQuorumIsRecheckedAtAdmissionAndClaim

# The HTTP API

work outlasts its token:
  guarantee: No permit and no retry by the ledger
  file: aggregate/user.go
  old: "return cmp.Or(s.head.Clock.ledgerExpiry(token.ExpiresAt), Never)"
  new: "return max(token.ExpiresAt, Never)"
  test: aggregate.TestWorkEndsWithItsToken

older request is retried after its token:
  guarantee: No permit and no retry by the ledger
  file: aggregate/retry_keeptrying.go
  old: "min(e.Prepared.Binding.ExpiresAt, tx.s.tokenEnd(e))"
  new: "e.Prepared.Binding.ExpiresAt"
  test: aggregate.TestWorkFromFormat8GetsNoPermitAfterItsToken

audit accepts a permit after its token:
  guarantee: No permit and no retry by the ledger
  file: aggregate/audit/permit.go
  old: "min(e.Prepared.Binding.ExpiresAt, a.tokenEnd(e))"
  new: "e.Prepared.Binding.ExpiresAt"
  test: aggregate/audit.TestAuditDetectsWorkThatOutlastsItsToken

revoked token stays valid:
  guarantee: A revoked token gets no further reply
  file: aggregate/user.go
  old: if !match(t) {
  new: if true {
  test: aggregate.TestTokenIsValidUntilRevokedOrExpired

lost reply counts as unreachable:
  guarantee: The Go client never resends an HTTP request
  file: events/client/http.go
  old: err != nil && !connected.Load()
  new: err != nil
  test: events/client.TestHTTPRequestIsSentOnlyOnce

# Storage and clock

fork replaces an intact log:
  guarantee: An intact log is never replaced
  file: embedded/offline/recover_fork.go
  old: if diverges && rec.isIntactToAnchor(ctx, old) {
  new: if diverges && false {
  test: embedded/internal/recoverytest.TestKeptForkRepeatsNeitherSidesSends

restored ledger derives another key:
  guarantee: A copy of a ledger writes and sends nothing
  file: aggregate/request.go
  old: "p.Context.RunID, p.Context.CausalID, 0)"
  new: "p.Context.RunID, events.CausalID(b.EffectID), 0)"
  test: aggregate.TestIdempotencyKeyIsStableAcrossRestores

# Marks, the anchor and the place

backup is no mark:
  guarantee: A log that is behind its backup
  file: embedded/trust/gather.go
  old: "g.Known, []marks.Mark{e.Backup})"
  new: "g.Known)"
  test: embedded/internal/recoverytest.TestBackupAheadOfLogIsDistrusted

conflict is not remembered:
  guarantee: A log that is behind its backup
  file: embedded/trust/gather.go
  old: "g.add(g.Memory.Disputed...)"
  new: "g.add()"
  test: embedded/internal/recoverytest.TestBackupAheadOfLogIsDistrusted

unreadable mark is not awaited:
  guarantee: A log that is behind its backup
  file: embedded/trust/judge.go
  old: "len(e.Unread) > 0 &&"
  new: "len(e.Unread) > 1 &&"
  test: embedded/trust.TestEveryCombinationOfEvidence

unchecked restore is trusted:
  guarantee: A log that is behind its backup
  file: embedded/trust/judge.go
  old: "case e.IsRestoring:"
  new: "case e.IsRestoring && e.IsJoining:"
  test: embedded/trust.TestEveryCombinationOfEvidence

lost anchor is ignored:
  guarantee: The ledger detects a log that was damaged
  file: embedded/trust/judge.go
  old: "case e.AnchorErr != nil:"
  new: "case e.AnchorErr != nil && e.IsShared:"
  test: embedded/trust.TestEveryCombinationOfEvidence

wait follows a replacement:
  guarantee: A wait follows the node's own attempts
  file: aggregate/retry.go
  old: "c.Retry.By != \"\" && c.Retry.Previous"
  new: "c.Retry.Previous"
  test: projector.TestWaitFollowsLedgerRetries

anchor of another store is accepted:
  guarantee: The ledger detects a log that was damaged
  file: embedded/trust/anchor.go
  old: "err = ErrStreamRecreated"
  new: "err = nil"
  test: embedded/internal/store.TestLogMustMatchAnchor

old evidence reaches the replacement:
  guarantee: A repeated `settle --step` or `correct --step` does not reach a later attempt
  file: cmd/effectd/internal/effects/effectref_evidence.go
  old: "recorded == stated"
  new: "recorded == citation{}"
  test: cmd/effectd/internal/e2e.TestOldEvidenceDoesNotReachTheReplacement

unlike row settles:
  guarantee: "`match` settles nothing from a row that is unlike the rows that agree"
  file: cmd/effectd/internal/match/likeness.go
  old: "t.isCommon = len(t.counts) == 1"
  new: "t.isCommon = false"
  test: cmd/effectd/internal/match.TestRowMustBeLikeThoseThatAgree

unusual status settles:
  guarantee: "`match` settles nothing from a status that is unusual among the rows that agree"
  file: cmd/effectd/internal/match/likeness.go
  old: "t.isQualifier || t.holdsLabels(s.columns[column]) {"
  new: "t.isQualifier {"
  test: cmd/effectd/internal/match.TestRowAmongMixedRowsThatAgree

pending row agrees:
  guarantee: "`match` lets no pending or incoming row agree with a charge"
  file: cmd/effectd/internal/match/doubts.go
  old: "return Differs, row.doubt"
  new: "return Agrees, row.doubt"
  test: cmd/effectd/internal/match.TestDoubtfulRowDoesNotAgree

misspelled row is missing:
  guarantee: A row with the amount and a part of the key is not listed as missing
  file: cmd/effectd/internal/match/parts.go
  old: "f.mayBeExcluded = true"
  new: "f.mayBeExcluded = false"
  test: cmd/effectd/internal/match.TestRowWithPartOfTheKeyIsNotListedAsMissing

excluded row is missing:
  guarantee: A row that `--where` leaves out is not listed as missing
  file: cmd/effectd/internal/match/output.go
  old: "StillUnknown || f.mayBeExcluded"
  new: "StillUnknown"
  test: cmd/effectd/internal/match.TestExcludedRowIsNotListedAsMissing

mistyped row stops nothing:
  guarantee: "A changed row with an invalid value stops its step"
  file: cmd/effectd/internal/batch/faults.go
  old: "case r.isCorrection():"
  new: "case r.isCorrection() && r.fault == nil:"
  test: cmd/effectd/internal/e2e.TestMistypedRowStopsItsStepOrSaysThatItHasNot

renamed row is not named:
  guarantee: "`submit --from --replace` names the steps that the file lacks"
  file: cmd/effectd/internal/batch/missing.go
  old: "if len(c.missing) == 0 {"
  new: "if len(c.missing) != 0 {"
  test: cmd/effectd/internal/e2e.TestRenamedRowIsNamedBeforeItIsAdded

return has no way back:
  guarantee: "A row that has gone back to earlier values gets the way back"
  file: cmd/effectd/internal/batch/verdict.go
  old: "case x.Replaceable:"
  new: "case !x.Replaceable:"
  test: cmd/effectd/internal/batch.TestReplacePaysOnlyRowsThatNobodyPaidOrStopped

revert revives a step that was given up:
  guarantee: "`--revert` continues no step that was withdrawn or dismissed"
  file: cmd/effectd/internal/batch/revert.go
  old: "case back.decision != \"\":"
  new: "case back.decision == \"revoked\":"
  test: cmd/effectd/internal/batch.TestRevertContinuesOnlyRowsThatNobodyGaveUp

revert trusts a stale list:
  guarantee: "`--revert` leaves a step that has changed since it was listed"
  file: cmd/effectd/internal/batch/revert.go
  old: "x.StepEnded.At == b.stoppedAt"
  new: "x.StepEnded.At >= b.stoppedAt"
  test: cmd/effectd/internal/batch.TestRevertSkipsRowsThatChangedAfterTheList

misnamed correction is queued:
  guarantee: "`--replace` refuses a missing step whose business key an unfinished step has"
  file: cmd/effectd/internal/batch/holder.go
  old: "if r.key == \"\" {"
  new: "if r.key != \"\" {"
  test: cmd/effectd/internal/e2e.TestCorrectionWithAWrongStepNameIsRefused

dry run ignores the key:
  guarantee: "A dry run computes each row's business key"
  file: cmd/effectd/internal/batch/faults.go
  old: "if t.keyed == nil {"
  new: "if t.keyed == nil || r.line > 0 {"
  test: cmd/effectd/internal/e2e.TestDryRunFindsTheRowsThatTheLedgerRefuses

denied row is left out:
  guarantee: "`--replace` finishes a row that the policy has denied"
  file: cmd/effectd/internal/batch/replace.go
  old: "r.replaces = !a.mayHappen()"
  new: "r.replaces = a.isNotDone()"
  test: cmd/effectd/internal/e2e.TestRowThatAMistakenPolicyDeniedIsFinished

replaced row is done:
  guarantee: A waiting `submit` does not report the success of the request that has replaced its own
  file: cmd/effectd/internal/batch/submit.go
  old: "else if x.ReplacedBy != \"\""
  new: "else if x.ReplacedBy == x.EffectID"
  test: cmd/effectd/internal/batch.TestReplacedRowIsNotReportedAsDone

dev overlooks an invalid file:
  guarantee: "`dev` applies an edit before the next call"
  file: embedded/internal/devmode/firstcall.go
  old: "|| declaration.Match("
  new: "&& declaration.Match("
  test: cmd/effectd/internal/e2e.TestDevFollowsAProjectIntoProduction

copy needs no confirmation:
  guarantee: A copy of a ledger writes and sends nothing
  file: embedded/trust/judge.go
  old: "case e.Place.Mismatch != \"\":"
  new: "case e.Place.NameIn != \"\":"
  test: embedded/trust.TestEveryCombinationOfEvidence

copy takes the backup:
  guarantee: No remedy makes a copy in another location write
  file: embedded/trust/copy.go
  old: "return !hasSameFiles || site.PathExists(recorded.Path)"
  new: "return hasSameFiles"
  test: cmd/effectd/internal/e2e.TestRemediesOfCopyLeaveTheOriginalAlone

rollback in place is missed:
  guarantee: A copy of a ledger writes and sends nothing
  file: embedded/trust/place.go
  old: "!isShared && reached > head.Seq"
  new: "isShared && reached > head.Seq"
  test: cmd/effectd/internal/e2e.TestEveryStateHasOneVerdictAndAWayOut

kept queue counts as current:
  guarantee: A restored queue does not revive a denied request
  file: embedded/internal/backupstore/keptqueue.go
  old: "min(q.AsOf, m.Seq)"
  new: "max(q.AsOf, m.Seq)"
  test: embedded/internal/backupstore.TestLogIsWrittenWhileQueueIsUnreadable

# Changes of the rules while work waits

start skips the policy check:
  guarantee: An unfinished policy check survives a restart or a failover
  file: embedded/node.go
  old: "if writer.ConfirmPolicyIsApplied(ctx) {"
  new: "if writer != nil {"
  test: embedded.TestStartWithTheEarlierPolicyFinishesTheCheck

small backlog loses its policy check:
  guarantee: An unfinished policy check survives a restart or a failover
  file: aggregate/ledger/policycheck.go
  old: "l.appliedPolicy.Load() > 0"
  new: "l.appliedPolicy.Load() >= 0"
  test: aggregate/ledger.TestStartingWriterFinishesThePolicyCheck

standby gives up its policy:
  guarantee: An unfinished policy check survives a restart or a failover
  file: embedded/rulesync/syncer.go
  old: "!isUndecided(err) && !isCheckingPolicy(err)"
  new: "!isUndecided(err)"
  test: embedded/rulesync.TestStandbyLoadsItsPolicyAfterTheLeadersCheck

lower limit is silent:
  guarantee: An amendment, a new policy and a denial state their consequences
  file: aggregate/words/amendment.go
  old: "old.SameCounter(l) && old.Max <= l.Max"
  new: "old.SameCounter(l)"
  test: cmd/effectd/internal/e2e.TestLimitNamesTheAdmittedWorkAndHowToHoldIt

extension is silent:
  guarantee: An amendment, a new policy and a denial state their consequences
  file: aggregate/words/amendment.go
  old: "x.ExpiresAt < until"
  new: "x.ExpiresAt > until"
  test: embedded/console.TestAmendmentAndDenialExplainWhatHappensToWaitingWork

denials of another revision:
  guarantee: An amendment, a new policy and a denial state their consequences
  file: cmd/effectd/internal/owner/policydenials.go
  old: "change.Revision <= c.revision"
  new: "change.Revision < c.revision"
  test: cmd/effectd/internal/e2e.TestPolicyApplyCountsWhatTheOutgoingRevisionDenied

denial names no correction:
  guarantee: An amendment, a new policy and a denial state their consequences
  file: cmd/effectd/internal/effects/deny.go
  old: "if x.Guarded {"
  new: "if !x.Guarded {"
  test: cmd/effectd/internal/e2e.TestDenySaysBeforehandThatItIsPermanent

unreadable payload can be approved:
  guarantee: An approver sees the protected payload in the binding
  file: aggregate/ledger/sealed/pending.go
  old: x.Statement, x.PayloadError = "", p.err.Error()
  new: x.PayloadError = p.err.Error()
  test: embedded/internal/effecttest.TestPayloadThatCannotBeShownCannotBeApproved

auditor of another tenant reads the log by default:
  guarantee: An auditor outside the tenant main reads the log only with a grant
  file: events/rules.go
  old: return !u.LacksLogGrant() && (u.Log == nil || *u.Log)
  new: return u.Log == nil || *u.Log
  test: cmd/effectd/internal/e2e.TestAuditorOfAnotherTenantNeedsAGrant

closed version takes any queued request:
  guarantee: A closed version takes no new step
  file: aggregate/configuration_versions.go
  old: c.Queued != 0 && c.Queued < o.ClosedAt
  new: c.Queued != 0
  test: aggregate.TestRequestQueuedBeforeTheClosingIsAccepted

an earlier since accepts a changed key:
  guarantee: A new business key needs
  file: aggregate/configuration_versions.go
  old: c.Unique.Since == c.Version
  new: c.Unique.Since != 0
  test: aggregate.TestNewKeyIsRefusedAfterPossibleActions

only the cost of format 1 is compared:
  guarantee: No attempt is made with a cost or a request
  file: aggregate/operation/format1.go
  old: exact.renderForComparison(p, precondition)
  new: c.renderForComparison(p, precondition)
  test: aggregate.TestMiscalculatedRequestIsRefusedOrWaits

once trusts a code that Connect has made up:
  guarantee: In Go, a code frees a key only if
  file: events/client/once_codes.go
  old: return isWire.Bool()
  new: return true
  test: events/client.TestCodeCountsOnlyFromTheService

once takes a failed response for a success:
  guarantee: In Go, a returned response that is not 2xx
  file: events/client/once_response.go
  old: status/100 != 2
  new: status/100 == 1
  test: events/client.TestReturnedResponseMustBeASuccess

# Unsafe set-ups

gate loads a refused file:
  guarantee: A version that can act twice
  file: embedded/rulesync/gate.go
  old: "errs = append(errs, refusedFileError{faults})"
  new: "_ = faults"
  test: embedded/rulesync.TestGateAcrossTheSwitchOfTheFormat

an empty reason lifts an error:
  guarantee: A version that can act twice
  file: aggregate/operation/hazard.go
  old: "case !isReason(f.value):"
  new: "case f.value == nil:"
  test: aggregate/operation.TestBecauseLiftsOnlyItsErrorAndOnlyWithAReason

retirement drops the business key:
  guarantee: A version that can act twice
  file: embedded/rulesync/droppedkey.go
  old: "after.Unique == nil && after.ExplainsNoKey"
  new: "after.Unique == nil"
  test: embedded/rulesync.TestKeyInForceIsNotDroppedWithoutAReason

empty result is a success:
  guarantee: An empty result proves no success
  file: aggregate/operation/classify.go
  old: "ok && c.mistakesResult(&rules[i], verdict, v)"
  new: "false"
  test: aggregate/operation.TestEmptyResultShowsNoAction

backup is written without its keys:
  guarantee: A node writes no backup whose keys
  file: embedded/home/rootkey.go
  old: "k.Current != \"\" || k.OwnerSavesKeys"
  new: "true"
  test: embedded/internal/recoverytest.TestBackupNeedsRootKeyOrOwnersWord

older generation keeps its plain queue:
  guarantee: No generation of a backup keeps
  file: embedded/internal/safeguard/backup_upkeep.go
  old: "b.encryptOlderQueues(ctx), "
  new: ""
  test: embedded/internal/recoverytest.TestPlainQueueLeavesEveryGeneration

directory keeps a shredded payload:
  guarantee: No generation of a backup keeps
  file: embedded/internal/safeguard/backup_upkeep.go
  old: "b.eraseShredded(ctx), "
  new: ""
  test: embedded/internal/recoverytest.TestShreddedPayloadLeavesEveryGenerationAtTheNextUpdate

shred ignores a failed erasure:
  guarantee: A shred succeeds only if
  file: aggregate/ledger/shred.go
  old: "case failure != nil:"
  new: "case false:"
  test: aggregate/ledger.TestShredSucceedsOnlyIfItHasErasedAndRecorded

repeat takes an expired payload for erased:
  guarantee: A shred succeeds only if
  file: aggregate/ledger/sealed/erasure.go
  old: "x.wasFinished = note == erasureNote{}"
  new: "x.wasFinished = note.Seq == 0"
  test: aggregate/ledger/sealed.TestExpiredPayloadNeverCountsAsErasedOnExternalServer

open block is never closed:
  guarantee: An expired payload leaves
  file: aggregate/ledger/sealed/filler.go
  old: "t.began < p.closeDue || lastSeq == p.closedThrough"
  new: "true"
  test: aggregate/ledger/sealed.TestOnlyExpiredPayloadStaysUntilItsBlockIsClosed

blocks keep their expired payloads:
  guarantee: An expired payload leaves
  file: aggregate/ledger/sealed/tidy.go
  old: "errors.Join(err, s.config.Embedded.CompactBlocks(wire.PayloadStream))"
  new: "errors.Join(err)"
  test: cmd/effectd/internal/bench.TestExpiryOnEmbeddedServerWritesLittleAndLeavesNothing

late reference is logged as it is:
  guarantee: Evidence that arrives after a payload is gone
  file: aggregate/evidence_step.go
  old: "return forms[1]"
  new: "return forms[0]"
  test: embedded/internal/effecttest.TestReferenceAfterShreddingIsComparedButNotLogged

# Restores

effect from a gap takes the first listed key:
  guarantee: Without an operator, only a success under
  file: aggregate/restore_fromgap.go
  old: 'for changes := events.MaxStepKeys - 1; changes >= 0; changes-- {'
  new: 'for changes := range events.MaxStepKeys {'
  test: aggregate.TestOnlyAClearSuccessSettlesAnEffectFromAGap

success settles one of two listed keys:
  guarantee: Without an operator, only a success under
  file: aggregate/restore_fromgap.go
  old: 'other != nil {'
  new: 'other != nil && false {'
  test: aggregate.TestOnlyAClearSuccessSettlesAnEffectFromAGap

failure settles an effect from a gap:
  guarantee: Without an operator, only a success under
  file: aggregate/evidence_return.go
  old: 'e.IsFromGap() && r.Outcome != events.OutcomeSucceeded'
  new: 'false'
  test: aggregate.TestOnlyAClearSuccessSettlesAnEffectFromAGap

webhook for a listed key is forgotten:
  guarantee: Without an operator, only a success under
  file: aggregate/restore_fromgap.go
  old: 'return own.Report'
  new: 'return nil'
  test: aggregate.TestWebhookForAListedKeyLeavesItsEffectToAnOperator

effect from a gap follows a success:
  guarantee: A repeat with a listed key becomes
  file: aggregate/restore_fromgap.go
  old: 'case !s.hasComeToNothing(e, attempts), '
  new: 'case !s.hasComeToNothing(e, attempts): return true; case '
  test: aggregate.TestNextAttemptOfAnOlderStepCanBeFromTheGap

newest list covers earlier gaps:
  guarantee: A producer continues a step from before a gap
  file: aggregate/restore_older.go
  old: 'g != nil && g.follows(e); g = g.Before'
  new: 'g != nil && g.follows(e); g = nil'
  test: aggregate.TestListsGiveAnOlderStepItsAdviceBack

list clears a step that ended after the backup:
  guarantee: A producer continues a step from before a gap
  file: aggregate/restore_older.go
  old: '!g.beganAfterEndOf(e) || '
  new: ''
  test: aggregate.TestListsClearOnlyWhatHadNotHappenedByTheBackup

outside mark is not read:
  guarantee: An older copy in the data directory's place
  file: embedded/trust/gather.go
  old: 'readOutsideMarks(d, g.Memory), g.Known'
  new: 'g.Known'
  test: cmd/effectd/internal/e2e.TestDirectoryThatIsPutBackIsARollback

rehash ignores a broken chain:
  guarantee: A spare and a resumed verify find
  file: embedded/internal/backupstore/rehash.go
  old: 'case prev != "" && h.Prev != prev:'
  new: 'case prev == "x":'
  test: embedded/internal/backupstore.TestRehashFindsDamageWithinAWeekUntilItIsRepaired

feed reuses numbers under a slow clock:
  guarantee: After a gap, the feed reuses no number
  file: aggregate/restore_feed.go
  old: 'lastUsed+h.Events)'
  new: 'min(lastUsed, 0)+h.Events)'
  test: aggregate.TestGapGivesTheFeedUnusedNumbers

feed keeps its numbers after a gap:
  guarantee: After a gap, the feed reuses no number
  file: projector/feed/feed.go
  old: 'if end.Offset != p.offset {'
  new: 'if false {'
  test: projector/feed.TestGapRebuildsFeedWithNewNumbers

refund from a gap is sent again:
  guarantee: No write relies on the unproven cost
  file: aggregate/restore_reference.go
  old: '!c.ReadOnly && s.mayHaveUnrepeatedSends(c.Name)'
  new: 'false'
  test: aggregate.TestRefundFromAGapIsNotSentAgainUnderThePayoutsNewID
