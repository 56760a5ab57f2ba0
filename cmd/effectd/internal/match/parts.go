package match

import (
	"cmp"
	"fmt"
	"slices"
)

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

// A partialKey is one value of a key, and the unsigned amount of its row.
type partialKey struct {
	value  *group
	amount int64
}

// checkPartialKeys looks for the return or the payment of an unknown effect among the rows that name
// no effect. Banks shorten a payee's name, and omit it from a return.
func (r *Result) checkPartialKeys(ix *index) {
	returns, payments := map[partialKey]int{}, map[partialKey]int{}
	for _, row := range r.unmatched {
		net := cmp.Or(r.netOf(row), row.openAmount)
		if net == 0 {
			continue
		}
		for _, values := range ix.parts {
			for _, value := range values.findInAny(row.keys) {
				key := partialKey{value, max(net, -net)}
				if r.netOf(row) < 0 {
					returns[key] = row.Line
				}
				if r.mayBePayment(row) {
					payments[key] = row.Line
				}
			}
		}
	}
	find := func(e *Entry, lines map[partialKey]int) (line int) {
		for i, part := range e.parts[:min(len(e.parts), len(ix.parts))] {
			line = max(line, lines[partialKey{ix.parts[i].groups[normalize(part)], e.Amount}])
		}
		return line
	}
	for i := range r.Findings {
		switch f := &r.Findings[i]; {
		case f.Class == Resolvable:
			if line := find(f.Entries[0], returns); line > 0 {
				f.Class, f.Detail = Ambiguous, fmt.Sprintf("line %d has a part of this key, and may be the return of this payment", line)
			}
		case f.Class == StillUnknown && !f.mayBeExcluded:
			if line := find(f.Entries[0], payments); line > 0 {
				f.Detail = fmt.Sprintf("line %d has this amount and a part of this key; it may be the payment, so --write-unknown omits the effect", line)
				f.mayBeExcluded = true
			}
		case f.HasOldRow:
			f.missing = slices.DeleteFunc(f.missing, func(e *Entry) bool { return find(e, payments) > 0 })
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
	return append(a, slices.DeleteFunc(slices.Clone(b), func(g *group) bool { return slices.Contains(a, g) })...)
}
