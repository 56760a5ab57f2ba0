package guard

import (
	"encoding/json/jsontext"
	"slices"
	"strings"

	"github.com/tailscale/hujson"
)

const (
	stepArgument = "step"
	// stepPrefix is put before the argument's name while the tool has an argument of that name.
	stepPrefix = "effectd_"
	// stepSchema is short, because every write repeats it.
	stepSchema = `{"type":"string","description":"Unique name per action"}`
)

// addStep returns an input schema that also requires a step, and the name of that argument.
func addStep(schema jsontext.Value) (withStep jsontext.Value, argument string) {
	root, err := hujson.Parse(schema)
	if err != nil || schema.Kind() != '{' {
		root, _ = hujson.Parse([]byte(`{"type":"object"}`))
	}
	detachRecursion(&root)
	parts := schemaParts(&root)
	argument = stepArgument
	for slices.ContainsFunc(parts, func(part *hujson.Value) bool { return declares(part, argument) }) {
		argument = stepPrefix + argument
	}
	for _, part := range parts[1:] {
		if part.Find("/additionalProperties") != nil { // a client that validates would reject the step
			addMember(container[hujson.Object](part, "properties"), argument, hujson.Literal("{}"))
		}
	}
	addMember(container[hujson.Object](&root, "properties"), argument, hujson.Literal(stepSchema))
	required := container[hujson.Array](&root, "required")
	required.Elements = append(required.Elements, hujson.Value{Value: hujson.String(argument)})
	return root.Pack(), argument
}

// detachRecursion points references to the whole schema at a copy, so that nested values need no step.
func detachRecursion(root *hujson.Value) {
	const name = "effectd_arguments"
	isRecursive := false
	for v := range root.All() {
		if ref := v.Find("/$ref"); literalOf(ref) == "#" {
			ref.Value, isRecursive = hujson.String("#/$defs/"+name), true
		}
	}
	if isRecursive {
		original, _ := parseObject(root.Pack())
		addMember(container[hujson.Object](root, "$defs"), name, hujson.Literal(original.without("$id").without("$schema").without("$defs").text()))
	}
}

// schemaParts returns the root, and the schemas that it applies to the same object.
func schemaParts(root *hujson.Value) []*hujson.Value {
	parts, seen := []*hujson.Value{root}, map[*hujson.Value]bool{root: true, nil: true}
	add := func(part *hujson.Value) {
		if !seen[part] && part.Value.Kind() == '{' {
			parts, seen[part] = append(parts, part), true
		}
	}
	for i := 0; i < len(parts); i++ {
		if pointer, isLocal := strings.CutPrefix(literalOf(parts[i].Find("/$ref")), "#"); isLocal {
			add(root.Find(pointer))
		}
		for _, keyword := range []string{"/allOf", "/anyOf", "/oneOf"} {
			branches := elementsOf(parts[i].Find(keyword))
			for j := range branches {
				add(&branches[j])
			}
		}
	}
	return parts
}

func declares(schema *hujson.Value, argument string) bool {
	isRequired := slices.ContainsFunc(elementsOf(schema.Find("/required")), func(v hujson.Value) bool { return literalOf(&v) == argument })
	return isRequired || schema.Find("/properties/"+argument) != nil
}

func literalOf(v *hujson.Value) string {
	if v == nil || v.Value.Kind() != '"' {
		return ""
	}
	return v.Value.(hujson.Literal).String()
}

func elementsOf(v *hujson.Value) []hujson.Value {
	if v == nil || v.Value.Kind() != '[' {
		return nil
	}
	return v.Value.(*hujson.Array).Elements
}

func addMember(o *hujson.Object, name string, value hujson.ValueTrimmed) {
	o.Members = append(o.Members, hujson.ObjectMember{Name: hujson.Value{Value: hujson.String(name)}, Value: hujson.Value{Value: value}})
}

// container returns the object or array under a schema's keyword, which it creates if necessary.
func container[T hujson.Object | hujson.Array](schema *hujson.Value, keyword string) *T {
	if schema.Find("/"+keyword) == nil {
		addMember(schema.Value.(*hujson.Object), keyword, hujson.Literal("null"))
	}
	v := schema.Find("/" + keyword)
	if _, ok := any(v.Value).(*T); !ok {
		v.Value = any(new(T)).(hujson.ValueTrimmed)
	}
	return any(v.Value).(*T)
}
