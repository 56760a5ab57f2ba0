package guard

import (
	"maps"
	"path"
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
	return g.isListed(g.Allow, tool) && !g.isListed(g.Ask, tool)
}

// countsAsRead reports whether calls of the tool pass. Ask overrides a hint or ReadOnly only with the
// tool's full name, so that "files/*" concerns only a server's writes.
func (g *guard) countsAsRead(tool string, isHinted bool) bool {
	for _, pattern := range g.Ask {
		if !strings.Contains(path.Base(pattern), "*") && g.isListed([]string{pattern}, tool) {
			return false
		}
	}
	return isHinted || g.isListed(g.ReadOnly, tool)
}

// warnOfUnmatchedAsk reports the patterns in Ask that name none of the catalog's tools.
func (g *guard) warnOfUnmatchedAsk() {
	tools := slices.Sorted(maps.Keys(g.catalog.tools))
	for _, pattern := range g.Ask {
		if !slices.ContainsFunc(tools, func(tool string) bool { return g.isListed([]string{pattern}, tool) }) {
			g.Warn("effectd guard: --ask %s matches no tool of %s, which has %s", pattern, g.Name, strings.Join(tools, ", "))
		}
	}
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
