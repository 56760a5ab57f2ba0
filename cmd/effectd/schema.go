package main

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"

	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/events/schema"
)

// schemaCmd prints the JSON Schemas that the code generates.
type schemaCmd struct {
	Name string `arg:"" optional:"" help:"Which one, such as event.prepared or request.effect.submit (default: all, by name)."`
	List bool   `short:"l" xor:"what" help:"Print the names alone."`
	// AsyncAPI has the schemas on their subjects.
	AsyncAPI bool `name:"asyncapi" xor:"what" help:"Print the AsyncAPI 3.0 document of every subject instead."`
	// TypeScript has the types of requests and replies alone.
	TypeScript bool `name:"typescript" xor:"what" help:"Print the types of every request and reply for TypeScript instead."`
}

// Run implements the command.
func (c *schemaCmd) Run(e *env) error {
	all := schema.All()
	names := slices.Sorted(maps.Keys(all))
	switch {
	case c.AsyncAPI && c.Name != "":
		return clierr.Usage("--asyncapi is one document: it takes no name", "effectd schema --asyncapi")
	case c.TypeScript && c.Name != "":
		return clierr.Usage("--typescript is one file: it takes no name", "effectd schema --typescript")
	case c.TypeScript:
		e.tell("%s", strings.TrimSuffix(schema.TypeScript(), "\n"))
	case c.AsyncAPI:
		return e.schema(schema.AsyncAPI(embedded.Version))
	case c.List && e.json:
		e.object(names)
	case c.List:
		e.tell("%s", strings.Join(names, "\n"))
	case c.Name == "":
		return e.schema(all)
	default:
		one, known := all[c.Name]
		if !known {
			return clierr.Usage("no schema of this name", "effectd schema --list")
		}
		return e.schema(one)
	}
	return nil
}

// schema prints a schema, for people on many lines.
func (e *env) schema(v any) error {
	if e.json {
		e.object(v)
		return nil
	}
	text, err := json.Marshal(v, json.Deterministic(true), jsontext.Multiline(true), jsontext.WithIndent("  "))
	if err != nil {
		return fmt.Errorf("schema: %w", err)
	}
	e.tell("%s", text)
	return nil
}
