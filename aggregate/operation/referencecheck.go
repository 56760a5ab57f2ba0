package operation

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/types"
)

// ExamineReferences warns about conditions that require something of a referenced effect that its
// operation never has. It compares them with `others`. If isAll is set, those are all of the ledger's
// operations, so an unknown name is a mistake too.
func ExamineReferences(c *Contract, others []*Contract, isAll bool) []Doubt {
	if !c.HasConditions() {
		return nil
	}
	x := newBareExaminer(c)
	for _, field := range c.refs {
		var named []*Contract
		isKnown := true // every operation that the conditions name is in others
		for _, k := range c.conditions {
			names := newReadSet(k.source).equals[pathKey([]any{"references", field, "operation"})]
			found := len(named)
			for _, name := range names {
				versions := slices.DeleteFunc(slices.Clone(others), func(o *Contract) bool { return string(o.Name) != name })
				named, isKnown = append(named, versions...), isKnown && len(versions) > 0
			}
			if isAll && len(names) > 0 && len(named) == found {
				x.reportProblem(k.key+".when", fmt.Sprintf("requires the operation %#v, but no valid operation file has that name", names[0]),
					"correct the name, or add that operation", true)
			}
		}
		if isKnown && len(named) > 0 {
			x.checkReferencedValues(field, named)
		}
	}
	return x.out.Doubts
}

// checkReferencedValues warns about a unit or a member of a result that none of the contracts has.
func (x *examiner) checkReferencedValues(field string, named []*Contract) {
	units, members, hasFixedMembers := map[string]bool{"effects": true}, map[string]bool{}, true
	for _, o := range named {
		for _, term := range o.cost {
			units[string(term.unit)] = true
		}
		file := newBareExaminer(o)
		for _, r := range o.allRules() {
			for _, term := range r.cost {
				units[string(term.unit)] = true
			}
			if r.result != nil && !addLiteralKeys(members, file.find(r.name+".result")) {
				hasFixedMembers = false
			}
		}
		hasFixedMembers = hasFixedMembers && o.Kind != KindFile && o.Kind != KindCaller
	}
	for _, k := range x.conditions {
		for _, use := range k.when.uses {
			path := use.path
			if len(path) < 4 || path[0] != "references" || path[1] != field {
				continue
			}
			known := map[string]map[string]bool{"cost": units, "result": members}[path[2]]
			if known == nil || known[path[3]] || path[2] == "result" && !hasFixedMembers {
				continue
			}
			next := "add it to the \"result\" of that operation's rules"
			if len(known) > 0 {
				next = "use one of " + strings.Join(slices.Sorted(maps.Keys(known)), ", ")
			}
			x.reportProblem(k.key+".when", fmt.Sprintf("reads %s, but the %s of %s never has %q", strings.Join(path[:4], "."), path[2], named[0].Name, path[3]), next, true)
		}
	}
}

// addLiteralKeys adds the keys of the map literal in n. It returns false for any other expression.
func addLiteralKeys(keys map[string]bool, n *node) bool {
	tree := parseExpression(n)
	if tree == nil || tree.Expr().Kind() != ast.MapKind {
		return false
	}
	for _, entry := range tree.Expr().AsMap().Entries() {
		key, ok := entry.AsMapEntry().Key().AsLiteral().(types.String)
		if !ok {
			return false
		}
		keys[string(key)] = true
	}
	return true
}
