// Package aggregate implements the rules of the ledger as pure functions over a state that is built
// by applying the log's events in order.
//
//	           Decide(command, input)                    Apply(entry)
//	State N ─────────────────────────▶ events, refusal ─────────────▶ State N+1
//
// Decide may refuse a command, but Apply never fails. Neither function uses a clock, randomness or
// I/O. Ledger time and new IDs are passed in through [Input], and decisions use only the versions
// of the contracts, the policy and the user list that are recorded in the log.
//
// A [State] is cheap to snapshot, because [State.Branch] shares all data with the original and
// copies it on write. The writer decides a sequence of commands on a branch, and discards the
// branch if the append fails. A single command can thus prepare, permit and admit an effect as three
// ordinary steps.
//
// # Chapters
//
// A chapter is the file CHAPTER.go and any files CHAPTER_*.go. The first of them opens with the
// chapter's problem, an example, its terms and its invariants. Begin with the life of an effect:
//
//	prepared ─▶ permitted ─▶ admitted ─▶ dispatched ─▶ settled
//	    │           │                        │            ▲
//	    └▶ refused ◀┘                        └▶ unknown ──┘
//
// An admitted effect that ends before its claim is settled as no_effect.
//
//	core           how a command becomes events, and how events become the state
//	request        whether a request is valid, what it binds, and whether the policy allows it
//	repeat         whether a request repeats an earlier one
//	approval       who must approve an effect, and whether they have
//	admission      how long a permit lasts, and whether it may be consumed
//	sending        whether an effect may be claimed, resubmitted or retried
//	result         whether the result of a send settles the effect or makes it unknown
//	unknown        how a query, a resubmission, a webhook or an operator finds the outcome
//
// These chapters stop an effect, or continue its step:
//
//	unsent         how an unclaimed effect ends: withdrawn, revoked, expired or unauthorized
//	pause          when a pause or a failing service holds effects back
//	retry          when the producer, the ledger or an operator may make another attempt
//	replacement    when a producer may correct a step's request
//	evidence       what later evidence or an operator's correction changes after a settlement
//	call           how an effect that its producer performs begins and ends
//
// These chapters decide who may do how much:
//
//	task           who may open, amend or close a task, and how a run ends
//	budget         what an effect reserves and costs, and whether it fits budgets, limits and quotas
//	businesskey    whether an effect duplicates the work of another step
//	configuration  which contracts, policy, users and limits are in force
//	user           who is behind a name, a key, a passkey or a token
//	secret         which secrets a permit is bound to, and what the log has of a protected payload
//
// These chapters answer readers:
//
//	view           what a reply shows, and who may see it
//	advice         what became of a step, and who can do what next
//	attention      which work needs a person
//
// These chapters keep the state:
//
//	storage        how records are stored and evicted, and when the ledger is full
//	waiting        how a backlog is counted and found without being in memory
//	collection     when a finished effect is removed, and what remains of it
//	restore        what may be sent after a restore, a move or a gap in the history
//
// # Replays
//
// [State.Decide] writes only the formats from [events.OldestWrittenLogFormat] on, and refuses all
// but the upgrade of an older log. The invariants hold for what those formats decide.
//
// Every version must fold an existing log to the same facts. [State.Apply] reaches much more than
// core_apply.go, including the policy, and testdata/apply_reaches.txt lists those names. An
// edit to one of them can change a replay, so new behavior there needs a new log format, and a name
// in core_formats.go. Any other code only decides new commands or serves reads. If package audit
// rechecks a rule, it needs the same change, and must still accept the logs that the old rule
// wrote. The last paragraph of each chapter's opening says which of these cases apply.
//
// # Invariants
//
// The package maintains the following invariants. [State.Check] checks A1, A5, A6 and part of A11,
// and `effectd verify` audits the log independently. The number A13 is unused.
//
//	A1  For every task and unit, reserved + spent ≤ max, except for overruns that are
//	    recorded in the log.
//	A2  A permit is issued at most once per effect and consumed at most once.
//	A3  An effect is admitted at most once, claimed at most once and settled at most once.
//	A4  (tenant, run_id, causal_id) identifies at most one effect for as long as the
//	    log exists.
//	A5  A task's reserved amount is exactly the sum of the reservations of the admitted,
//	    dispatched and unknown effects in the task and its descendants. The share of the
//	    unknown effects is also tracked separately.
//	A6  A claimed effect keeps its whole reservation until it is settled, regardless of
//	    anything that expires or is closed in the meantime.
//	A7  Once an effect is claimed, only typed evidence can settle it. Any other result
//	    makes it unknown.
//	A8  Fold(prefix) + suffix == Fold(all), and a state restored from its records equals
//	    the original.
//	A9  The live records, plus the largest events that unfinished effects may still
//	    need, never exceed the byte limit. An admitted effect can therefore always be
//	    settled.
//	A10 A step is retried only if its previous attempt provably had no effect.
//	    A retry sends the same request with the same key. While a step is in doubt,
//	    none of its attempts is claimed.
//	A11 An effect is admitted only if no other effect holds its business key, or if an
//	    approver's signed statement names every effect that does. Every effect that may
//	    have happened holds its key until the contract releases it.
//	A12 An effect is admitted only if its maximum cost, added to the current usage, is
//	    within every limit of its task and the task's ancestors, except for a soft limit
//	    that the approval lifts. The usage is the maximum cost of all unsettled effects
//	    plus the settled cost of the effects sent within the limit's window.
//	A14 While a pause covers an effect, the effect is not claimed or resubmitted, and is prepared only
//	    as the ledger's retry or in place of an open attempt. The pause of a task or
//	    an operation also lets a queued `keep_trying` request be decided, and any pause lets a superseded
//	    attempt be replaced directly.
//	A15 When an approved effect is permitted, admitted or claimed, it has as many distinct
//	    approvers from each group as the policy and the lifted controls require at that
//	    moment.
//	A16 A claim, a resubmission and a retry pass the same checks, except for the
//	    differences that sendRefusal lists.
//	A17 Evidence that differs from earlier evidence is recorded, and the effect is not
//	    collected until an operator has closed the contradiction. Only a completion, a
//	    return or a signed correction lowers a cost.
//	A18 An effect is prepared only if it meets its operation's conditions. Once an effect
//	    that it relies on is contradicted, corrected or returned, it is not prepared, permitted,
//	    admitted, claimed or resubmitted.
//	A19 A step whose key a return or an operator released has the advice new_step only while no other
//	    effect has had that key since, and no evidence or gap leaves that in doubt.
//	A20 Unless its operation allows duplicates, an effect is refused while its twin waits
//	    for approval.
//	A21 Once another effect with its business key may have performed its action, a waiting
//	    effect is a duplicate, and an ended one has neither the advice retry nor new_step,
//	    even if that key has lapsed. A later denial under the key also ends that advice.
//	A22 An effect with a key that the owner has recorded as already sent is not permitted,
//	    admitted, claimed or resubmitted, and has neither the advice retry nor new_step.
//	    Recording a key never changes a claimed effect. A new effect with a recorded
//	    idempotency key has its business key recorded too; see also A45.
//	A23 An effect that was sent before a confirmation of the clock is not resubmitted, and
//	    "not found" does not settle it.
//	A24 An effect that was admitted before a confirmation of the clock is not claimed while one
//	    of its limits is exceeded, unless its permit lifts that limit.
//	A25 An attempt is replaced only if it is its step's latest, and was never claimed, provably
//	    did not happen, or was undone. An open attempt is withdrawn in the entry that accepts its
//	    replacement, and never by a refused one. The idempotency key changes only after a failure
//	    or an undoing.
//	A26 A rival is found under the key of every version, and as of the time of the request, so
//	    neither a change of key nor waiting makes a duplicate acceptable.
//	A27 With keep_trying, the ledger retries only a claimed attempt that provably had no effect, in
//	    the entry that records that, with the same request, expiry and secrets, and only if the
//	    producer's retry would be admitted without an approval. A pause only holds that attempt.
//	A28 An operator's retry is decided as the producer's, is not approved by that operator, and
//	    extends no expiry that the producer set.
//	A29 Work that is not done, underway or decided needs attention, also after it has been
//	    collected.
//	A30 A call is requested only by effect.begin, in its operation's shared run, and is admitted only for
//	    its own producer. A secret claims at most one attempt of a step.
//	A31 A claimed call frees its key only by the report of the claim's holder, an operator's settlement, or
//	    the service's failure after the holder has reported its end. The exit of a node does not end the
//	    claim. So does its producer's fruitless search, if that
//	    began a settling window after the holder had reported a complete end.
//	A32 Once a correction has been read and not applied, the earlier payload is not claimed, retried, resubmitted
//	    or reissued, whatever the reason, unless its producer returns to it. The step needs attention until it is
//	    replaced, revoked or dismissed.
//	A33 An operator reissues only a submitted step that its producer could replace apart from a gap or a later
//	    policy, and has not withdrawn, corrected or requested again under another step. The payload, the resource
//	    and the maximum cost stay the same. The policy's denial closes only a step without a
//	    business key.
//	A34 A revoked step gets no further attempt and no resubmission, whichever attempt was named.
//	A35 No remedy in a verdict is refused because of its step's state.
//	A36 Evicting a waiting effect changes no decision and no digest. The cohorts count exactly the admitted
//	    effects that may be evicted, and a record that cannot be read never passes for absent.
//	A37 The quota refuses only a request that would increase its producer's number of unadmitted effects,
//	    and no request takes that number above the quota.
//	A38 A query that does not show an action frees an unknown effect's step only if it began a positive
//	    settling window after every send had ended. The ledger then retries only while the service retains the key,
//	    and at most five times for a step.
//	A39 A closed version gets a new effect only with the payload that its step's previous attempt had under that
//	    version, or for a request that was queued before the closing. Closing ends no effect.
//	A40 A version that adds or changes the business key is registered only if no earlier effect of its operation may
//	    have happened, or if its `unique.since` names it.
//	A41 A revocation reserves its step's business key, unless the operator releases it, or another step holds or
//	    awaits it. No outcome, correction or collection ends that hold. A request that it refuses needs attention.
//	A42 Neither a permit nor an attempt by the ledger outlasts the token with which a user requested the work.
//	A43 A return frees a key and a budget only if it is about the step's only action that may stand, and keeps less
//	    than the charge. The ledger never makes the next attempt itself. Any other return is recorded, and leaves
//	    the step to an operator.
//	A44 Once an effect other than a notice has been claimed, an attempt that it relies on is replaced or
//	    reissued only after an operator's decision.
//	A45 An effect from a gap has its step's latest listed key, and is unknown and holds its budget from the entry
//	    that prepares it. Without an operator, only a success settles it, and only if its step has no other listed
//	    key and no webhook was logged under its own.
//	A46 A producer continues a step from before a gap only if the step had provably not happened by then, has no
//	    listed key, and each later gap has a list that would have one.
//	A47 Until an operator confirms an effect from a gap, only a notice relies on it unless its cost was stated, and
//	    no write refers to it while the gap may have done that write under the effect's lost ID.
//	A48 For a week after a gap, a failure that may be that of a lost request with the same key is treated like an
//	    earlier attempt's, unless the service has enforced the key since the gap began.
package aggregate
