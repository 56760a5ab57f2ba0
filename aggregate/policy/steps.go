package policy

// A Step is the policy's decision for one action.
type Step struct {
	Action string
	Decision
}

// Steps evaluates the policy for a prepared effect (specification section 11). It first evaluates
// the "commit" action and, if that is denied, the "request_approval" action. It returns one step
// for each evaluation, and the last step determines the result. The value of r.Action is ignored.
func (p *Policy) Steps(r Request) []Step {
	var out []Step
	for _, action := range []string{ActionCommit, ActionRequestApproval} {
		r.Action = action
		out = append(out, Step{action, p.Decide(r)})
		if out[len(out)-1].Allow {
			break
		}
	}
	return out
}

// Actions returns the names of all Cedar actions.
func Actions() []string { return append([]string(nil), actions...) }
