package policy

import "slices"

// ShowsPayload reports whether any of the given `permit` policies reveals whole payloads. A policy
// annotated with @shows("exposes") reveals only the exposed fields. Any other @shows value also
// reveals only the exposed fields, so that a typo cannot leak the payload.
func (p *Policy) ShowsPayload(ids []string) bool {
	for _, n := range p.policies {
		if !slices.Contains(ids, string(n.id)) {
			continue
		}
		if _, restricted := n.policy.Annotations()["shows"]; !restricted {
			return true
		}
	}
	return false
}
