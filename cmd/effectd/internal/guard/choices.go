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
			return Matches(own, tool)
		}
		if server, rest, ok := strings.Cut(pattern, "/"); ok && Matches(server, g.Name) {
			return Matches(rest, tool)
		}
		return Matches(pattern, tool)
	})
}

// Matches reports whether a name matches a pattern, in which * stands for any text.
func Matches(pattern, name string) bool {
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
