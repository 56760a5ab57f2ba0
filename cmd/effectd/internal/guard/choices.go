package guard

import (
	"slices"
	"strings"
)

// Choices are the owner's statements about a server's tools. A list contains patterns of the form
// TOOL or SERVER/TOOL, in which * stands for any text.
type Choices struct {
	TrustHints bool
	ReadOnly   []string
	Allow      []string
	ErrorsFail []string
}

// isListed reports whether one of the patterns names the tool.
func (g *guard) isListed(patterns []string, tool string) bool {
	return slices.ContainsFunc(patterns, func(pattern string) bool {
		if own, ok := strings.CutPrefix(pattern, g.Name+"/"); ok {
			return matches(own, tool)
		}
		if server, rest, ok := strings.Cut(pattern, "/"); ok && matches(server, g.Name) {
			return matches(rest, tool)
		}
		return matches(pattern, tool)
	})
}

func matches(pattern, name string) bool {
	parts := strings.Split(pattern, "*")
	if len(parts) == 1 {
		return pattern == name
	}
	rest, ok := strings.CutPrefix(name, parts[0])
	for i := 1; ok && i < len(parts)-1; i++ {
		_, rest, ok = strings.Cut(rest, parts[i])
	}
	return ok && strings.HasSuffix(rest, parts[len(parts)-1])
}
