package audit

import (
	"cmp"
	"slices"
	"time"

	"github.com/effectd/effectd/events"
)

// This file checks the rules under "Retries by the ledger" in section 5 of the specification.

// lastLedgerAttempt is the highest number of an attempt by the ledger, since log format 7.
const lastLedgerAttempt = 90

func (a *Audit) keepsTrying(e *effectRecord) bool {
	c := a.rules.lookupContract(&e.Prepared.Binding)
	return c != nil && c.KeepTrying
}

func (e *effectRecord) isLedgerRetry() bool { return e.link().By == events.SystemActor }

// checkLedgerRetry checks that the ledger may make the attempt e, and completes the link that e must have.
func (a *Audit) checkLedgerRetry(e, previous *effectRecord, want *events.Retry) {
	require := a.requireOfAttempt
	require(a.keepsTrying(previous), `the ledger retried an operation without "keep_trying"`)
	wasJustSettled := previous.Claim != nil && previous.Settled != nil && previous.EndedIn == a.at.Seq
	if !require(wasJustSettled, "the ledger may retry only a claimed attempt, in the entry that settles it") {
		return
	}
	require(e.Prepared.Binding.ExpiresAt <= previous.Prepared.Binding.ExpiresAt, "the ledger's retry extends the expiry")
	require(!a.isTokenRemoved(previous), "the ledger retried a request whose token had been removed")
	require(a.head.Format < 7 || want.Number <= lastLedgerAttempt, "the ledger used one of the attempts that are left for people")
	e.LedgerRetries, e.UserLifetimeNS = previous.LedgerRetries+1, previous.UserLifetimeNS
	e.FollowsOperator = previous.isForOperator()
	if !previous.isLedgerRetry() {
		e.UserLifetimeNS = int64(previous.Prepared.Binding.ExpiresAt.Sub(previous.Since))
	}
	want.By, want.DelayMS = events.SystemActor, a.ledgerDelayMS(e, previous.Settled.RetryAfterMS)
	e.NotBefore = a.now.Add(time.Duration(want.DelayMS) * time.Millisecond)
}

// ledgerDelayMS returns the delay of the ledger's attempt e, given the one that the service has requested.
func (a *Audit) ledgerDelayMS(e *effectRecord, requestedMS int64) int64 {
	doubled, limit := time.Second<<min(e.LedgerRetries-1, 32), 30*time.Minute
	if a.head.Format < 7 {
		return cmp.Or(requestedMS, min(doubled, limit).Milliseconds())
	}
	limit = max(limit, time.Duration(e.UserLifetimeNS)/64)
	return max(requestedMS, min(doubled, limit).Milliseconds())
}

// checkLedgerRetryAdmitted checks that, if the event at index i prepares the ledger's retry, the entry
// also admits it.
func (a *Audit) checkLedgerRetryAdmitted(entry *events.Stored, i int) {
	ev := &entry.Events[i]
	if ev.Type != events.TypePrepared || ev.Actor != events.SystemActor {
		return
	}
	a.requireOfAttempt(slices.ContainsFunc(entry.Events[i:], func(later events.Event) bool {
		return later.Type == events.TypeAdmitted && later.EffectID == ev.EffectID
	}), "the ledger's retry was not admitted in the same entry")
}

// checkLedgerRetryPermit checks that the ledger's retry needed no approval, and keeps its step's secrets.
func (a *Audit) checkLedgerRetryPermit(e *effectRecord, p *events.Permit) {
	if !e.isLedgerRetry() {
		return
	}
	a.requireOfAttempt(p.Authorization.Kind == events.AuthorizationPolicy, "the ledger retried a step that needs approval")
	if previous := a.effects.get(string(e.link().Previous)); previous != nil && previous.Permit != nil {
		sent := previous.Permit.CredentialSHA256
		if c := a.rules.lookupContract(&e.Prepared.Binding); sent == "" && previous.Claim != nil && c != nil && c.ShowsSecrets() {
			sent = previous.Claim.CredentialSHA256
		}
		a.requireOfAttempt(p.CredentialSHA256 == sent && p.QueryCredentialSHA256 == previous.Permit.QueryCredentialSHA256,
			"the ledger's retry is bound to other secrets than the previous attempt")
	}
}

// endDelays ends the delays of a tenant's operation, and reports whether one was still running.
func (a *Audit) endDelays(tenant events.Tenant, o events.OperationName) (wasDelayed bool) {
	for _, e := range a.effects.inMemory { // a delayed effect is never evicted
		if e.Tenant == tenant && e.Prepared.Binding.Operation == o && a.now < e.NotBefore { // a call may still await approval
			e.NotBefore, wasDelayed = 0, wasDelayed || e.Stage == stageAdmitted
		}
	}
	return wasDelayed
}
