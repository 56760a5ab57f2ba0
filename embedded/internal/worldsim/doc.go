// Package worldsim tests the ledger against a model of the outside world.
//
//	producers, approvers, ──▶ endpoints ─▶ writer ─▶ dispatcher, reconciler ──▶ network ─▶ service
//	operators and the owner                  ▲                                               │
//	                                         └──────── webhook handler ◀──────── network ◀───┘
//
// The middle of the diagram is the real code. The service keeps the true record of charges, and the
// people remember what they configured and signed. The invariants are judged from those two sources
// and never by calling the ledger's rules, so they can notice that a rule is missing:
//
//	X1  While the service keeps its promises, an invoice is charged at most once after `unique`
//	    was declared, plus once for each approval that named every earlier charge. A payment
//	    by hand counts if its step was revoked.
//	X2  The money that left in any window is within each hard limit and budget, and above a soft
//	    limit only with the right approvers.
//	X3  Every difference between the world and the books is an open alarm once its evidence has
//	    arrived.
//	X4  When the faults stop, an operator can close every alarm and bring every total to the truth.
//	X5  The log passes the audit, and every passport verifies.
//	X6  A request leaves only while the people who must allow it still do.
//	X7  While the service keeps its promises, a payment that was charged is never recorded as
//	    having had no effect, and a producer is never advised to request it again.
//	X8  A refund leaves only for a payment of at least its amount that the service made, and never
//	    after that payment was contradicted or corrected. No other refund is refused by a condition.
//	X9  An admitted payment is sent, unless somebody stops it or a lifetime that its owner chose
//	    runs out.
//	X10 When the faults stop, every requested invoice is paid, refused by a person or a rule,
//	    unknown, or listed as not done. That list is the one that the world expects.
//	X11 Producers and operators who only follow the advice get every payable invoice paid, once.
//	X12 A switch of the log format changes no effect, whatever is in flight. The other invariants hold
//	    before and after it.
//	X13 A backlog leaves no faster than the newest version's `rate` and `hold_after` allow.
//	X14 Under `duplicate: refuse`, approvers are never offered two effects for one invoice.
//	X15 Queued requests are decided in order. However often one is delivered, it creates only its
//	    step's first attempt, or the one after the attempt that its `retry_of` names. A pause stops the
//	    queue, unless it is that of a task or an operation, and the request has `keep_trying`.
//	X16 No request leaves with a key that the owner has recorded as already sent.
//	X17 A payment that was claimed under a wrong clock is not resubmitted, or concluded to be absent.
//	X18 A replacement creates an attempt only in place of the latest one, if that was reported as
//	    replaceable, and no other replacement is newer than the attempt that it names. A refused
//	    replacement withdraws nothing.
//	X19 Every requested invoice that the service has not paid is underway, was refused by somebody,
//	    or needs attention. Paid work needs none.
//	X20 Without any producer, an operator who follows the remedies clears every item, and has to
//	    give up no request that is still good, unless a resubmission has left a step without a
//	    business key in doubt.
//	X21 A producer's function starts again for a key only after it has ended, and it, an operator or
//	    the service has stated that nothing was done. A secret wins at most one attempt.
//	X22 Every unpaid key was refused or needs attention, and the next call pays it once that is resolved.
//	X23 Once a correction has found its step in flight, or has been read from the queue, the earlier
//	    amount is not claimed, retried, resubmitted or reissued.
//	X24 An operator reissues only the same request of an unpaid step that nobody has stopped, and not
//	    from an outdated list. A step that did not happen can be closed.
//	X25 An absence counts only once a positive window has passed since the end of every send. With
//	    `retry`, it also needs a key that the service still has, and never ends a job.
//	X26 With `keep_trying`, `auto`, a window and `retry`, the node finishes a lost request without a
//	    person, in at most five further attempts.
//	X27 A file that loads without `because` neither pays twice nor records a false outcome.
//	X28 A return is recorded only after the service has clearly reported it. The node never pays it
//	    again by itself, and the next attempt has a new key.
//	X29 A clear return leaves only its fee in the books, and needs no operator, in any order of the
//	    reports. A payment is kept for 90 days, and a later return raises an alarm.
//	X30 No refund is claimed once the ledger has received the return of its payment. After a refund's
//	    claim, only an operator can continue the payment's step.
//	X31 The advice to wait for an unknown payment ends without a person.
//	X32 However often the ledger is restored, an invoice is paid once, and no listed key is sent.
//	X33 After the manual's steps for a restore, the ledger's totals and the producer's table equal the
//	    service's record, every wanted invoice is paid, and nothing needs attention.
//	X34 A query confirms a plain payment from a gap. No evidence settles one unless it reports a
//	    success, and the step has one listed key.
//	X35 The ledger logs the return or the failure of a listed key, even before its step is repeated.
//	X36 After an allowance with a complete list, an old step that is not in it has its earlier advice.
//
// A seed determines its whole run. One goroutine, the driver, owns the model and the random source.
// The node's goroutines stop at a gate before every command and request, and the driver lets them
// through one at a time.
//
// # The runs
//
// The simulation runs the real writer, dispatcher, reconciler, webhook handler and `effect.list`
// against a model of a payment service, with simulated users who use every command and make
// mistakes. It judges the ledger by the service's record of charges and by what the users
// configured and signed, never by the ledger's own rules. The default tier runs 16 seeds, the
// system tier 300, and the soak tier 2,000.
//
// Nothing may be paid twice. When the faults stop, each unpaid invoice must be refused, unknown or
// listed as not done. Then an operator repairs the books, the producers follow the advice, and
// every payable invoice must be paid once.
//
// In every fourth seed, the producers never come back, and the operator knows only what needs
// attention. Each unpaid invoice must be underway, refused or reported, and the remedies must clear
// every item. The reports come from the real projection, but `queue_test.go` stands in for the
// streams of requests and denials.
//
// Every eighth seed has a second run, in which programs perform their own payments with `kind:
// caller`. Every seventeenth has careless operators.
//
// Every fourth seed also has a run with failovers, in which the service loses requests, books them
// late, and forgets or ignores keys. A cache may stand before it. Its operation files vary, and may
// lack a window, but state nothing false. With the documented form, the node must finish lost requests
// without a person.
//
// In another run of every fourth seed, the owner writes the file in a hurry, and changes it until it
// loads. A router sometimes answers for the service, whose list may ignore its filter.
// `TestUnsafeFormsDoHarmAndAreRefused` shows that each of the owner's mistakes would do harm.
//
// In a further run of every fourth seed, the owner has a rule for returns. Payments come back before
// their response or months later, with a fee that may be missing, raised later or misstated. A version
// from the previous log format takes a return for a failure, or has no rule for it.
//
// In a last run of every fourth seed, the ledger loses its disk twice, sometimes during the first recovery.
// The gaps have declines, corrections, replacements, approvals, returns and changes of tasks. The owner
// lists the service's keys, the producer repeats the requests in its table, and an operator looks only
// at what needs attention or what the producer asks about.
//
// Every third seed begins in the previous log format, and switches at a random point.
//
// A new ledger gets its limits from the defaults in `embedded/home`, so a bad default fails the
// test. Every fifth seed has waits of several minutes: outages, paced backlogs and slow approvers.
//
// # Working with the simulation
//
// These rules apply to failures and changes:
//
//   - A failure prints the story of the run and its seed. `EFFECTD_TEST_SEED` repeats that run
//     exactly.
//   - A new `aggregate.Command` or event type fails the system tier until an action in
//     `actions_test.go` produces it.
//   - That tier also fails if a situation in `coverage_test.go` never occurs. Make the situation
//     more likely in `traits_test.go`, and do not remove it.
//   - An exception in a check must be a limit that the specification states, and its comment cites
//     that. If a user would call it a fault, fix the product instead.
//   - `notdone_test.go` computes its own list of the steps that are not done. Change it together
//     with the definition.
//   - The simulated adapter cannot connect before a claim, so `downtime_test.go` stands in for
//     `on_unreachable: wait`. The dispatcher's tests cover the real connection.
//
// # The bystanders
//
// `TestBystandersAreUnharmed` runs the same healthy work with and without the trouble of another
// resource, task or operation, and compares refusals, outcomes and delays. The writer, the intake,
// the dispatcher and the NATS server are real, and run on a fake clock.
//
// `TestACrowdOfBystandersIsUnharmed` has 100 customers, with a task each or one for all, and with a
// new resource for each effect or one for each customer. Up to 15 fail, one loops past its limit,
// and the leader stops or crashes at any point. `crowd_test.go` lists the invariants, which are
// judged from the service's record. The tiers run 3, 15 and 300 seeds, and from 15 on, every
// situation in `crowdjudge_test.go` must occur. A seed repeats the plot, but not the order of the
// goroutines.
//
// A new error code or value of `held_by` fails the default tier until `bystandertroubles_test.go`
// has a trouble that causes it, or the reason why none can. Give a trouble an exception only if the
// guarantees in docs/concepts/guarantees.md list it.
package worldsim
