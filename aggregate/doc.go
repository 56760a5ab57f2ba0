// Package aggregate implements the rules of the ledger as pure functions over a state that is
// folded from the log.
//
//	           Decide(command, input)                    Evolve(event)
//	State N ─────────────────────────▶ events, refusal ─────────────▶ State N+1
//
// Decide may refuse a command, but Evolve never fails. Neither uses a clock, randomness or I/O.
// Ledger time and new ids are passed in through [Input]. Decisions use only the logged versions of
// the contracts, the policy and the user list.
//
// A [State] is a cheap snapshot, because [State.Branch] shares all data with its origin and copies
// on write. The writer decides a sequence of commands on a branch, and drops the branch if the
// append fails.
//
// Invariants, checked by [State.Check] and again by verify:
//
//	A1  In every task and unit, reserved + spent ≤ max, except for overrun that
//	    the log records.
//	A2  A permit is issued at most once per effect and consumed at most once.
//	A3  One admission per effect, one claim per admission, one settlement per effect.
//	A4  (tenant, run_id, causal_id) identifies at most one effect for as long as the
//	    log exists.
//	A5  A task's reserved amount is exactly the sum of the reservations of the admitted,
//	    dispatched and unknown effects below it. The share of the unknown effects is
//	    also tracked separately.
//	A6  A claimed effect keeps its whole reservation until it is settled, regardless
//	    of expiries and closures.
//	A7  After the claim, only typed evidence settles an effect. Anything else makes it unknown.
//	A8  Fold(prefix) + suffix == Fold(all), and a state restored from its records equals
//	    the original.
//	A9  The live records, plus the largest events that unfinished effects may still
//	    need, never exceed the byte limit. An admitted effect can therefore always be
//	    settled. (Since log format 2.)
//	A10 Every attempt of a step but the latest provably had no effect when the next
//	    was prepared, and all send the same request under the same key. After a
//	    contradiction, no attempt of the step is claimed. (Since log format 3.)
//	A11 An effect is admitted only if no other effect holds its business key, or if an
//	    approver's signed statement names one that does. Every effect that may have
//	    happened holds its key until the contract releases it. (Since log format 3.)
//	A12 At every admission, the effect's maximum cost plus the use of each limit of its
//	    task and ancestors is at most the limit's maximum, unless the limit is soft and
//	    the approval lifts it. The use is the maximum cost of all unsettled effects plus
//	    the settled cost of those admitted within the window. (Since log format 3.)
//	A14 While a pause covers an effect, it is not prepared, claimed or resubmitted.
//	    (Since log format 3.)
//	A15 At the permit, the admission and the claim, an approved effect has as many
//	    distinct approvers of each group as the policy then requires. (Since log format 3.)
package aggregate
