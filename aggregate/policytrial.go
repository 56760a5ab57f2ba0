package aggregate

import (
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// JudgeBy evaluates a newly prepared effect under both the logged policy and an alternative policy.
// Contracts and users come from the log in both cases. `failed` lists the errors from evaluating
// the alternative policy.
func (s *State) JudgeBy(e *Effect, other *policy.Policy) (logged, otherwise wire.Verdict, failed []events.PolicyError) {
	logged, otherwise = denyVerdict(), denyVerdict()
	user, _ := s.User(e.Actor())
	op := s.contract(&e.Prepared.Binding)
	if op == nil {
		return logged, otherwise, failed
	}
	seen := s.policyContext(e, op.Contract)
	var proposed []policy.Quorum
	for _, action := range []string{policy.ActionCommit, policy.ActionRequestApproval} {
		decision, request := s.authorize(action, user, op.Contract, seen)
		mergeVerdict(&logged, action, decision)
		decision = other.Decide(request)
		// Report errors only if every earlier action was denied, because the ledger would not
		// evaluate this action otherwise.
		if otherwise.Decision == decisionDeny {
			failed = append(failed, decision.Failed...)
		}
		if mergeVerdict(&otherwise, action, decision); action == policy.ActionCommit {
			proposed = other.Quorums(decision)
		}
	}
	if logged.Decision == policy.ActionRequestApproval {
		logged.Quorums = ballot{quorums: s.quorums(e)}.progress()
	}
	if otherwise.Decision == policy.ActionRequestApproval {
		otherwise.Quorums = ballot{quorums: proposed}.progress()
	}
	return logged, otherwise, failed
}

// Judge is like [State.JudgeBy], but does not return the evaluation errors.
//
// Deprecated: use [State.JudgeBy].
func (s *State) Judge(e *Effect, other *policy.Policy) (logged, otherwise wire.Verdict) {
	logged, otherwise, _ = s.JudgeBy(e, other)
	return logged, otherwise
}

// decisionDeny is the decision when the policy allows neither committing the effect nor requesting
// approval for it.
const decisionDeny = "deny"

func denyVerdict() wire.Verdict { return wire.Verdict{Decision: decisionDeny, Determining: []string{}} }

// mergeVerdict merges the policy's decision about one action into v. The first action that is
// allowed becomes the verdict. Until an action is allowed, v lists the policies responsible for the
// first explicit denial.
func mergeVerdict(v *wire.Verdict, action string, d policy.Decision) {
	switch {
	case v.Decision != decisionDeny:
	case d.Allow:
		v.Decision, v.Determining = action, d.Determining
	case len(v.Determining) == 0:
		v.Determining = d.Determining
	}
}
