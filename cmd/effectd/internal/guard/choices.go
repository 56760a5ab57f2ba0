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
	Ask        []string // exceptions to Allow
	ErrorsFail []string
}

// isAllowed reports whether a write of the tool normally needs no approval.
func (g *guard) isAllowed(tool string) bool {
	return g.isListed(g.Allow, tool) && !slices.ContainsFunc(g.Ask, func(pattern string) bool { return asksFor(pattern, g.Name, tool) })
}

// countsAsRead reports whether calls of the tool pass. Ask overrides a hint or ReadOnly only with the
// tool's full name, so that "files/*" concerns only a server's writes.
func (g *guard) countsAsRead(tool string, isHinted bool) bool {
	return (isHinted || g.isListed(g.ReadOnly, tool)) && !g.isAskedByName(tool)
}

// isListed reports whether one of the patterns names the tool.
func (g *guard) isListed(patterns []string, tool string) bool {
	return slices.ContainsFunc(patterns, func(pattern string) bool { return namesTool(pattern, g.Name, tool) })
}

// namesTool reports whether a pattern names a tool of a server.
func namesTool(pattern, server, tool string) bool {
	if own, ok := strings.CutPrefix(pattern, server+"/"); ok {
		return Matches(own, tool)
	}
	if servers, rest, ok := strings.Cut(pattern, "/"); ok && Matches(servers, server) {
		return Matches(rest, tool)
	}
	return Matches(pattern, tool)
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
