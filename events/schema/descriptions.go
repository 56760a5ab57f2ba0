package schema

import (
	_ "embed"
	"maps"
	"reflect"
	"strings"
	"sync"
)

// The descriptions are written for readers of the JSON. The Go comments name Go fields instead.
//
//go:embed descriptions.txt
var descriptionsFile string

// A member is a JSON member of a struct of package events.
type member struct{ of, name string }

const (
	anyStruct   = "*" // as member.of
	wholeStruct = "." // as member.name
)

var descriptions = sync.OnceValue(func() map[member]string {
	all, of := map[member]string{}, ""
	for line := range strings.SplitSeq(descriptionsFile, "\n") {
		name, text, isMember := strings.Cut(line, ": ")
		switch {
		case strings.HasPrefix(line, "["):
			of = strings.Trim(line, "[]")
		case isMember && of != "":
			all[member{of, name}] = text
		}
	}
	return all
})

// describe adds descriptions to the members of s, which is the schema of t, at every depth. It returns a
// copy, because schemas share their parts.
func describe(s object, t reflect.Type) object {
	s = maps.Clone(s)
	if _, isCustom := customSchemas[t]; isCustom {
		return s
	}
	switch t.Kind() {
	case reflect.Pointer:
		return describe(s, t.Elem())
	case reflect.Slice:
		s["items"] = describe(s["items"].(object), t.Elem())
	case reflect.Map:
		s["additionalProperties"] = describe(s["additionalProperties"].(object), t.Elem())
	case reflect.Struct:
		properties := maps.Clone(s["properties"].(object))
		describeMembers(properties, t)
		s["properties"] = properties
	default:
	}
	return s
}

func describeMembers(properties object, t reflect.Type) {
	for f := range t.Fields() {
		if f.Anonymous {
			describeMembers(properties, f.Type)
			continue
		}
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		s := describe(properties[name].(object), f.Type)
		text, isOwn := descriptions()[member{t.Name(), name}]
		if !isOwn {
			text = descriptions()[member{anyStruct, name}]
		}
		s["description"], properties[name] = text, s
	}
}
