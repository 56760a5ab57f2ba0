package policy

import "slices"

// ShowsPayload reports whether one of the permits with these ids shows whole payloads. A permit
// with the annotation @shows("exposes") shows only the exposed fields. Any other value has the same
// meaning, so that a misspelled value reveals nothing.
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
