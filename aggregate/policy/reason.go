package policy

import (
	"slices"
	"strings"
)

// Reason joins the @reason annotations of the policies with the given IDs, in that order. It
// returns "" if none of them has one.
func (p *Policy) Reason(ids []string) string {
	var texts []string
	for _, id := range ids {
		for _, n := range p.policies {
			if text := string(n.policy.Annotations()["reason"]); string(n.id) == id && text != "" && !slices.Contains(texts, text) {
				texts = append(texts, text)
			}
		}
	}
	return strings.Join(texts, "; ")
}
