package match

import (
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"
)

var templateValue = regexp.MustCompile(`\$\{[^}]*\}`)

// splitBusinessKey returns the values in the variable part of a business key, or nil if the template
// does not separate them.
func splitBusinessKey(key, template string) (parts []string) {
	literals := templateValue.Split(strings.ToLower(template), -1)
	for i := 1; i < len(literals)-1; i++ {
		part, rest, found := strings.Cut(key, literals[i])
		if !found || part == "" {
			return nil
		}
		if plain, err := url.PathUnescape(part); err == nil {
			part = plain
		}
		parts, key = append(parts, strings.TrimSpace(part)), rest
	}
	return append(parts, key)
}

// A path leads from the first values of a key, through one more value, to a longer beginning.
type path struct{ beginning, value *group }

// addParts indexes a key of several values. Empty groups stand for the values and the beginnings.
func (ix *index) addParts(parts []string, g *group) {
	var beginning *group
	for i, part := range parts {
		if i == len(ix.parts) {
			ix.parts = append(ix.parts, &index{by: ix.by, groups: map[string]*group{}})
		}
		values, part := ix.parts[i], normalize(part)
		if values.groups[part] == nil {
			values.add(part, &group{})
		}
		p := path{beginning, values.groups[part]}
		switch known := ix.paths[p]; {
		case i < len(parts)-1:
			if known == nil {
				ix.paths[p] = &group{}
			}
		case known == nil:
			ix.paths[p] = g
		case known != g: // two spellings of the same values
			known.isShared = true
		}
		beginning = ix.paths[p]
	}
}

// findIn returns the groups that a row's key cells name, by a whole key or by all of its values. With
// as many cells as values, each value must be in its own cell.
func (ix *index) findIn(cells []string) []*group {
	found := ix.findInAny(cells)
	if len(ix.parts) == 0 {
		return found
	}
	beginnings := []*group{nil}
	for i, values := range ix.parts {
		searched := cells
		if len(cells) == len(ix.parts) {
			searched = cells[i : i+1]
		}
		var longer []*group
		for _, value := range values.findInAny(searched) {
			for _, beginning := range beginnings {
				if g := ix.paths[path{beginning, value}]; g != nil {
					longer = append(longer, g)
				}
			}
		}
		beginnings = longer
	}
	return union(found, beginnings)
}

// A partialKey is one value of a key, and the amount that its row paid.
type partialKey struct {
	value *group
	net   int64
}

// checkPartialKeys looks for the return or the payment of an unknown effect among the rows that name
// no effect. Banks shorten a payee's name, and omit it from a return.
func (r *Result) checkPartialKeys(ix *index) {
	lines := map[partialKey]int{}
	for _, f := range r.Findings {
		if f.Class != OnlyInStatement || r.netOf(f.Rows[0]) == 0 {
			continue
		}
		for _, values := range ix.parts {
			for _, value := range values.findInAny(f.Rows[0].keys) {
				lines[partialKey{value, r.netOf(f.Rows[0])}] = f.Rows[0].Line
			}
		}
	}
	find := func(e *Entry, net int64) (line int) {
		for i, part := range e.parts[:min(len(e.parts), len(ix.parts))] {
			line = max(line, lines[partialKey{ix.parts[i].groups[normalize(part)], net}])
		}
		return line
	}
	for i := range r.Findings {
		switch f := &r.Findings[i]; {
		case f.Class == Resolvable:
			if line := find(f.Entries[0], -f.Entries[0].Amount); line > 0 {
				f.Class, f.Detail = Ambiguous, fmt.Sprintf("line %d has a part of this key, and may be the return of this payment", line)
			}
		case f.Class == StillUnknown && f.Detail == "":
			if line := find(f.Entries[0], f.Entries[0].Amount); line > 0 {
				f.Detail = fmt.Sprintf("line %d has this amount and a part of this key, so check whether it is the payment", line)
			}
		}
	}
}

func (ix *index) findInAny(cells []string) (found []*group) {
	for _, cell := range cells {
		found = union(found, ix.find(cell))
	}
	return found
}

func union(a, b []*group) []*group {
	return append(a, slices.DeleteFunc(b, func(g *group) bool { return slices.Contains(a, g) })...)
}
