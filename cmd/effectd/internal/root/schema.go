package root

import (
	"encoding/json/jsontext"
	"encoding/json/v2"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events/schema"
)

// schemaCmd prints the generated JSON Schemas.
type schemaCmd struct {
	Name       string `arg:"" optional:"" help:"Name of the schema to print, such as event.prepared or request.effect.submit. The prefix of a request's name is optional. If omitted, all schemas are printed, keyed by name."`
	List       bool   `short:"l" xor:"what" help:"List only the schema names."`
	AsyncAPI   bool   `name:"asyncapi" xor:"what" help:"Print an AsyncAPI 3.0 document that describes every subject."`
	OpenAPI    bool   `name:"openapi" xor:"what" help:"Print an OpenAPI 3.1 document that describes the HTTP API."`
	TypeScript bool   `name:"typescript" xor:"what" help:"Print TypeScript types for every request and reply."`
}

// Run implements the command.
func (c *schemaCmd) Run(e *cli.Env) error {
	all := schema.All()
	names := slices.Sorted(maps.Keys(all))
	switch {
	case c.AsyncAPI && c.Name != "":
		return clierr.Usage("--asyncapi does not accept a schema name", "effectd schema --asyncapi")
	case c.OpenAPI && c.Name != "":
		return clierr.Usage("--openapi does not accept a schema name", "effectd schema --openapi")
	case c.OpenAPI:
		return printSchema(e, schema.OpenAPI(site.Version))
	case c.TypeScript && c.Name != "":
		return clierr.Usage("--typescript does not accept a schema name", "effectd schema --typescript")
	case c.TypeScript:
		e.Printf("%s", strings.TrimSuffix(schema.TypeScript(), "\n"))
	case c.AsyncAPI:
		return printSchema(e, schema.AsyncAPI(site.Version))
	case c.List && e.JSON:
		e.PrintJSON(names)
	case c.List:
		e.Printf("%s", strings.Join(names, "\n"))
	case c.Name == "":
		return printSchema(e, all)
	default:
		one, known := all[c.Name]
		if !known {
			one, known = all["request."+c.Name]
		}
		if !known {
			return clierr.Usage("unknown schema name", "effectd schema --list")
		}
		return printSchema(e, one)
	}
	return nil
}

// printSchema prints a schema, indented unless --json is set.
func printSchema(e *cli.Env, v any) error {
	if e.JSON {
		e.PrintJSON(v)
		return nil
	}
	text, err := json.Marshal(v, json.Deterministic(true), jsontext.Multiline(true), jsontext.WithIndent("  "))
	if err != nil {
		return fmt.Errorf("encode schema: %w", err)
	}
	e.Printf("%s", text)
	return nil
}
