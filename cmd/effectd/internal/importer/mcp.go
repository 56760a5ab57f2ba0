package importer

import (
	"cmp"
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/dispatcher"
	"github.com/effectd/effectd/dispatcher/mcpcall"
	"github.com/effectd/effectd/events"
)

// A Server specifies how to reach an MCP server. It has either a Command or a URL.
type Server struct {
	Command []string
	Dir     string
	Env     []string // NAME=value pairs
	Home    string   // the value of HOME, unless Env or Secrets has one
	URL     string
	// Secrets lists the environment variables that are passed to Command as secrets. If URL is set,
	// Secrets has at most one element, which is used as the bearer token.
	Secrets []string
}

// buildAdapterSettings returns the operation file's adapter settings for the server.
func (s Server) buildAdapterSettings() orderedObject {
	out := orderedObject{{"kind", operation.KindMCP}}
	if s.URL != "" {
		out = append(out, member{"url", s.URL})
		if len(s.Secrets) > 0 {
			out = append(out, member{"headers", orderedObject{{"Authorization", "Bearer ${secret." + s.Secrets[0] + "}"}}})
		}
		return out
	}
	out = append(out, member{"command", toAnySlice(s.Command)})
	if s.Dir != "" {
		out = append(out, member{"dir", s.Dir})
	}
	env := object{}
	if s.Home != "" && !slices.Contains(s.Secrets, "HOME") {
		env["HOME"] = s.Home
	}
	for _, pair := range s.Env {
		name, value, _ := strings.Cut(pair, "=")
		env[name] = value
	}
	if len(env) > 0 {
		out = append(out, member{"env", env})
	}
	if len(s.Secrets) > 0 {
		out = append(out, member{"secrets_in", "env"})
	}
	return out
}

// Inspect starts or connects to an MCP server in exactly the same way as a node, and returns its
// tools. It does not call any of them.
func Inspect(ctx context.Context, s Server, secrets operation.Held, timeout time.Duration) ([]mcpcall.Tool, error) {
	var w yamlWriter
	w.writeMembers(0, orderedObject{{"name", "import"}, {"version", 1.0}, {"input", object{}}, {"resource", "import"}, {"secrets", toAnySlice(s.Secrets)},
		{"adapter", append(s.buildAdapterSettings(), member{"tool", "any"})}})
	contract, err := operation.Propose("", w.Bytes())
	if faults, ok := errors.AsType[operation.Faults](err); ok {
		return nil, fmt.Errorf("the MCP server's settings are not valid in an operation file: %s: %s", faults[0].Key, faults[0].Message)
	}
	payload, payloadErr := operation.ParsePayload(events.Raw("{}"))
	if err := cmp.Or(err, payloadErr); err != nil {
		return nil, err
	}
	adapter := dispatcher.NewMCP(dispatcher.NewHTTP(time.Now))
	defer adapter.Close()
	return adapter.Tools(ctx, contract, operation.Input{Payload: payload, Secret: secrets.Value}, time.Now().Add(timeout))
}

// FromTools returns one candidate for each of a server's tools. Each candidate's name starts with
// prefix.
func FromTools(s Server, tools []mcpcall.Tool, prefix string) ([]*Candidate, error) {
	if len(tools) > maxCandidates {
		return nil, fmt.Errorf("the server has more than %d tools", maxCandidates)
	}
	var all []*Candidate
	for _, tool := range tools {
		c := &Candidate{Source: tool.Name, id: tool.Name, LooksReadOnly: tool.Annotations.ReadOnlyHint == true}
		c.draft = func(c *Candidate, schemas *schemaConverter) (*draft, error) { return s.newDraft(c, tool, schemas) }
		if tool.InputSchema.Kind() != '{' || json.Unmarshal(tool.InputSchema, &c.root) != nil {
			c.draft = newFailingDraftFunc(errors.New("the tool's inputSchema is not a valid JSON object"))
		}
		all = append(all, c)
	}
	assignNames(all, prefix)
	return all, nil
}

func (s Server) newDraft(c *Candidate, tool mcpcall.Tool, schemas *schemaConverter) (*draft, error) {
	input := schemas.convert(c.root, 0)
	if types := input["type"]; types != nil && !slices.Contains(extractStrings(types), "object") {
		return nil, errors.New("the tool's inputSchema does not describe an object")
	}
	input["type"] = "object"
	var notes []string
	// Reject undeclared fields, which the tool may ignore or misread. Some clients pass a dummy
	// argument to a tool that has none, which is harmless for a read.
	if isPlainObjectSchema(input) || !c.ReadOnly && schemas.loosened == 0 && declaresNoArguments(input) {
		input["additionalProperties"] = false
	}
	if tool.RequiresTask() {
		notes = append(notes, "the server runs this tool only as an MCP task, which effectd does not support, so its effects will end without being sent")
	}
	d := &draft{notes: notes, description: truncate(tool.Description, maxDescriptionBytes), input: input, resource: "tool/" + c.Name, secrets: s.Secrets,
		adapter:   append(s.buildAdapterSettings(), member{"tool", tool.Name}, member{"schema_sha256", string(tool.SchemaSHA256())}),
		succeeded: "response.status == 0"}
	if c.ErrorsFail && !c.ReadOnly {
		d.failed = "response.status == 1"
	}
	return d, nil
}

// declaresNoArguments reports whether a schema has an empty list of properties, and mentions no
// others. A schema without that list describes a tool that takes any arguments.
func declaresNoArguments(input object) bool {
	closed := maps.Clone(input)
	closed["additionalProperties"] = false
	return input["properties"] != nil && input["additionalProperties"] == nil && isPlainObjectSchema(closed)
}
