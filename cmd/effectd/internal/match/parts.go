package match

import (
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

func (ix *index) findInAny(cells []string) (found []*group) {
	for _, cell := range cells {
		found = union(found, ix.find(cell))
	}
	return found
}

func union(a, b []*group) []*group {
	return append(a, slices.DeleteFunc(b, func(g *group) bool { return slices.Contains(a, g) })...)
}
