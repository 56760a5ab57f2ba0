package worldsim

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A symptom is a refusal's code, or a value of `held_by`.
type symptom string

func holdSymptom(h wire.HeldBy) symptom { return "held_by=" + symptom(h) }

// A neighbor shares the producer, and as much else as it can, with the healthy work.
type neighbor struct{ kind, task, operation, customer string }

var (
	otherResource  = []neighbor{{"resource", sharedTask, payOperation, "troubled"}}
	otherTask      = []neighbor{{"task", ownTask, payOperation, "troubled"}}
	otherOperation = []neighbor{{"operation", sharedTask, mailOperation, "c0"}}
	sameOperation  = slices.Concat(otherResource, otherTask)
	otherScope     = slices.Concat(otherTask, otherOperation)
	anyNeighbor    = slices.Concat(otherResource, otherScope)
)

type neighborTrouble struct {
	symptom   symptom
	variant   string
	neighbors []neighbor
	contract  string // further lines of the neighbor's operation file
	isLong    bool
	cause     func(*shop)
	exception listedException // zero if the trouble is isolated
}

// A listedException is one of the manual's exceptions to the guarantee. Add one only together with the manual.
// It either delays the bystanders once, for a bounded time, or lasts until a person relieves them.
type listedException struct {
	name       string
	delay      time.Duration
	reportedAs string // a regular expression for an item of `attention`
	relieve    func(*shop)
}

const (
	ofWholeLedger = "it describes the whole ledger, whatever the request is"
	ofHTTP        = "the HTTP API returns it for a connection or a token, and not for any work"
	ofOneEffect   = "it answers a direct request about one existing effect, and is neither queued nor logged"
)

// notANeighborsTrouble has the codes without a trouble, and the reasons. A neighbor that meets one fails the test.
var notANeighborsTrouble = map[wire.Code]string{
	wire.CommitUnknown: ofWholeLedger, wire.LedgerUnavailable: ofWholeLedger, wire.LedgerUntrusted: ofWholeLedger,
	wire.ClockUntrusted: ofWholeLedger, wire.NotDispatching: ofWholeLedger,
	wire.Unauthenticated: ofHTTP, wire.TokenInvalidated: ofHTTP, wire.UnknownVerb: ofHTTP, wire.MethodNotAllowed: ofHTTP, wire.RequestTimeout: ofHTTP,
	wire.NoResponse: ofOneEffect, wire.ApprovalInvalid: ofOneEffect, wire.SelfApproval: ofOneEffect,
	wire.AttemptInProgress: ofOneEffect, wire.IdempotencyWindowExpired: ofOneEffect,
}

func neighborTroubles() []neighborTrouble {
	return slices.Concat(badRequests(), badCommands(), shortages(), pauseTroubles(), sendingTroubles())
}

func refusalTrouble(code wire.Code, neighbors []neighbor, cause func(*shop)) neighborTrouble {
	return neighborTrouble{symptom: symptom(code), neighbors: neighbors, cause: cause}
}

func holdTrouble(h wire.HeldBy, neighbors []neighbor, cause func(*shop)) neighborTrouble {
	return neighborTrouble{symptom: holdSymptom(h), neighbors: neighbors, cause: cause, isLong: true}
}

func (t neighborTrouble) named(variant string) neighborTrouble     { t.variant = variant; return t }
func (t neighborTrouble) with(contract string) neighborTrouble     { t.contract = contract; return t }
func (t neighborTrouble) except(x listedException) neighborTrouble { t.exception = x; return t }

func (s *shop) nextRequest(changes ...members) members {
	s.steps++
	return shopRequest(s.neighbor.task, s.neighbor.operation, s.neighbor.customer, neighborRun, fmt.Sprint("step-", s.steps), changes...)
}

func (s *shop) queueMany(count int, changes ...members) {
	for range count {
		s.enqueue(s.nextRequest(changes...))
	}
}

// loop queues enough requests to overfill the quota, if they count toward it.
func (s *shop) loop(changes ...members) { s.queueMany(shopQuota+5, changes...) }

func looping(changes members) func(*shop) { return func(s *shop) { s.loop(changes) } }

// firstStep makes a request repeat the neighbor's first one.
var firstStep = members{"causal_id": "step-1", "invoice": "step-1"}

// submitFirst submits the neighbor's first request, and leaves time for its send.
func (s *shop) submitFirst(changes ...members) *wire.Effect {
	s.askAsProducer(wire.EffectSubmit, s.nextRequest(changes...))
	time.Sleep(2 * serviceLatency)
	return s.viewOfStep(neighborRun, "step-1")
}

func (s *shop) amend(member string, value any) {
	s.operate(wire.TaskAmend, members{"task_id": s.neighbor.task, member: value})
}

const httpAdapter = `adapter: {kind: http, method: POST, url: "https://mail.example/", headers: {Authorization: "${secret.API_KEY}"}}
secrets: [API_KEY]
`

// badRequests are queued requests that can never be accepted.
func badRequests() []neighborTrouble {
	return []neighborTrouble{
		refusalTrouble(wire.InvalidRequest, anyNeighbor, looping(members{"misspelled": true})),
		refusalTrouble(wire.InvalidPayload, anyNeighbor, looping(members{"amount": int64(1<<60 + 1)})),
		refusalTrouble(wire.InputSchemaViolation, anyNeighbor, looping(members{"amount": "ten"})),
		refusalTrouble(wire.CostUnbounded, anyNeighbor, looping(members{"amount": -1})),
		refusalTrouble(wire.RecordTooLarge, anyNeighbor, looping(members{"invoice": strings.Repeat("x", 65<<10)})),
		refusalTrouble(wire.PolicyDenied, anyNeighbor, looping(members{"vendor": "blocked"})),
		refusalTrouble(wire.UnknownOperation, anyNeighbor, looping(members{"version": 9})),
		refusalTrouble(wire.UnknownTask, otherTask, looping(members{"task_id": "misspelled"})),
		refusalTrouble(wire.UnknownEffect, anyNeighbor, looping(members{"payload": members{"invoice": "i", "vendor": "troubled", "amount": 1, "after": incarnation(7)}})),
		refusalTrouble(wire.Expired, anyNeighbor, looping(members{"expires_at": epoch.Add(-time.Hour)})),
		refusalTrouble(wire.Unsupported, anyNeighbor, looping(members{"require": []string{"idempotency"}})),
		refusalTrouble(wire.PreconditionUnsupported, anyNeighbor, looping(members{"precondition": members{"etag": "7"}})),
		refusalTrouble(wire.PreconditionRequired, otherOperation, looping(nil)).
			with(httpAdapter + "precondition: {from: precondition.etag, header: If-Match, required: true}"),
		refusalTrouble(wire.ConditionUnmet, anyNeighbor, looping(members{"amount": 13})).with("conditions: [{when: payload.amount != 13}]"),
		refusalTrouble(wire.DuplicateEffect, anyNeighbor, looping(members{"invoice": "same"})).with(`unique: {key: "${payload.invoice}"}`),
		refusalTrouble(wire.BindingMismatch, anyNeighbor, looping(members{"causal_id": "same"})),
		refusalTrouble(wire.Revoked, anyNeighbor, func(s *shop) {
			r := s.nextRequest()
			delete(r, "wait")
			s.askAsProducer(wire.EffectPrepare, r)
			s.operate(wire.PermitRevoke, members{"effect_id": s.viewOfStep(neighborRun, "step-1").EffectID})
			s.loop(firstStep)
		}),
		refusalTrouble(wire.EffectContextMismatch, anyNeighbor, func(s *shop) {
			r := s.nextRequest(members{"service": "first"})
			delete(r, "wait")
			s.askAsProducer(wire.EffectPrepare, r)
			s.loop(firstStep, members{"service": "second"})
		}),
		refusalTrouble(wire.UnknownRun, anyNeighbor, func(s *shop) {
			s.amend("holders", []events.Actor{rehearsal.Producer.Actor(), rehearsal.Other.Actor()})
			s.ask(rehearsal.Other, wire.EffectSubmit, s.nextRequest())
			s.loop()
		}),
		refusalTrouble(wire.RunCancelled, anyNeighbor, func(s *shop) {
			s.submitFirst()
			s.askAsProducer(wire.RunCancel, members{"run_id": neighborRun})
			s.loop()
		}),
		refusalTrouble(wire.RunFinished, anyNeighbor, func(s *shop) {
			s.submitFirst()
			s.askAsProducer(wire.RunFinish, members{"run_id": neighborRun, "outcome": "succeeded"})
			s.loop()
		}),
		refusalTrouble(wire.TaskClosed, otherTask, func(s *shop) {
			s.operate(wire.TaskCloseVerb, members{"task_id": ownTask})
			s.loop()
		}),
		refusalTrouble(wire.OperationRetired, otherOperation, func(s *shop) {
			s.command(aggregate.RetireOperation{Name: mailOperation, Version: 1})
			s.loop()
		}),
	}
}

// badCommands are refusals of the verbs that cannot be queued.
func badCommands() []neighborTrouble {
	onEffect := func(status int, by aggregate.Caller, verb wire.Verb) func(*shop) {
		return func(s *shop) {
			s.answerNeighborWith(status)
			s.ask(by, verb, members{"effect_id": s.submitFirst().EffectID})
		}
	}
	finishing := func(status int, outcome string) func(*shop) {
		return func(s *shop) {
			s.answerNeighborWith(status)
			s.submitFirst()
			s.askAsProducer(wire.RunFinish, members{"run_id": neighborRun, "outcome": outcome})
		}
	}
	return []neighborTrouble{
		refusalTrouble(wire.TooLate, anyNeighbor, onEffect(200, rehearsal.Producer, wire.EffectWithdraw)),
		refusalTrouble(wire.IllegalTransition, anyNeighbor, onEffect(200, rehearsal.Operator, wire.EffectRetry)),
		refusalTrouble(wire.ReconciliationUnsupported, anyNeighbor, onEffect(500, rehearsal.Operator, wire.EffectReconcile)),
		refusalTrouble(wire.RunUnresolved, anyNeighbor, finishing(500, "succeeded")),
		refusalTrouble(wire.OutcomeMismatch, anyNeighbor, finishing(200, "rejected")),
		refusalTrouble(wire.Forbidden, otherTask, func(s *shop) { s.askAsProducer(wire.TaskCloseVerb, members{"task_id": ownTask}) }),
		refusalTrouble(wire.TaskExists, otherTask, func(s *shop) {
			s.ask(rehearsal.Operator, wire.TaskOpen, members{"task_id": ownTask, "budgets": members{"effects": 1}, "expires_in_ms": 1000})
		}),
		refusalTrouble(wire.RevisionMismatch, otherTask, func(s *shop) {
			s.ask(rehearsal.Operator, wire.TaskAmend, members{"task_id": ownTask, "budgets": members{"effects": 1}, "revision": 9})
		}),
	}
}

// shortages are requests that wait for a budget, a limit, an approval or room.
func shortages() []neighborTrouble {
	large := members{"amount": needsApproval}
	lacking := func(count int, member string, value any) func(*shop) {
		return func(s *shop) {
			s.amend(member, value)
			s.queueMany(count)
		}
	}
	oneCent, dailyCent := members{"usd_cents": 1}, []members{{"unit": cents, "max": 1, "window": "24h"}}
	pastOwnLimit := func(s *shop) {
		s.amend("limits", []members{{"unit": "effects", "max": 10, "window": "24h", "per": "resource"}})
		s.queueMany(shopQuota+50, members{"vendor": "troubled"})
	}
	cancelRun := func(s *shop) { s.askAsProducer(wire.RunCancel, members{"run_id": neighborRun}) }
	// See "Quotas" in specification section 12.
	fullQuota := listedException{name: "a full quota", reportedAs: `queued: .*(task "?(campaign|shop)|customer/(troubled|c0))`, relieve: cancelRun}
	setRecords := func(s *shop, records int64) {
		limits := shopConfig().LedgerLimits()
		limits.EffectRecords = records
		s.command(aggregate.ChangeLimits{Limits: limits})
	}
	return []neighborTrouble{
		refusalTrouble(wire.LimitExceeded, anyNeighbor, pastOwnLimit).named("per resource"),
		// These fill the quota exactly, so no request of the neighbor stays in the queue.
		refusalTrouble(wire.LimitExceeded, otherTask, lacking(shopQuota, "limits", dailyCent)),
		refusalTrouble(wire.BudgetExceeded, otherTask, lacking(shopQuota, "budgets", oneCent)),
		refusalTrouble(wire.ExposureExceeded, otherTask, lacking(shopQuota, "exposure", oneCent)),
		refusalTrouble(wire.PermitRequired, anyNeighbor, func(s *shop) {
			e := s.submitFirst(large)
			s.askAsProducer(wire.EffectAdmit, members{"effect_id": e.EffectID, "binding_digest": e.BindingDigest, "run_id": neighborRun, "causal_id": e.CausalID})
			s.queueMany(shopQuota-1, large)
		}),
		refusalTrouble(wire.QuotaExceeded, anyNeighbor, func(s *shop) {
			for range shopQuota + 1 {
				s.askAsProducer(wire.EffectSubmit, s.nextRequest(large))
			}
		}).named("direct"),
		refusalTrouble(wire.QuotaExceeded, anyNeighbor, looping(large)).named("for approvals").except(fullQuota),
		refusalTrouble(wire.QuotaExceeded, otherTask, lacking(shopQuota+1, "budgets", oneCent)).named("for a budget").except(fullQuota),
		refusalTrouble(wire.QuotaExceeded, otherTask, lacking(shopQuota+1, "limits", dailyCent)).named("for a limit").except(fullQuota),
		// See "Reservations" in specification section 10.
		refusalTrouble(wire.BudgetExceeded, otherResource, lacking(11, "budgets", members{"usd_cents": 1000})).named("shared").
			except(listedException{name: "a shared budget", reportedAs: "budget", relieve: func(s *shop) {
				s.amend("budgets", members{"usd_cents": 1e9})
				for _, o := range s.orders {
					if v := s.viewOfStep(healthyRun, o.step); v != nil && v.State == wire.StatePermitted {
						s.operate(wire.EffectRetry, members{"effect_id": v.EffectID})
					}
				}
			}}),
		// See "Capacity" in specification section 14.
		refusalTrouble(wire.CapacityExhausted, anyNeighbor, func(s *shop) {
			setRecords(s, 10)
			s.queueMany(11, large)
		}).except(listedException{name: "full storage", reportedAs: "queued: .*effect_records", relieve: func(s *shop) { setRecords(s, 1e6) }}),
	}
}

func pauseTroubles() []neighborTrouble {
	scope := func(s *shop) members {
		if s.neighbor.task == ownTask {
			return members{"task_id": ownTask, "reason": "a test"}
		}
		return members{"operation": mailOperation, "reason": "a test"}
	}
	pause := func(s *shop) {
		s.operate(wire.LedgerPause, scope(s))
		s.askAsProducer(wire.EffectSubmit, s.nextRequest())
		s.loop()
	}
	return []neighborTrouble{
		holdTrouble(wire.HeldByPause, otherScope, pause),
		refusalTrouble(wire.Paused, otherScope, pause),
		// See "Pauses" in specification section 8.
		refusalTrouble(wire.Paused, otherScope, pause).named("without keep_trying").with("keep_trying: false").except(listedException{
			name: "a pause that stops the queue", reportedAs: "(task campaign|operation mail) is paused", relieve: func(s *shop) { s.operate(wire.LedgerResume, scope(s)) }}),
	}
}

func sendingTroubles() []neighborTrouble {
	const (
		separate  = "per_resource: {concurrency: 4}"
		firstTest = 5 * time.Second
	)
	answering := func(status int) func(*shop) {
		return func(s *shop) {
			s.answerNeighborWith(status)
			s.queueMany(200)
		}
	}
	severalFailing := func(customers int) func(*shop) {
		return func(s *shop) {
			s.answerNeighborWith(500)
			for i := range 30 * customers {
				s.queueMany(1, members{"vendor": fmt.Sprint("troubled", i%customers)})
			}
		}
	}
	// Without per_resource, or with hold_after resources, the first failures cannot be told from an
	// outage ("Holds" in specification section 8).
	versionHold := func(send time.Duration) listedException {
		return listedException{name: "the version's hold until its first test", delay: send + firstTest}
	}
	throttledOnce := func(s *shop) {
		s.answerNeighborWith(429)
		s.submitFirst()
		s.answerNeighborWith(200)
		s.queueMany(5)
	}
	const mailingSize = 160
	mailing := func(s *shop) {
		for i := range mailingSize {
			s.queueMany(1, members{"vendor": fmt.Sprint("reader", i)})
		}
	}
	// See "Corrections that cannot be applied at once" in specification section 5.
	correction := refusalTrouble(wire.WaitTimeout, anyNeighbor, func(s *shop) {
		s.answerNeighborWith(noReply)
		s.queueMany(1, firstStep, members{"amount": 90, "replaces": s.submitFirst().EffectID})
	}).except(listedException{name: "a correction that awaits the result of a send", delay: serviceTimeout})
	correction.isLong = true
	all := []neighborTrouble{
		correction,
		holdTrouble(wire.HeldByUnreachable, otherOperation, func(s *shop) {
			s.executors[mailOperation].Unsubscribe()
			s.loop()
		}),
		holdTrouble(wire.HeldByCredential, otherOperation, func(s *shop) {
			s.site.secrets.Delete(apiSecret)
			s.loop()
		}).with(httpAdapter),

		holdTrouble(wire.HeldByConcurrency, otherScope, mailing).named("mailing"),
		// See "Waiting for a service" in specification section 8.
		holdTrouble(wire.HeldByConcurrency, otherResource, mailing).named("mailing").
			except(listedException{name: "the order within a task", delay: mailingSize / 16 * serviceLatency}),
		holdTrouble(wire.HeldByConcurrency, sameOperation, answering(200)).named("per_resource").with(separate),

		holdTrouble(wire.HeldByRate, otherScope, looping(nil)).with("rate: 4/s"),
		// See "Pacing" in specification section 8.
		holdTrouble(wire.HeldByRate, otherResource, looping(nil)).with("rate: 4/s").except(listedException{name: "a shared rate", delay: (shopQuota + 5) * time.Second / 4}),
		holdTrouble(wire.HeldByRate, sameOperation, answering(200)).named("per_resource").with("per_resource: {rate: 1/s}"),

		holdTrouble(wire.HeldByRetryAfter, otherOperation, throttledOnce),
		// See "Pacing" in specification section 8.
		holdTrouble(wire.HeldByRetryAfter, sameOperation, throttledOnce).except(listedException{name: "a shared rate", delay: requestedDelay}),
		holdTrouble(wire.HeldByRetryAfter, sameOperation, throttledOnce).named("per_resource").with(separate),
		holdTrouble(wire.HeldByRetryAfter, sameOperation, answering(429)).named("always per_resource").with(separate),

		holdTrouble(wire.HeldByFailing, otherResource, severalFailing(2)).named("two customers").except(versionHold(serviceLatency)),
		holdTrouble(wire.HeldByFailing, otherResource, severalFailing(4)).named("four customers per_resource").with(separate),
		holdTrouble(wire.HeldByFailing, otherResource, severalFailing(8)).named("eight customers").except(versionHold(serviceLatency)),
		holdTrouble(wire.HeldByFailing, otherResource, severalFailing(8)).named("eight customers per_resource").with(separate).except(versionHold(serviceLatency)),
		// See "Finding work" in specification section 8.
		holdTrouble(wire.HeldByFailing, otherResource, answering(noReply)).named("hanging with only a rate").with("per_resource: {rate: 10/s}").
			except(listedException{name: "shared send slots", delay: serviceTimeout}),
		// See "Pauses" in specification section 8.
		holdTrouble(wire.HeldByPause, otherResource, answering(500)).named("automatically").with(separate + "\npause_after_unknown: 5").
			except(listedException{name: "pause_after_unknown", reportedAs: "pause", relieve: func(s *shop) {
				s.answerNeighborWith(200)
				s.operate(wire.LedgerResume, members{"operation": payOperation, "reason": "repaired"})
			}}),
	}
	for _, f := range []struct {
		name   string
		status int
		lasts  time.Duration
	}{{"500", 500, serviceLatency}, {"401", 401, serviceLatency}, {"hanging", noReply, serviceTimeout}} {
		all = append(all,
			holdTrouble(wire.HeldByFailing, otherOperation, answering(f.status)).named(f.name),
			holdTrouble(wire.HeldByFailing, sameOperation, answering(f.status)).named(f.name+" per_resource").with(separate),
			holdTrouble(wire.HeldByFailing, sameOperation, answering(f.status)).named(f.name).except(versionHold(f.lasts)))
	}
	return all
}
