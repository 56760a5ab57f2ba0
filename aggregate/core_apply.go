package aggregate

import (
	"cmp"
	"maps"
	"slices"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file folds events into the state. Every function here is part of a replay, so a new behavior
// needs a new log format; see core_formats.go.

// Apply folds the next entry into the state. The caller must have verified the entry's sequence
// number and hash chain.
func (s *State) Apply(e *events.Stored) {
	for i := range e.Events {
		s.ApplyEvent(e, i)
	}
	s.Seal(e.Seq, e.SHA256, e.Time)
}

// ApplyEvent folds the i-th event of an entry. Call [State.Seal] after the last event.
func (s *State) ApplyEvent(e *events.Stored, i int) {
	s.evolve(&e.Events[i], events.Position{Seq: e.Seq, Index: i}, e.Time, e.Sizes[i])
}

// Seal records that all events of an entry have been folded.
func (s *State) Seal(seq uint64, sha events.Digest, at events.Instant) {
	s.head.Seq, s.head.SHA256, s.head.Time = seq, sha, at
	s.touch(KindHead, "")
}

// evolve folds one event into the state, and never fails. An event that refers to a nonexistent
// record is ignored here, and is reported by `effectd verify`.
func (s *State) evolve(ev *events.Event, pos events.Position, entryTime events.Instant, size int) {
	s.head.Last = pos
	s.head.Events++
	switch d := ev.Data.(type) {
	case events.LedgerOpened:
		if s.head.LedgerID == "" && d.Format >= formatWithLastingPermits {
			s.head.CreatedIn = d.Format
		}
		if s.head.LedgerID != "" && s.Format() < formatWithKeysFromSteps && d.Format >= formatWithKeysFromSteps {
			s.head.Upgraded = ev.Time
		}
		if s.head.LedgerID != "" && s.Format() < format4 && d.Format >= format4 {
			s.head.Format4From = pos
			s.head.Retractions++ // the newest business keys now govern every version
		}
		if s.head.LedgerID != "" && s.Format() < format5 && d.Format >= format5 {
			s.head.Format5From = pos
		}
		if s.head.LedgerID != "" && s.Format() < format6 && d.Format >= format6 {
			s.head.Format6From, s.head.Format6At = pos, ev.Time
			s.head.Retractions++ // rivals now count under the key of every version
		}
		if s.head.LedgerID != "" && s.Format() < format7 && d.Format >= format7 {
			s.head.Format7From, s.head.Format7At = pos, ev.Time
			s.head.Retractions++ // the ledger's own attempts now need their token
		}
		if s.head.LedgerID != "" && s.Format() < formatWithGapEffects && d.Format >= formatWithGapEffects {
			s.head.Format9From = pos
		}
		s.head.LedgerID, s.head.Fingerprint, s.head.Limits = d.LedgerID, d.StoreFingerprint, d.Limits
		hadSharedHolds := s.Format() < formatWithVersionHolds
		s.head.Format = d.Format
		if hadSharedHolds && d.Format >= formatWithVersionHolds {
			s.splitHolds()
		}
		if s.head.Format6From == pos {
			s.countEarlierToolErrors()
		}
		if !d.Standby {
			s.head.Store = d.Store
		}
		if d.Format >= formatWithLimitChanges {
			s.head.LimitsRevision = max(s.head.LimitsRevision, 1)
		}
		s.head.Nodes = maps.Clone(s.head.Nodes)
		s.head.Nodes[d.Node] = Life{Incarnation: d.Writer, Since: ev.Time, Standby: d.Standby}
	case events.LimitsChanged:
		s.head.Limits, s.head.LimitsRevision = d.Limits, d.Revision
	case events.ConfigApplied:
		s.head.ConfigRevision = d.Revision
	case events.KeyChanged:
		s.head.Keys = append(slices.Clip(s.head.Keys), d)
	case events.Archived:
		s.head.Archived = d
	case events.MarkForgotten: // only the node that it names acts on it
	case events.NodeStopped, events.PayloadShredded: // only for investigators
	case events.ClockConfirmed:
		s.applyClockConfirmed(d, ev.Time, pos)
	case events.AlreadySent:
		s.applyAlreadySent(ev.Operation, d, ev.Time)
	case events.KeyReported:
		s.applyKeyReported(ev.Operation, d, ev.Time)
	case events.KeysDismissed:
		s.head.KeysDismissed = withEntry(s.head.KeysDismissed, keyDismissalID(ev.Tenant, ev.Operation, wire.AttentionCause(d.Cause)), d.Through)
	case events.LedgerRecovered:
		s.applyRecovered(ev, pos, &d)
	case events.OperationRegistered:
		s.setRules(s.rules.withOperation(s.Format(), ev.Operation, d).withClosings(ev.Operation, ev.Time))
		if s.Format() >= formatWithNewestUnique {
			s.head.Retractions++ // the new version may declare a business key
		}
	case events.OperationRetired:
		s.setRules(s.rules.withRetiredVersion(ev.Operation, d.Version).withClosings(ev.Operation, ev.Time))
		s.head.Retractions++
	case events.PolicyChanged:
		s.setRules(s.rules.withPolicy(d, s.Format() >= formatWithQuorums))
		s.head.Retractions++
	case events.AccessChanged:
		if s.Format() >= formatWithUserIDs {
			s.setRules(s.rules.withTenures(d, pos, ev.Time))
		}
		s.setRules(s.rules.withUsers(d))
		s.head.Retractions++
	case events.PasskeysChanged:
		s.setRules(s.rules.withPasskeys(d))
		s.head.Retractions++
	case events.AccountPinned:
		s.setRules(s.rules.withAccount(d))
	case events.TokenAdded:
		s.setRules(s.rules.withToken(d.Token, s.wallNow(ev.Time)))
	case events.TokenRemoved:
		s.applyTokenRemoved(d)
	case events.TaskOpened:
		s.openTask(ev, pos, d)
	case events.TaskAmended:
		s.amendTask(ev, pos, d)
	case events.TaskClosed:
		s.updateTask(ev.Tenant, ev.TaskID, func(t *Task) {
			t.Closed = &wire.TaskClosure{At: ev.Time, By: ev.Actor, Reason: d.Reason}
			t.Position = pos
		})
		s.head.Retractions++
	case events.Paused:
		s.applyPaused(ev, d)
	case events.Resumed:
		s.applyResumed(ev, d)
	case events.RunCancelled:
		s.updateRun(ev, pos, d.Principal, func(r *Run) { r.Cancelled = true })
		s.head.Retractions++
	case events.RunFinished:
		s.updateRun(ev, pos, d.Principal, func(r *Run) { r.Outcome = d.Outcome })
	case events.Collected:
		s.collect(d.Effects)
	case events.Prepared:
		s.applyPrepared(ev, pos, d, size)
	case events.EvidenceUnapplied, events.Acknowledged:
		s.foldUnapplied(ev, pos)
		s.applyEffectEvent(ev, pos, entryTime, size)
	case events.DenialsDismissed:
		s.head.DenialsDismissed = withEntry(s.head.DenialsDismissed, tenantOperationKey(ev.Tenant, ev.Operation), d.Through)
	case events.Dismissed:
		s.dismissCollected(ev.EffectID)
		s.applyEffectEvent(ev, pos, entryTime, size)
	case events.StepEnded:
		s.endCollectedStep(ev.EffectID)
		s.applyEffectEvent(ev, pos, entryTime, size)
	case events.KeyReserved:
		s.reserveKeys(ev, d.Keys)
		s.applyEffectEvent(ev, pos, entryTime, size)
	case events.KeyReleased:
		s.releaseKeys(ev, d.Keys)
		s.applyEffectEvent(ev, pos, entryTime, size)
	default:
		s.applyEffectEvent(ev, pos, entryTime, size)
	}
}

func (s *State) openTask(ev *events.Event, pos events.Position, d events.TaskOpened) {
	t := &Task{Tenant: ev.Tenant, ID: ev.TaskID, Parent: d.Parent, OpenedBy: ev.Actor, Holders: d.Holders, LivesMS: d.ExpiresInMS,
		Exposure: d.Exposure, Accounts: map[events.Unit]Account{}, Opened: s.identityPosition(pos), Position: pos, Depth: 1, Require: d.Require, Zone: d.Zone}
	t.setExpiry(d.ExpiresAt, ev.Time, s.Format())
	t.setLimits(d.Limits, s.Format())
	if parent := s.Task(ev.Tenant, d.Parent); parent != nil {
		t.Depth = parent.Depth + 1
		if parent.Amended != nil {
			t.Caps = parent.childCaps()
		}
	}
	for u, limit := range d.Budgets {
		t.Accounts[u] = Account{Max: limit}
	}
	t.changed = pos.Seq
	s.tasks.Set(taskKey(ev.Tenant, ev.TaskID), t)
	s.touch(KindTask, taskKey(ev.Tenant, ev.TaskID))
}

func (s *State) updateRun(ev *events.Event, pos events.Position, p events.Principal, f func(*Run)) {
	key := runKey(ev.Tenant, ev.RunID)
	r := Run{Tenant: ev.Tenant, ID: ev.RunID, Principal: p, Opened: s.identityPosition(pos), hints: newRunHints()}
	if old := s.Run(ev.Tenant, ev.RunID); old != nil {
		r = *old
	}
	f(&r)
	r.Position = pos
	s.runs.Set(key, &r)
	s.touch(KindRun, key)
}

func (s *State) applyPrepared(ev *events.Event, pos events.Position, d events.Prepared, size int) {
	e := &Effect{ID: ev.EffectID, Tenant: ev.Tenant, Principal: d.Context.Principal, State: wire.StatePrepared, Prepared: &d,
		ReliesOn: s.reliances(&d.Binding), CreatedAt: ev.Time, UpdatedAt: ev.Time, Position: pos}
	if s.Format() >= formatWithPreparedPosition {
		op := s.contract(&d.Binding)
		e.PreparedIn, e.ExpectsResult = pos, op != nil && op.Contract.HasResult()
		e.FoundByReference = op != nil && op.Contract.Webhook != nil && op.Contract.Webhook.ByReference
	}
	if task := s.Task(e.Tenant, e.TaskID()); task != nil && task.Amended != nil {
		e.TaskExpiresAt = task.ExpiresAt
	}
	e.AboutBytes = s.aboutSpace(e)
	e.EarlierDelaysMS = s.earlierDelaysMS(d.Binding.Retry)
	e.SameCalls = s.openSameCalls(e, ev.Time)
	s.causal.Set(e.causalKey(), e.causalRecord())
	if old := s.Run(ev.Tenant, d.Context.RunID); old == nil {
		s.updateRun(ev, pos, e.Principal, func(r *Run) {
			r.IsShared = e.IsCall()
			r.hints.markUsed(d.Context.CausalID, pos.Seq)
		})
	} else { // only the in-memory hints change, so the stored record does not need to be rewritten
		run := *old
		run.hints.markUsed(d.Context.CausalID, pos.Seq)
		s.runs.Set(runKey(run.Tenant, run.ID), &run)
	}
	s.replaceEffect(nil, e, size)
	if e.IsFromGap() {
		s.markKeysRepeated(e)
	}
	if r := d.Binding.Retry; r != nil && r.Replaces {
		s.markEffect(r.Previous, func(previous *Effect) { previous.ReplacedBy = e.ID })
		if e.IsCall() {
			s.markCallReplaced(r.Previous)
		}
		s.reopenDuplicates(e)
		s.noteRevision()
	}
	if r := d.Binding.Retry; r != nil && r.Reissues {
		s.markEffect(r.Previous, func(previous *Effect) { previous.Reissued = true })
		s.noteRevision()
	}
}

// markEffect changes the record of a live effect because of an event about another one. The change
// must not affect any index.
func (s *State) markEffect(id events.EffectID, change func(*Effect)) {
	old := s.loadForUpdate(id)
	if old == nil {
		return
	}
	e := *old
	change(&e)
	e.MarkedIn = s.head.Last.Seq
	s.setEffect(&e)
	s.touch(KindEffect, string(id))
}

// applyEffectEvent applies an event to the existing effect that the event refers to.
func (s *State) applyEffectEvent(ev *events.Event, pos events.Position, entryTime events.Instant, size int) {
	old := s.loadForUpdate(ev.EffectID)
	if old == nil {
		return
	}
	e := *old
	e.UpdatedAt, e.Position = ev.Time, pos
	if s.isFromBeforeFormat6(old) && !old.hasEnded() {
		e.OpenInFormat6 = true
	}
	if old.PreparedIn.Less(s.head.Format7From) && !old.hasEnded() {
		e.OpenInFormat7 = true
	}
	switch d := ev.Data.(type) {
	case events.Permitted:
		e.State, e.Permit, e.PermitSHA256 = wire.StatePermitted, &d.Permit, events.DigestOf(&d.Permit)
		s.trackCredential(&e)
		if s.Format() < formatWithAdmissionRefusals {
			e.AdmitError = s.format1AdmitError(&e)
		}
	case events.Approved:
		e.addApproval(ev.Actor, d)
	case events.Refused:
		d.About = nil
		e.State, e.Refused = wire.StateRefused, &d
	case events.Admitted:
		e.State = wire.StateAdmitted
		e.Admission = &Admission{Position: pos, IntentSHA256: ev.IntentSHA256, Intent: d.Intent, Receipt: s.newReceipt(ev, pos, entryTime)}
		s.addReserved(e.Tenant, d.Reservation, +1)
	case events.Dispatched:
		e.State, e.Claim = wire.StateDispatched, &Claim{Dispatched: d, Position: pos, At: ev.Time}
		s.trackProbe(&e)
		s.trackRate(&e)
		s.markReliedOn(&e)
	case events.Settled:
		d.About, e.Deferred = nil, nil
		s.settle(old, &e, d)
		e.TokenRemoved = e.isSettledAsRetryable() && s.keepsTrying(&e) && s.isTokenRemoved(&e)
		e.Polling = s.newPollingSchedule(&e, ev.Time)
		s.head.trackFailure(old, ev, d.Reason, &d.Evidence)
		s.head.countSettled(old)
		s.trackProgress(old, &e, ev.Time)
		s.trackHold(old, &e, ev.Time)
	case events.Unknown:
		d.About = nil
		e.State, e.Unknown = wire.StateUnknown, &Unknown{Unknown: d, Since: ev.Time}
		if d.Reservation != nil {
			s.addReserved(e.Tenant, d.Reservation.Lines, +1)
		}
		s.addUnknown(e.Tenant, e.reservation(), +1)
		if s.Format() >= formatWithGapEffects && e.Claim == nil { // the missing history may have the claim
			s.markReliedOn(&e)
		}
		if s.IsGuardedToolError(&e) { // the server has answered normally
			s.head.forgetFailures(ev.Operation)
		} else {
			s.head.trackFailure(old, ev, d.Reason, d.Evidence)
		}
		s.countUnknown(old, d.Reason)
		s.trackHold(old, &e, ev.Time)
	case events.ReconcileStarted:
		a := Attempt{ReconcileStarted: d, StartedAt: ev.Time, Started: s.identityPosition(pos), Completing: e.State == wire.StateSettled}
		e.Attempts = append(slices.Clone(e.Attempts), a)
		if a.isPoll() {
			e.Polling = e.Polling.advance(ev.Time)
		}
	case events.ReconcileEnded:
		s.endAttempt(&e, d)
		s.trackPollAnswer(&e, old.Running(), d, ev.Time)
		s.head.trackResubmission(old, ev, d)
	case events.Acknowledged:
		e.Acknowledged = &wire.Acknowledged{By: d.By, Reason: d.Reason, At: ev.Time}
		e.ContradictionsClosed = len(e.Contradicted)
	case events.Corrected:
		e.Corrections, e.ContradictionsClosed = append(slices.Clone(e.Corrections), Correction{Corrected: d, At: ev.Time}), len(e.Contradicted)
		s.spend(e.Tenant, e.TaskID(), d.Charged, d.Charged)
		s.release(e.Tenant, e.TaskID(), d.Released)
		s.noteRevision()
		e.StandsForStep, e.IsConfirmed = s.isLastWitness(&e), old.IsConfirmed || old.isConfirmedBy(d)
		if d.ReleaseKey {
			s.foldRelease(old, &e)
		}
		if d.JobFinished {
			e.finishLateJobs()
		}
	case events.Returned:
		s.foldReturned(old, &e, d, ev.Time, pos)
	case events.EvidenceDeferred:
		e.Deferred, e.Acknowledged = append(slices.Clone(e.Deferred), d), nil
	case events.Corroborated:
		d.ProviderRef = cmp.Or(d.ProviderRef, e.corroboratedRef())
		e.Corroborated = &d
	case events.StepEnded:
		e.foldStepEnded(d, ev.Time, s.head.Clock)
		if s.Format() >= formatWithTimelessStepEnds {
			e.UpdatedAt = old.UpdatedAt // as for a dismissal
		}
	case events.KeyReserved:
		e.ReservedKeys, e.UpdatedAt = d.Keys, old.UpdatedAt
	case events.KeyReleased:
		e.ReservedKeys, e.UpdatedAt = nil, old.UpdatedAt
	case events.CallEnded:
		e.foldCallEnded(d, ev.Time)
	case events.StepReopened:
		e.ReopenedIn, e.UpdatedAt = pos, old.UpdatedAt
		if !e.IsCall() {
			e.ReliedOn, e.ReliedOnBy = false, nil
		}
	case events.Dismissed:
		e.Dismissed = &wire.Dismissal{By: ev.Actor, Reason: d.Reason, At: ev.Time}
		e.UpdatedAt = old.UpdatedAt // it must still show when the attempt ended
	case events.Retained:
		e.TaskExpiresAt = d.Until
	case events.EvidenceUnapplied: // the warning is a record of its own
		e.HasUnapplied = true
		if d.Cause == events.UnappliedNoReturnRule {
			e.MayBeReturned = true
			s.noteRevision()
		}
	case events.Contradicted:
		e.Contradicted = append(slices.Clone(e.Contradicted), d)
		e.trackJobs(old, d)
		if d.Outcome == events.OutcomeReturned && old.ProviderRef() == "" {
			e.UnclearRef = d.ProviderRef
		}
		s.spend(e.Tenant, e.TaskID(), d.Cost, d.Cost)
		s.noteRevision()
	case events.AdmissionRefused:
		e.applyAdmissionRefused(d, ev.Time)
	case events.Spooled:
		e.Spooled = true
	case events.Completed:
		d.About = nil
		e.Completion, e.Polling = &Completion{Completed: d, At: ev.Time}, nil
		s.spend(e.Tenant, e.TaskID(), d.Cost, d.Cost)
		s.release(e.Tenant, e.TaskID(), d.Released)
	default: // evolve handles the events that do not concern a single effect
		return
	}
	if endsDismissal(old, ev.Data) {
		e.Dismissed = nil
	}
	s.foldBusinessKey(old, &e, ev, pos)
	s.foldAdoptedKeys(old, &e, ev, pos)
	if e.State.Terminal() && old.isBeforeClaim() {
		s.foldEnding(&e, ev.Time)
	}
	s.updateLimitCounters(old, &e, ev.Data)
	s.countToolError(&e)
	s.replaceEffect(old, &e, size)
}

// settle releases the whole reservation and charges the cost.
func (s *State) settle(old, e *Effect, d events.Settled) {
	e.State, e.Settled = wire.StateSettled, &d
	if !old.holdsReservation() {
		return
	}
	if old.State == wire.StateUnknown {
		s.addUnknown(e.Tenant, e.reservation(), -1)
	}
	s.addReserved(e.Tenant, e.reservation(), -1)
	s.spend(e.Tenant, e.TaskID(), spentAmounts(d.Outcome, d.Cost), d.Overrun)
}

// reservation returns the effect's reservation lines. They come from the admission or, if another
// copy of the ledger may have admitted the effect, from the event that marked the effect as
// unknown.
func (e *Effect) reservation() []events.ReservationLine {
	switch {
	case e.Admission != nil:
		return e.Admission.Intent.Reservation.Lines
	case e.Unknown != nil && e.Unknown.Reservation != nil:
		return e.Unknown.Reservation.Lines
	}
	return nil
}

// newReceipt builds the receipt for an admission. The receipt proves the admission by referring to
// its position in the log.
func (s *State) newReceipt(ev *events.Event, pos events.Position, committed events.Instant) events.Receipt {
	r := events.Receipt{V: events.Format, EffectID: ev.EffectID, IntentSHA256: ev.IntentSHA256, RunID: ev.RunID, CausalID: ev.CausalID,
		Stream: wire.LogStream, DurablePosition: pos, StoreFingerprint: s.head.Fingerprint, CommittedAt: committed}
	r.ReceiptID = events.ReceiptID("rc_" + string(events.DigestOf(&r)))
	return r
}

// replaceEffect stores the new record of an effect and updates every index.
func (s *State) replaceEffect(old, e *Effect, size int) {
	e.Size += int64(size)
	s.head.LiveBytes += int64(size)
	s.setEffect(e)
	s.reindex(old, e)
	s.updateTotals(old, e)
	s.updateTally(e, old.terminalStatus(), e.terminalStatus())
	s.touch(KindEffect, string(e.ID))
}

// reindex updates the derived indexes and counts for a changed effect. before is nil for a new effect, and
// after is nil for a collected effect.
func (s *State) reindex(before, after *Effect) {
	s.index(before, after)
	s.count(before, after)
	s.updateCohorts(before, after)
}

// index updates the indexes of the effects in memory. A record is also nil while it is evicted.
func (s *State) index(before, after *Effect) {
	moveIndexEntry(s.due, before, before.sweepDueTime(), after, after.sweepDueTime())
	moveIndexEntry(s.horizons, before, s.retentionHorizon(before), after, s.retentionHorizon(after))
	moveIndexEntry(s.auto, before, s.nextAutoAttemptTime(before), after, s.nextAutoAttemptTime(after))
	if from, to := before.isRevocable(), after.isRevocable(); from && !to {
		s.open.Delete(string(before.ID))
	} else if to && !from {
		s.open.Set(string(after.ID), after.ID)
	}
	if after.OpenContradictions() > 0 {
		s.alarms.Set(string(after.ID), after.ID)
	} else if before.OpenContradictions() > 0 {
		s.alarms.Delete(string(before.ID))
	}
	s.indexReference(before, after)
	s.updateAgeIndex(before, after)
	s.updateWaitingIndex(before, after)
	if s.isGrouped(before) {
		s.members.Delete(memberKey(before))
	}
	if s.isGrouped(after) {
		s.members.Set(memberKey(after), after.ID)
	}
}

// count updates the counts, which include the evicted effects.
func (s *State) count(before, after *Effect) {
	if before != nil && before.State == wire.StateAdmitted {
		s.admitted--
	}
	if after != nil && after.State == wire.StateAdmitted {
		s.admitted++
	}
	s.reservedSpace += after.reservedSpace() - before.reservedSpace()
	if before.holdsReservation() {
		s.holding--
		s.resultSpace -= before.resultSpace()
	}
	if after.holdsReservation() {
		s.holding++
		s.resultSpace += after.resultSpace()
	}
	s.updateBacklogCount(before, after)
	if from, to := before.isBeforeAdmission(), after.isBeforeAdmission(); from && !to {
		s.addPreparedCount(before, -1)
	} else if to && !from {
		s.addPreparedCount(after, +1)
	}
}

// moveIndexEntry moves an effect's entry in a time index from one time to another. If `from` is
// zero, there is no old entry to delete, and if `to` is zero, no new entry is added.
func moveIndexEntry(index sortedMap[events.EffectID], before *Effect, from events.Instant, after *Effect, to events.Instant) {
	if from == to {
		return
	}
	if from != 0 {
		index.Delete(dueKey(from, before.ID))
	}
	if to != 0 {
		index.Set(dueKey(to, after.ID), after.ID)
	}
}

func (s *State) addPreparedCount(e *Effect, n int64) {
	key := string(e.Actor())
	count, _ := s.prepared.Get(key)
	s.prepared.Set(key, count+n)
}

// collect removes the records of the given terminal effects, but keeps their [Causal] records.
func (s *State) collect(ids []events.EffectID) {
	for _, id := range ids {
		e := s.Effect(id)
		if e == nil {
			continue
		}
		s.keepNotDone(e)
		s.keepConcern(e)
		call := s.keepCall(e)
		s.reindex(e, nil)
		s.updateTotals(e, nil)
		if s.snapshot == nil {
			s.deleteEffect(id)
		} else {
			s.addTombstone(id, e.State, s.head.Last)
		}
		s.head.LiveBytes -= e.Size
		s.touch(KindEffect, string(id))
		left := e.terminalStatus().withRetainedFields(s.Format())
		s.updateTally(e, e.terminalStatus(), left)
		c := e.causalRecord()
		c.State, c.Outcome, c.Completion, c.Accepted, c.AuditIncomplete = left.State, left.Outcome, left.Completion, left.Accepted, left.AuditIncomplete
		c.Collected, c.Call, c.changed = true, call, s.head.Last.Seq
		if e.PreparedIn != (events.Position{}) {
			c.Claimed, c.Contradicted = e.Claim != nil, len(e.Contradicted) > 0
		}
		if s.Format() >= formatWithRetainedDisputes {
			c.Contradicted, c.Operation, c.Free = left.Disputed, e.Operation(), e.Settled != nil && e.failedWithoutCost()
			c.Revised, c.Undone = e.isRevised(), e.isUndone()
			c.Cleared = s.Format() >= formatWithReplacements && e.isCleared()
			if s.Format() >= formatWithLateJobs && e.hasLateJob() && e.finalOutcome() != events.OutcomeSucceeded {
				c.Contradicted = true // the job may have paid, so the advice stays ask_operator
			}
			if e.MayHaveBeenSent() && e.releasesKey() {
				c.ReleasedKey = e.BusinessKey()
			}
		}
		if s.Format() >= formatWithReservedKeys && (e.isRevoked() || !s.isDone(e)) {
			c.Keys = s.revocationKeysOf(e)
			c.RevokedWithoutKey = e.isRevoked() && len(c.Keys) == 0 && !s.isReadOnly(e)
		}
		if row := e.referenceRowID(); row != "" && e.FoundByReference && s.CanBeReturned(e) {
			c.ReferenceRow = row + collectedRowSuffix
		}
		if e.ReplacedBy != "" {
			c.SupersededPayload = e.Prepared.Binding.PayloadSHA256
		}
		if e.isReplaced() {
			c.Contradicted = c.Contradicted || e.mayHaveHappened()
		}
		s.causal.Set(e.causalKey(), c)
		s.touch(KindCausal, e.causalKey())
	}
}

func (s *State) setRules(l *rules) {
	s.rules = l
	s.touch(KindRules, "")
}
