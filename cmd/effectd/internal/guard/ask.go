package guard

import (
	"maps"
	"path"
	"slices"
	"strings"
)

// This file keeps a misspelled name in Ask from leaving its tool allowed (invariant G9).

// A ToolRecord has the names of the tools of every guarded server that uses the same ledger. Its methods
// need no node.
type ToolRecord interface {
	// RecordTools replaces the tools of this guard's server.
	RecordTools(tools []string) error
	// OtherTools returns the tools of the other servers, by server. It omits a record that cannot be read.
	OtherTools() map[string][]string
}

// IsFullName reports whether a pattern stands for one tool of a server.
func IsFullName(pattern string) bool { return !strings.Contains(path.Base(pattern), "*") }

var (
	dropSeparators  = strings.NewReplacer("-", "", "_", "", ".", "", " ", "")
	unifySeparators = strings.NewReplacer("-", "_", ".", "_", " ", "_")
)

func fold(name string) string { return strings.ToLower(dropSeparators.Replace(name)) }

// asksFor reports whether a value of Ask names a tool of a server. A pattern that matches nothing stops no
// write, so its case and its kind of separator do not matter.
func asksFor(pattern, server, tool string) bool {
	if IsFullName(pattern) {
		return namesTool(pattern, server, tool)
	}
	unify := func(name string) string { return strings.ToLower(unifySeparators.Replace(name)) }
	return namesTool(unify(pattern), unify(server), unify(tool))
}

// isAskedByName reports whether Ask has the tool's full name, apart from case and separators. A read that
// is misspelled in that way must not pass either.
func (g *guard) isAskedByName(tool string) bool {
	return slices.ContainsFunc(g.Ask, func(pattern string) bool {
		return IsFullName(pattern) && namesTool(fold(pattern), fold(g.Name), fold(tool))
	})
}

// withoutMatches returns the patterns that name none of a server's tools.
func withoutMatches(patterns []string, server string, tools []string) []string {
	return slices.DeleteFunc(slices.Clone(patterns), func(pattern string) bool {
		return slices.ContainsFunc(tools, func(tool string) bool { return asksFor(pattern, server, tool) })
	})
}

// findForeignAsks returns the patterns in Ask that name no tool of this server. It runs under guard.mu.
func (g *guard) findForeignAsks() []string {
	return withoutMatches(g.Ask, g.Name, slices.Collect(maps.Keys(g.catalog.listed)))
}

// withoutOtherServersTools returns the patterns that name no tool of another guarded server.
func (g *guard) withoutOtherServersTools(patterns []string) []string {
	if len(patterns) == 0 {
		return nil
	}
	return Unmatched(patterns, g.Tools.OtherTools())
}

// Unmatched returns the patterns that name none of the tools, which are given by server.
func Unmatched(patterns []string, recorded map[string][]string) []string {
	for server, tools := range recorded {
		patterns = withoutMatches(patterns, server, tools)
	}
	return patterns
}

// findUnmatchedAsk returns a full name in Ask that no guarded server had when the write began.
func (w *write) findUnmatchedAsk() (name string, isFound bool) {
	unmatched := w.g.withoutOtherServersTools(w.foreignAsks)
	if i := slices.IndexFunc(unmatched, IsFullName); i >= 0 {
		return unmatched[i], true
	}
	return "", false
}

// findAskForRead returns an unmatched full name in Ask that may have been meant for a tool that counts as
// a read. Any such name may be, if only a * in ReadOnly says that the tool reads. It runs under guard.mu.
func (g *guard) findAskForRead(tool string) (name string, isFound bool) {
	isStated := g.catalog.tools[tool].hasReadHint || slices.ContainsFunc(g.ReadOnly, func(pattern string) bool {
		return IsFullName(pattern) && namesTool(pattern, g.Name, tool)
	})
	suspects := slices.DeleteFunc(g.findForeignAsks(), func(ask string) bool {
		return !IsFullName(ask) || isStated && !differsByOneSlip(fold(path.Base(ask)), fold(tool))
	})
	if unmatched := g.withoutOtherServersTools(suspects); len(unmatched) > 0 {
		return unmatched[0], true
	}
	return "", false
}

// differsByOneSlip reports whether two names are equal once each has lost at most one byte.
func differsByOneSlip(a, b string) bool {
	shorten := func(name string) []string {
		all := []string{name}
		for i := range len(name) {
			all = append(all, name[:i]+name[i+1:])
		}
		return all
	}
	others := shorten(b)
	return slices.ContainsFunc(shorten(a), func(name string) bool { return slices.Contains(others, name) })
}

// recordTools records the server's tools if a listing has been completed since its last call. It must not
// run under guard.mu.
func (g *guard) recordTools() {
	g.recordMu.Lock()
	defer g.recordMu.Unlock()
	var tools, foreign []string
	var isDue bool
	g.locked(func() {
		isDue, g.catalog.isUnrecorded = g.catalog.isUnrecorded, false
		if isDue {
			tools, foreign = slices.Sorted(maps.Keys(g.catalog.listed)), g.findForeignAsks()
		}
	})
	if !isDue {
		return
	}
	if err := g.Tools.RecordTools(tools); err != nil {
		g.Warn("effectd guard: other guards cannot check --ask against the current tools of %s: %v", g.Name, err)
	}
	for _, pattern := range g.withoutOtherServersTools(foreign) {
		g.Warn("effectd guard: --ask %s matches no tool of a guarded server; %s has %s", pattern, g.Name, strings.Join(tools, ", "))
	}
}
