package policy

import "slices"

// ShowsPayload reports whether any of the given `permit` policies allows the caller to see entire
// payloads. A policy that is annotated with @shows("exposes") reveals only the exposed fields.
// Every other value of @shows is treated the same way, so that a typo cannot leak a payload.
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
