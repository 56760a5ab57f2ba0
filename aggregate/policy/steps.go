package policy

// A Step is the policy's decision for one action.
type Step struct {
	Action string
	Decision
}

// Steps evaluates the policy for a prepared effect: first the action "commit" and, if that is
// denied, the action "request_approval" (SPEC 11). It ignores r.Action. The last step determines
// the result.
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
